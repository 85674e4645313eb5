import { status } from '@grpc/grpc-js';
import { type ErrorCode, HoldfastError, LeaseLostError } from '../errors.js';

/** The status with which a call fails. */
export interface GrpcStatus {
  /** The gRPC status code. Connect's `Code` has the same numbers. */
  readonly code: number;
  /** The message for the caller. */
  readonly details: string;
}

interface Row extends GrpcStatus {
  /** Whether a repeatable handler answers with `UNAVAILABLE` instead. */
  readonly isTransient?: true;
}

export const INTERNAL: GrpcStatus = { code: status.INTERNAL, details: 'internal error' };
const BUSY: Row = { code: status.ABORTED, details: 'resource busy', isTransient: true };
const INTERRUPTED: Row = { code: status.UNKNOWN, details: 'call interrupted', isTransient: true };

/** The texts are fixed, because an error's own message may name another holder, a server or a caller. */
const STATUSES: Readonly<Record<Exclude<ErrorCode, 'FINAL'>, Row>> = {
  WAIT_TIMEOUT: BUSY,
  DEADLOCK: BUSY,
  IN_PROGRESS: BUSY,
  LEASE_LOST: INTERRUPTED,
  UNAVAILABLE: INTERRUPTED,
  LIMIT_REACHED: INTERRUPTED,
  SERVER: INTERRUPTED,
  CLIENT_CLOSED: INTERRUPTED,
  NOTHING_DONE: INTERRUPTED,
  AFTER_COMMIT: INTERRUPTED,
  KEY_REUSED: { code: status.INVALID_ARGUMENT, details: 'idempotency key reused: another request needs a new key' },
  OUTCOME_UNKNOWN: { code: status.INTERNAL, details: 'outcome unknown: an operator must check the earlier call' },
  RESULT_MISSING: { code: status.INTERNAL, details: 'result missing: the call was carried out' },
  // These concern the service's own arguments and credentials, not those of its caller.
  INVALID_ARGUMENT: INTERNAL,
  ACCESS_DENIED: INTERNAL,
  PROTOCOL: INTERNAL,
  REFUSED: INTERNAL,
};

/**
 * Returns the gRPC status for an error of Holdfast, and `undefined` for any other. Callers retry `UNAVAILABLE`, and no
 * error proves that the handler did nothing before it, so only a `repeatable` handler answers with that code.
 */
export function grpcStatusOf(
  error: unknown,
  options: { readonly repeatable?: boolean | undefined } = {},
): GrpcStatus | undefined {
  if (!(error instanceof HoldfastError)) return undefined;
  if (error.code === 'FINAL') return { code: status.FAILED_PRECONDITION, details: error.message };
  if (error.field === 'sequencer') return { code: status.INVALID_ARGUMENT, details: error.message };
  // A retry with the same sequencer cannot succeed.
  if (error instanceof LeaseLostError && error.how === 'displaced') {
    return { code: status.ABORTED, details: 'lease lost: a later holder has taken over' };
  }
  const { code, details, isTransient }: Row = STATUSES[error.code] ?? INTERNAL;
  return { code: isTransient && options.repeatable === true ? status.UNAVAILABLE : code, details };
}

/** Returns the status that a handler has thrown, or that a call to another service has failed with. */
export function thrownStatus(error: unknown, repeatable: boolean): GrpcStatus | undefined {
  // Other errors have small numeric codes too, such as a `DOMException`, but no `details`.
  const { code, details, message, metadata } = Object(error);
  if (!Number.isInteger(code) || code === status.OK || !(code in status) || typeof details !== 'string')
    return undefined;
  // grpc-js gives this message to the error of an outgoing call.
  const isForwarded = String(message).startsWith(`${code} ${status[code]}: `);
  if (isForwarded && (code === status.UNAUTHENTICATED || code === status.PERMISSION_DENIED)) return INTERNAL;
  const safeCode = code === status.UNAVAILABLE && !repeatable ? status.UNKNOWN : code;
  return { code: safeCode, details, ...(!isForwarded && metadata && { metadata }) };
}
