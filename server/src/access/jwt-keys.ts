import {
  createLocalJWKSet,
  createRemoteJWKSet,
  customFetch,
  errors,
  type JSONWebKeySet,
  type JWTVerifyGetKey,
} from 'jose';
import { errorCode } from '../core/error-code.js';
import type { Clock, Timer } from '../core/ports/index.js';
import { decodeTextFile } from './text-file.js';
import { type FileListener, InvalidFileError } from './watched-files.js';

/** A token issuer's public keys, from a JSON Web Key Set (JWKS). */
export class JwtKeys {
  /** Picks the key that matches a token's header. */
  readonly find: JWTVerifyGetKey;

  constructor(private readonly set: JSONWebKeySet) {
    this.find = createLocalJWKSet(set);
  }

  get count(): number {
    return this.set.keys.length;
  }

  /** Serialises the keys with this id, or all keys if there is no id. Used to detect key rotation. */
  describe(keyId: string | undefined): string {
    return JSON.stringify(this.set.keys.filter(({ kid }) => keyId === undefined || kid === keyId));
  }
}

/** Provides signing keys from a file or a URL. */
export interface JwtKeySource {
  /** The last keys that loaded; `undefined` before the first load. */
  readonly current: JwtKeys | undefined;
  /** Why the latest load of the keys failed, if it did. */
  readonly problem?: string | undefined;
  /** Reloads the keys. Absent if the source detects changes itself. Never rejects. */
  refresh?(): Promise<void>;
}

/** Parses a JWKS file. Errors never quote its content. */
export function readJwtKeys(path: string, content: Buffer): JwtKeys {
  const form = 'write {"keys":[…]}, as the token issuer publishes it';
  const text = decodeTextFile(path, content);
  let keys: JwtKeys;
  let set: JSONWebKeySet;
  try {
    set = JSON.parse(text) as JSONWebKeySet;
    keys = new JwtKeys(set);
  } catch {
    throw new InvalidFileError(`${path} is not a JSON Web Key Set: ${form}`);
  }
  // In a JSON Web Key, `d` is the private part of a key pair, and `k` is a symmetric secret.
  if (set.keys.some((key) => 'd' in key || 'k' in key)) {
    throw new InvalidFileError(
      `${path} has a secret key in it, which could be used to forge tokens: include only public keys`,
    );
  }
  return keys;
}

/** The refresh interval, which bounds how long a withdrawn key is accepted. */
const REFRESH_MS = 600_000;
/** The minimum time between fetches, so that tokens with unknown key ids cannot flood the issuer. */
const MIN_FETCH_INTERVAL_MS = 10_000;
const FETCH_TIMEOUT_MS = 5_000;

/** Fetches signing keys from a URL, periodically and when a token uses an unknown key. */
export class FetchedKeys implements JwtKeySource {
  current: JwtKeys | undefined;
  readonly #remote: ReturnType<typeof createRemoteJWKSet>;
  #fetching: Promise<void> | undefined;
  #nextFetchAtMs = Number.NEGATIVE_INFINITY;
  /** Why the last fetch failed, if it did. */
  problem: string | undefined;
  #listener: FileListener<JwtKeys> | undefined;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(
    private readonly url: URL,
    private readonly clock: Pick<Clock, 'after' | 'nowMs'>,
  ) {
    this.#remote = createRemoteJWKSet(url, { timeoutDuration: FETCH_TIMEOUT_MS, [customFetch]: fetchOrNameStatus });
  }

  /** Fetches the keys and starts the periodic refresh. */
  watch(listener: FileListener<JwtKeys>): void {
    this.#listener = listener;
    this.#scheduleFetch();
    void this.refresh();
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  refresh(): Promise<void> {
    return this.clock.nowMs() >= this.#nextFetchAtMs ? this.#startFetch() : (this.#fetching ?? Promise.resolve());
  }

  #startFetch(): Promise<void> {
    this.#fetching ??= this.#fetch().finally(() => {
      this.#fetching = undefined;
      this.#nextFetchAtMs = this.clock.nowMs() + MIN_FETCH_INTERVAL_MS;
      this.#scheduleFetch();
    });
    return this.#fetching;
  }

  /** Retries soon after a failure, so that a key withdrawn during an outage stops working when the outage ends. */
  #scheduleFetch(): void {
    this.#timer?.cancel();
    if (this.#stopped || this.#listener === undefined) return;
    this.#timer = this.clock.after(
      this.problem === undefined ? REFRESH_MS : MIN_FETCH_INTERVAL_MS,
      () => void this.#startFetch(),
    );
  }

  async #fetch(): Promise<void> {
    try {
      await this.#remote.reload();
      const keys = new JwtKeys(this.#remote.jwks() ?? { keys: [] });
      if (!this.#stopped && this.current?.describe(undefined) !== keys.describe(undefined)) {
        this.current = keys;
        this.#listener?.changed(keys);
      }
      // An empty set withdraws every key, and is also worth reporting.
      if (keys.count === 0) throw new errors.JWKSInvalid('it is empty');
      this.problem = undefined;
    } catch (error) {
      // `kept` tells the listener that the load failed and that the previous keys stay in force.
      const problem = `${this.url.origin}${this.url.pathname} ${describeFetchError(error)}`;
      if (!this.#stopped && problem !== this.problem) this.#listener?.kept(problem);
      this.problem = problem;
    }
  }
}

/** Rejects with the HTTP status, which jose's own error leaves out. */
async function fetchOrNameStatus(url: string, options: RequestInit): Promise<Response> {
  const response = await fetch(url, options);
  if (response.status === 200) return response;
  await response.body?.cancel();
  const remedy = response.headers.has('location') ? ', a redirect: give the final URL' : '';
  throw new InvalidFileError(`answered with HTTP status ${response.status}${remedy}`);
}

function describeFetchError(error: unknown): string {
  if (error instanceof InvalidFileError) return error.message;
  if (error instanceof errors.JWKSTimeout) return `has not answered within ${FETCH_TIMEOUT_MS} ms`;
  if (error instanceof errors.JOSEError) return 'did not answer with a JSON Web Key Set that has keys';
  const { cause } = error as Error;
  return `cannot be reached (${errorCode(cause) ?? String(cause ?? error)})`;
}
