import { errorCode } from '../../../core/error-code.js';

/** A failed connection or call. The message is a single line without secrets. */
export class ConnectionError extends Error {
  override readonly name = 'ConnectionError';

  constructor(
    message: string,
    /** The SQLSTATE, if PostgreSQL reported one. */
    readonly code: string | undefined,
  ) {
    super(message);
  }
}

const UNKNOWN_CA = /SELF_SIGNED_CERT|^UNABLE_TO_(GET_ISSUER_CERT|VERIFY_LEAF_SIGNATURE)/;

export function connectionError(error: unknown): ConnectionError {
  if (error instanceof ConnectionError) return error;
  const code = errorCode(error);
  const message = error instanceof Error ? error.message : String(error);
  if (UNKNOWN_CA.test(code ?? ''))
    return new ConnectionError(`${message}: add sslrootcert to the URL, with the file of the database's CA`, code);
  // Node reports an error with an empty message when all addresses of a host fail.
  return new ConnectionError((message || (code ?? 'it cannot be reached')).replaceAll(/\s*\n\s*/g, ' '), code);
}
