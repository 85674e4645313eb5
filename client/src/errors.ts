/** Optional structured fields of an error. */
export interface ErrorDetails {
  /** The server's reason: the name of an `ErrorReason` value of the protocol. */
  readonly reason?: string | undefined;
  /** The field at fault. */
  readonly field?: string | undefined;
  /** The rejected value, truncated if long. */
  readonly value?: string | undefined;
  /** The allowed range or format. */
  readonly limit?: string | undefined;
  /** The suggested retry delay in milliseconds. */
  readonly retryAfterMs?: number | undefined;
  /** The affected resource. */
  readonly resource?: string | undefined;
  /** The underlying error. */
  readonly cause?: unknown;
}

/** The stable codes of this library's errors. */
export type ErrorCode =
  | 'WAIT_TIMEOUT'
  | 'LEASE_LOST'
  | 'UNAVAILABLE'
  | 'LIMIT_REACHED'
  | 'INVALID_ARGUMENT'
  | 'ACCESS_DENIED'
  | 'PROTOCOL'
  | 'SERVER'
  | 'REFUSED'
  | 'CLIENT_CLOSED'
  | 'DEADLOCK'
  | 'KEY_REUSED'
  | 'IN_PROGRESS'
  | 'OUTCOME_UNKNOWN'
  | 'RESULT_MISSING'
  | 'NOTHING_DONE'
  | 'AFTER_COMMIT'
  | 'FINAL';

/** Brands each error prototype with its class name. All copies of this library in a process share the symbol. */
const CLASS = Symbol.for('@holdfast/client.error');

const DETAILS = ['reason', 'field', 'value', 'limit', 'retryAfterMs', 'resource'] as const;

/** The base class of this library's errors. Match on `code`, because messages may change. */
export class HoldfastError extends Error {
  /** The stable error code; see the subclasses. */
  readonly code: ErrorCode;
  /** Whether an identical retry may succeed. */
  readonly retryable: boolean;
  /** The name of the protocol's `ErrorReason`, if a server rejected the request. */
  declare readonly reason: string | undefined;
  /** The field or option at fault. */
  declare readonly field: string | undefined;
  /** The rejected value, truncated if long. */
  declare readonly value: string | undefined;
  /** The allowed range or format. */
  declare readonly limit: string | undefined;
  /** The suggested retry delay in milliseconds. */
  declare readonly retryAfterMs: number | undefined;
  /** The affected resource, if any. */
  declare readonly resource: string | undefined;

  constructor(code: ErrorCode, message: string, retryable: boolean, details: ErrorDetails = {}) {
    super(message, details.cause === undefined ? {} : { cause: details.cause });
    // Minifiers rename classes, so prefer the brand.
    this.name = ownClass(new.target.prototype) ?? new.target.name;
    this.code = code;
    this.retryable = retryable;
    // Omit undefined fields, because Node.js prints every field of an uncaught error.
    for (const name of DETAILS) if (details[name] !== undefined) Object.assign(this, { [name]: details[name] });
  }
}

/** The holder of a resource, as last reported by a server. */
export interface HolderInfo {
  /** The holder's lease. */
  readonly leaseId: string;
  /** The holder's client name; `undefined` when another server granted its lease. */
  readonly clientName: string | undefined;
  /** How long it has held the resource, in milliseconds; `undefined` when not known. */
  readonly heldMs: number | undefined;
  /** Milliseconds since the holder disconnected; absent if it is connected or this is unknown. */
  readonly detachedMs?: number;
  /** Milliseconds until the resource is free unless the holder reconnects. Set only with `detachedMs`. */
  readonly freeWithinMs?: number;
  /** The value that the holder published, such as its address; absent if empty or unknown. */
  readonly value?: string;
}

/**
 * `WAIT_TIMEOUT`: the resource was not granted within `waitMs`. The request holds nothing and has left the queue.
 */
export class WaitTimeoutError extends HoldfastError {
  constructor(
    message: string,
    /** The last reported holder, if any. */
    readonly holder: HolderInfo | undefined,
    /** The last reported queue position, starting at 1. */
    readonly position: number | undefined,
    details?: ErrorDetails,
    /**
     * The suspected deadlock cycle, inferred from nested `using` calls; empty if there is none. With the `under`
     * option, such a request fails immediately instead.
     */
    readonly suspectedDeadlock: readonly DeadlockWait[] = [],
  ) {
    super('WAIT_TIMEOUT', message, true, details);
  }
}

/**
 * Why a lease ended.
 *
 * - `deadline`: no extension arrived in time, by the local clocks.
 * - `expired`, `displaced`, `revoked`: the server reported the loss.
 * - `released`: the holder had already released it.
 * - `closed`: the client was closed.
 */
export type LossCause = 'deadline' | 'expired' | 'displaced' | 'revoked' | 'released' | 'closed';

/** `LEASE_LOST`: the lease is no longer valid. This is final; acquire a new one. */
export class LeaseLostError extends HoldfastError {
  constructor(
    message: string,
    /** The resource that the lease was on. */
    override readonly resource: string,
    /** The id of the lost lease. */
    readonly leaseId: string,
    /** Why the lease ended. */
    readonly how: LossCause,
    details?: ErrorDetails,
  ) {
    super('LEASE_LOST', message, false, { reason: 'LEASE_LOST', ...details, resource });
  }
}

/** One edge of a deadlock cycle. */
export interface DeadlockWait {
  /** The waiting client. The first edge belongs to the rejected request. */
  readonly client: string;
  readonly waitsFor: string;
  readonly heldBy: string;
  /** The holder's lease. */
  readonly leaseId: string;
}

/** `DEADLOCK`: waiting would deadlock. The request acquired nothing, and its `under` leases are still held. */
export class DeadlockError extends HoldfastError {
  constructor(
    message: string,
    /** The wait-for cycle. The last edge leads back to the first. */
    readonly cycle: readonly DeadlockWait[],
    details?: ErrorDetails,
  ) {
    super('DEADLOCK', message, false, details);
  }
}

/** `UNAVAILABLE`: no server is reachable, or its store is down. Retry, after `retryAfterMs` if set. */
export class UnavailableError extends HoldfastError {
  constructor(message: string, details?: ErrorDetails) {
    super('UNAVAILABLE', message, true, details);
  }
}

/** `LIMIT_REACHED`: a limit was reached. `field` names it and `limit` gives its value. */
export class LimitReachedError extends HoldfastError {
  constructor(message: string, details?: ErrorDetails) {
    super('LIMIT_REACHED', message, true, details);
  }
}

/** `INVALID_ARGUMENT`: an argument was rejected; see `field`, `value` and `limit`. */
export class InvalidArgumentError extends HoldfastError {
  constructor(message: string, details?: ErrorDetails) {
    super('INVALID_ARGUMENT', message, false, details);
  }
}

/** `ACCESS_DENIED`: authentication failed, or the client lacks a permission. */
export class AccessDeniedError extends HoldfastError {
  constructor(message: string, details?: ErrorDetails) {
    super('ACCESS_DENIED', message, false, details);
  }
}

/** `PROTOCOL`: the peer is incompatible or is not a Holdfast server. */
export class ProtocolError extends HoldfastError {
  constructor(message: string, details?: ErrorDetails) {
    super('PROTOCOL', message, false, details);
  }
}

/** `SERVER`: an internal server error; see the server's log. */
export class ServerError extends HoldfastError {
  constructor(message: string, details?: ErrorDetails) {
    super('SERVER', message, true, details);
  }
}

/** `CLIENT_CLOSED`: the client was closed, before the call or during it. */
export class ClientClosedError extends HoldfastError {
  constructor(message = 'the client is closed') {
    super('CLIENT_CLOSED', message, false);
  }
}

/** `KEY_REUSED`: the idempotency key was used with another fingerprint. A new key would run the work again. */
export class KeyReusedError extends HoldfastError {
  constructor(
    message: string,
    /** The fingerprint properties that differ; empty if the fingerprint has no properties. */
    readonly differs: readonly string[],
    /** When the first attempt began. */
    readonly begunAt: Date,
    details?: ErrorDetails,
  ) {
    super('KEY_REUSED', message, false, details);
  }
}

/** `IN_PROGRESS`: another attempt with this key is running. Retry to get its result. */
export class InProgressError extends HoldfastError {
  constructor(message: string, details?: ErrorDetails) {
    super('IN_PROGRESS', message, true, details);
  }
}

/** `OUTCOME_UNKNOWN`: an attempt began but recorded no outcome. Its work may be partly or fully done. */
export class OutcomeUnknownError extends HoldfastError {
  /** The message without its remedy. @internal */
  declare readonly problem: string;

  constructor(
    message: string,
    /** When the first attempt began, if known. */
    readonly begunAt: Date | undefined,
    details?: ErrorDetails,
    remedy?: string,
  ) {
    super('OUTCOME_UNKNOWN', remedy === undefined ? message : `${message}. ${remedy}`, false, details);
    Object.defineProperty(this, 'problem', { value: message });
  }
}

/** `RESULT_MISSING`: the work is done and must not be repeated, but its result could not be stored. */
export class ResultMissingError extends HoldfastError {
  constructor(
    message: string,
    /** When the work finished. */
    readonly finishedAt: Date,
    details?: ErrorDetails,
  ) {
    super('RESULT_MISSING', message, false, details);
  }
}

/**
 * `NOTHING_DONE`: throw this inside `once` if the work had no effect, so that a retry runs it again. The unknown outcome
 * of an earlier attempt stays unknown.
 */
export class NothingDoneError extends HoldfastError {
  constructor(message: string, details?: ErrorDetails) {
    super('NOTHING_DONE', message, true, details);
  }
}

/** `AFTER_COMMIT`: the work of `once` committed and then failed with `cause`. A retry replays its result. */
export class AfterCommitError extends HoldfastError {
  constructor(message: string, details?: ErrorDetails) {
    super('AFTER_COMMIT', message, true, details);
  }
}

/** `FINAL`: throw this inside `once` to record a permanent failure, which every retry then receives. */
export class FinalError extends HoldfastError {
  /** Whether this error was replayed from an earlier attempt. */
  readonly replayed: boolean;

  constructor(
    message: string,
    /** A JSON value that is recorded and replayed with the error. */
    readonly data?: unknown,
    details?: ErrorDetails & { readonly replayed?: boolean },
  ) {
    super('FINAL', message, false, details);
    this.replayed = details?.replayed ?? false;
  }
}

const CLASSES = {
  HoldfastError,
  WaitTimeoutError,
  LeaseLostError,
  UnavailableError,
  LimitReachedError,
  InvalidArgumentError,
  AccessDeniedError,
  DeadlockError,
  ProtocolError,
  ServerError,
  ClientClosedError,
  KeyReusedError,
  InProgressError,
  OutcomeUnknownError,
  ResultMissingError,
  NothingDoneError,
  AfterCommitError,
  FinalError,
};
for (const [name, { prototype }] of Object.entries(CLASSES)) {
  // The stack trace starts with the name and is captured before the constructors can set it.
  Object.defineProperty(prototype, 'name', { value: name, writable: true, configurable: true });
  Object.defineProperty(prototype, CLASS, { value: name });
}

Object.defineProperty(HoldfastError, Symbol.hasInstance, { value: isInstance });

/** Implements `instanceof` by class name, so that it also matches errors from another copy of this library. */
function isInstance(this: { readonly prototype: object }, value: unknown): boolean {
  const wanted = ownClass(this.prototype);
  // An application's subclass has no brand.
  if (wanted === undefined) return Function.prototype[Symbol.hasInstance].call(this, value);
  for (let each = value; typeof each === 'object' && each !== null; each = Object.getPrototypeOf(each)) {
    if (ownClass(each) === wanted) return true;
  }
  return false;
}

function ownClass(prototype: object): string | undefined {
  return Object.hasOwn(prototype, CLASS) ? String(Reflect.get(prototype, CLASS)) : undefined;
}
