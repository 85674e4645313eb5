import { status } from '@grpc/grpc-js';
import { type ErrorCode, HoldfastError, LeaseLostError } from '../errors.js';
import { KEY_REUSED_ADVICE } from '../once/intent.js';
import { unwrapLoss } from '../once/suppressed-error.js';
import { isPassingFailure } from '../sql/sql-error.js';
import { isPlainObject } from './plain-data.js';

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
  KEY_REUSED: { code: status.INVALID_ARGUMENT, details: `idempotency key reused: ${KEY_REUSED_ADVICE}` },
  OUTCOME_UNKNOWN: { code: status.INTERNAL, details: 'outcome unknown: an operator must check the earlier call' },
  RESULT_MISSING: { code: status.INTERNAL, details: 'result missing: the call was carried out' },
  // These concern the service's own arguments and credentials, not those of its caller.
  INVALID_ARGUMENT: INTERNAL,
  ACCESS_DENIED: INTERNAL,
  PROTOCOL: INTERNAL,
  REFUSED: INTERNAL,
};

/** The codes of failures on the way to another service. gRPC libraries put its address into their details. */
const TRANSPORT_CODES = [
  status.CANCELLED,
  status.UNKNOWN,
  status.DEADLINE_EXCEEDED,
  status.INTERNAL,
  status.UNAVAILABLE,
];

/**
 * Returns the gRPC status for an error of Holdfast, and `undefined` for any other. Callers retry `UNAVAILABLE`, and no
 * error proves that the handler did nothing before it, so only a `repeatable` handler answers with that code. Such a
 * handler also gets it for a failed connection, a timeout or a serialization failure.
 */
export function grpcStatusOf(
  thrown: unknown,
  options: { readonly repeatable?: boolean | undefined } = {},
): GrpcStatus | undefined {
  const error = unwrapLoss(thrown);
  if (!(error instanceof HoldfastError)) {
    const isRetryable = options.repeatable === true && readStatus(error) === undefined && isPassingFailure(error);
    return isRetryable ? { code: status.UNAVAILABLE, details: INTERRUPTED.details } : undefined;
  }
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
  const thrown = readStatus(error);
  if (thrown === undefined) return undefined;
  const { code, details, isForwarded } = thrown;
  const safeCode = code === status.UNAVAILABLE && !repeatable ? status.UNKNOWN : code;
  const { metadata } = Object(error);
  if (!isForwarded) return { code: safeCode, details, ...(typeof metadata?.clone === 'function' && { metadata }) };
  if (code === status.UNAUTHENTICATED || code === status.PERMISSION_DENIED) return INTERNAL;
  const isPublic = !TRANSPORT_CODES.includes(code) || Object.values(STATUSES).some((row) => row.details === details);
  return { code: safeCode, details: isPublic ? details : 'call to another service failed' };
}

/** Reads an error of grpc-js, nice-grpc or Connect, or a plain object. `isForwarded` marks an outgoing call's error. */
function readStatus(error: unknown): (GrpcStatus & { readonly isForwarded: boolean }) | undefined {
  const { code, details, message, name, rawMessage } = Object(error);
  if (!Number.isInteger(code) || code === status.OK || !(code in status)) return undefined;
  // Connect has one class for both directions, but a grpc-js handler uses only its client.
  if (name === 'ConnectError') return { code, details: String(rawMessage), isForwarded: true };
  // Other errors have a small numeric code and a message too, such as a `DOMException`.
  const text = typeof details !== 'string' && isPlainObject(error) ? message : details;
  const isForwarded =
    '@@nice-grpc:ClientError' in Object(error) || String(message).startsWith(`${code} ${status[code]}: `);
  return typeof text === 'string' ? { code, details: text, isForwarded } : undefined;
}
