import { createSecureContext } from 'node:tls';
import { isLocalTarget } from '../arguments/targets.js';
import { checkToken, invalid } from '../arguments/validation.js';
import type { Access } from '../transport/access.js';
import type { TlsSettings } from '../transport/tls-credentials.js';
import { checkTls, type TlsOptions } from './tls-options.js';

/** TLS and authentication options. */
export interface AccessOptions {
  /**
   * Enables TLS: `true`, or certificates. A function is called for each connection, so certificates can be rotated.
   * Default: no TLS.
   */
  readonly tls?: boolean | TlsOptions | (() => TlsOptions | PromiseLike<TlsOptions>) | undefined;
  /**
   * The access token. A function is called for each connection and after a refusal, so tokens can be rotated. Default:
   * none.
   */
  readonly token?: string | (() => string | PromiseLike<string>) | undefined;
}

/** Validates `tls` and `token`. Errors never include their contents. @internal */
export function checkAccess(targets: readonly string[], { tls, token }: AccessOptions): Access {
  const encryption = encryptionOf(tls);
  if (token === undefined) return { tls: encryption, token: undefined };
  // A token goes to a remote target without TLS only if the caller has explicitly set `tls: false`.
  const open = tls === undefined ? targets.find((target) => !isLocalTarget(target)) : undefined;
  if (open !== undefined) {
    throw invalid('tls', undefined, `set when a token is sent to ${open}; use false only on a trusted network`);
  }
  if (typeof token === 'function') return { tls: encryption, token: async () => checkToken(await token()) };
  const text = checkToken(token);
  return { tls: encryption, token: () => text };
}

function encryptionOf(tls: AccessOptions['tls']): Access['tls'] {
  if (typeof tls !== 'function') {
    const settings = checkTls(tls);
    if (settings === undefined) return undefined;
    checkUsable(settings);
    return () => settings;
  }
  return async () => {
    const settings = checkTls(await tls());
    if (settings === undefined)
      throw invalid('tls', 'a function that returns nothing', 'one that returns { ca, cert, key, serverName }');
    return settings;
  };
}

/** Rejects unusable certificates early, instead of letting every connection fail. */
function checkUsable({ ca, cert, key }: TlsSettings): void {
  if (ca === undefined && cert === undefined) return;
  try {
    createSecureContext({ ca, cert, key });
  } catch (error) {
    const reason = error instanceof Error && 'reason' in error ? String(error.reason) : 'not usable';
    throw invalid(
      'tls',
      `certificates that OpenSSL refuses (${reason})`,
      'complete PEM, with an unencrypted key that matches cert',
    );
  }
}
