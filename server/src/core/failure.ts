/** Names of `holdfast.v1.ErrorReason` values, without their prefix. */
export type FailureReason = keyof typeof FAILURE_CODES;

/** Names of gRPC status codes. */
export type FailureCode =
  | 'INVALID_ARGUMENT'
  | 'FAILED_PRECONDITION'
  | 'PERMISSION_DENIED'
  | 'UNAUTHENTICATED'
  | 'RESOURCE_EXHAUSTED'
  | 'ABORTED'
  | 'UNAVAILABLE'
  | 'UNIMPLEMENTED'
  | 'INTERNAL';

/** Why a request failed or a stream ended. `message` is for people; the other fields are for programs. */
export interface Failure {
  readonly reason: FailureReason;
  /** A short searchable phrase, followed by the cause and the remedy. */
  readonly message: string;
  /** The field at fault, by its name on the wire. */
  readonly field?: string;
  /** The field's value, shortened if long. Never a secret. */
  readonly value?: string;
  /** The allowed values. */
  readonly limit?: string;
  /** For a deadlock: the cycle of waits, as JSON. */
  readonly cycle?: string;
  /** For a held lock: whether a holder was seen. If not, the wait may have ended before the store had decided. */
  readonly holder?: 'known' | 'unknown';
  /** How long the caller should wait before retrying. */
  readonly retryAfterMs?: number;
}

/** The lock key has a record in the store that another server wrote. The next search for the key finds it. */
export const KEY_IN_USE: Failure = {
  reason: 'ASK_AGAIN',
  message: 'another server is handling this lock key; retry the same request',
  retryAfterMs: 0,
};

export const KEY_RETIRED: Failure = {
  reason: 'LEASE_LOST',
  message: 'lock key already released; generate a new key for each lock',
};

export const FAILURE_CODES = {
  MESSAGE_UNDECODABLE: 'INVALID_ARGUMENT',
  TOO_MANY_FRAMES: 'INVALID_ARGUMENT',
  OPEN_EXPECTED: 'INVALID_ARGUMENT',
  OPEN_REPEATED: 'INVALID_ARGUMENT',
  FRAME_ID_NOT_RISING: 'INVALID_ARGUMENT',
  RESUME_MISPLACED: 'INVALID_ARGUMENT',
  PROTOCOL_VERSION_UNSUPPORTED: 'FAILED_PRECONDITION',
  SESSION_SECRET_MISMATCH: 'PERMISSION_DENIED',
  SESSION_SUPERSEDED: 'ABORTED',
  SLOW_READER: 'RESOURCE_EXHAUSTED',
  DRAINING: 'UNAVAILABLE',
  FIELD_INVALID: 'INVALID_ARGUMENT',
  UNKNOWN_FRAME: 'UNIMPLEMENTED',
  LIMIT_REACHED: 'RESOURCE_EXHAUSTED',
  LEASE_LOST: 'FAILED_PRECONDITION',
  STORE_UNAVAILABLE: 'UNAVAILABLE',
  INTERNAL: 'INTERNAL',
  ORDER_REFUSED: 'FAILED_PRECONDITION',
  STORE_WITHOUT_NODES: 'UNIMPLEMENTED',
  UNAUTHENTICATED: 'UNAUTHENTICATED',
  TLS_REQUIRED: 'FAILED_PRECONDITION',
  DEADLOCK: 'ABORTED',
  INTENTS_NOT_KEPT: 'UNIMPLEMENTED',
  NOT_PERMITTED: 'PERMISSION_DENIED',
  HELD: 'ABORTED',
  ASK_AGAIN: 'UNAVAILABLE',
} as const satisfies Record<string, FailureCode>;

/** The gRPC status code that goes with a reason. */
export function failureCode(reason: FailureReason): FailureCode {
  return FAILURE_CODES[reason];
}

/** A value as it may appear in an error: quoted, control characters escaped, at most 64 characters. */
export function printable(value: string): string {
  const short = value.length > 64 ? `${value.slice(0, 61)}...` : value;
  return JSON.stringify(short);
}
