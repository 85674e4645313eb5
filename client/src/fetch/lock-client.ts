import { checkOptions, type OptionKeys } from '../arguments/option-keys.js';
import { checkBoolean, checkInteger, checkName, checkToken, invalid, MAX_WAIT_MS } from '../arguments/validation.js';
import type { Wanted } from '../arguments/wanted.js';
import { WaitTimeoutError } from '../errors.js';
import type { Holder } from '../locks/holders.js';
import { type AcquireHost, acquireLock, LONGEST_NAME_BYTES, type LockOptions } from '../unary/acquire-lock.js';
import type { LockHandle } from '../unary/lock-handle.js';
import { type RestoreOptions, restoreLock } from '../unary/restore-lock.js';
import { ServerRotation } from '../unary/server-rotation.js';
import { WEB_RUNTIME } from '../unary/web-runtime.js';
import { type Fetch, HttpLockServer } from './http-lock-server.js';

/** Options of `LockClient`. */
export interface LockClientOptions {
  /** The client name that waiters and operators see. Default: the client's network address. */
  readonly name?: string | undefined;
  /** The namespace of all resource names. Default `default`. */
  readonly namespace?: string | undefined;
  /** The access token. A function is called for each request, so tokens can be rotated. Default: none. */
  readonly token?: string | (() => string | PromiseLike<string>) | undefined;
  /** Allows sending the token to another machine without TLS. Default `false`. */
  readonly insecure?: boolean | undefined;
  /** The timeout of one request in milliseconds, and how long calls other than `acquire` retry. Default 5,000. */
  readonly timeoutMs?: number | undefined;
  /** Replaces the global `fetch`, for example to present a client certificate. */
  readonly fetch?: Fetch | undefined;
}

const CLIENT_OPTIONS: OptionKeys<LockClientOptions> = {
  name: true,
  namespace: true,
  token: true,
  insecure: true,
  timeoutMs: true,
  fetch: true,
};
const DEFAULT_TIMEOUT_MS = 5_000;
const LOCAL_HOST = /^(localhost|127(\.\d+){3}|\[::1\])$/;

/** Takes locks through the HTTP API. It keeps no connection or timer, so it needs no closing. */
export class LockClient {
  readonly #host: Omit<AcquireHost, 'servers'> & { readonly servers: ServerRotation<HttpLockServer> };

  /** `urls` are the `--http-listen` addresses of servers that share a store, or the address of their load balancer. */
  constructor(urls: string | readonly string[], options?: LockClientOptions) {
    const settings = checkOptions('LockClient', options, CLIENT_OPTIONS);
    const { insecure = false, name, namespace, timeoutMs = DEFAULT_TIMEOUT_MS, token } = settings;
    const needsTls = token !== undefined && !checkBoolean('insecure', insecure);
    // Frameworks replace the global `fetch`, possibly after this client was created.
    const globalFetch: Fetch = (url, init) => fetch(url, init);
    const http = { fetch: settings.fetch ?? globalFetch, token: tokenSource(token), runtime: WEB_RUNTIME };
    if (typeof http.fetch !== 'function') throw invalid('fetch', http.fetch, 'a function');
    const servers = [urls].flat().map((url) => new HttpLockServer(checkUrl(url, needsTls), http));
    if (servers.length === 0) throw invalid('urls', urls, 'a URL, or a list of at least one');
    this.#host = {
      servers: new ServerRotation(servers, WEB_RUNTIME),
      runtime: WEB_RUNTIME,
      timeoutMs: checkInteger('timeoutMs', timeoutMs, 1, MAX_WAIT_MS),
      clientName: name === undefined ? '' : checkName('name', name),
      namespace: namespace === undefined ? '' : checkName('namespace', namespace),
    };
  }

  /**
   * Acquires a lock, several names at once, or a semaphore permit. The lock lasts for its TTL unless it is extended.
   *
   * @throws WaitTimeoutError if the lock is still held by another client after `waitMs`.
   * @throws UnavailableError if no server can decide within `waitMs`.
   */
  acquire(name: Wanted, options?: LockOptions): Promise<LockHandle> {
    return acquireLock(this.#host, name, options);
  }

  /** Acquires a lock without waiting. Resolves to `undefined` if it is held. */
  async tryAcquire(name: Wanted, options?: Omit<LockOptions, 'waitMs'>): Promise<LockHandle | undefined> {
    if (options !== undefined && (typeof options !== 'object' || 'waitMs' in (options ?? {}))) {
      throw invalid('options', options, 'an object without waitMs; use acquire to wait');
    }
    try {
      return await this.acquire(name, { ...options, waitMs: 0 });
    } catch (error) {
      if (error instanceof WaitTimeoutError) return undefined;
      throw error;
    }
  }

  /**
   * Turns the text from `LockHandle.handOff` into a handle, which is not valid until its `extend` or `using` has taken
   * the lock over. Of several handles from one text, only one can do that.
   */
  restore(handle: string, options?: RestoreOptions): LockHandle {
    return restoreLock(this.#host, handle, options);
  }

  /** Returns up to 1,000 holders of the lock or semaphore with this name; none if it is free. */
  async holders(name: string): Promise<readonly Holder[]> {
    const { namespace, servers, timeoutMs } = this.#host;
    const request = { namespace, name: checkName('name', name, LONGEST_NAME_BYTES) };
    const plan = { withinMs: timeoutMs, callMs: timeoutMs };
    return (await servers.call(plan, (server, limits) => server.holders(request, limits))).result;
  }
}

function tokenSource(token: LockClientOptions['token']): (() => Promise<string> | string) | undefined {
  if (typeof token === 'function') return async () => checkToken(await token());
  if (token === undefined) return undefined;
  const text = checkToken(token);
  return () => text;
}

/** Returns the URL without a trailing slash. */
function checkUrl(text: unknown, needsTls: boolean): string {
  const url = typeof text === 'string' && URL.canParse(text) ? new URL(text) : undefined;
  if (url?.username || url?.password) throw invalid('urls', 'a URL with credentials', 'one without; use token');
  if (url === undefined || !/^https?:$/.test(url.protocol) || url.search !== '') {
    throw invalid('urls', text, 'the address of --http-listen, such as http://localhost:7422');
  }
  if (needsTls && url.protocol === 'http:' && !LOCAL_HOST.test(url.hostname)) {
    throw invalid('urls', text, 'an https:// URL when a token is sent; set insecure only on a trusted network');
  }
  return url.origin + url.pathname.replace(/\/+$/, '');
}
