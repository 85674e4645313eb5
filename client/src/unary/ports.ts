import type { PermitSize } from '../session/permit-size.js';
import type { Clock } from '../session/ports.js';

/** The fields that identify a lock in every call of `LockService`, the API for locks without a session. */
export interface LockFields {
  readonly namespace: string;
  /** The secret that proves ownership. */
  readonly key: string;
  readonly names?: readonly string[];
  readonly sharedNames?: readonly string[];
  readonly permit?: PermitSize & { readonly name: string; readonly resizable: boolean };
}

export interface AcquireFields extends LockFields {
  readonly ttlMs: number;
  readonly waitMs: number;
  /** The time since the first call for this lock. */
  readonly waitedMs: number;
  readonly maxHoldMs: number;
  readonly holdLeastMs: number;
  readonly clientName: string;
  readonly value: string;
}

export interface Extension {
  /** The fencing token of the key's lease. */
  readonly token: bigint;
  /** How long the lock is valid, counted from when the call was sent. */
  readonly validMs: number;
  readonly revokeRequested: boolean;
}

export interface Grant extends Extension {
  readonly slot: number;
  /** All semaphore slots if the lock took more than one permit; otherwise empty. */
  readonly slots: readonly number[];
  readonly leaseId: string;
}

/** The limits of one call. */
export interface CallLimits {
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
}

/** The lock calls at one server, over HTTP or gRPC. They do not retry, and reject with a `HoldfastError`. */
export interface LockServer {
  /** Resolves with `undefined` if the wait continues. */
  acquire(request: AcquireFields, limits: CallLimits): Promise<Grant | undefined>;
  extend(request: LockFields & { readonly ttlMs: number }, limits: CallLimits): Promise<Extension>;
  /** Resolves with whether the store confirmed the release. */
  release(request: ReleaseFields, limits: CallLimits): Promise<boolean>;
}

/** The call with which a restored handle takes its lock over. The command's steps share their handle, and need none. */
export interface LockMover {
  move(request: MoveFields, limits: CallLimits): Promise<Pick<Extension, 'validMs'>>;
}

/** A lock to move to `newKey`, with its decimal fencing token. */
export type MoveFields = LockFields & { readonly newKey: string; readonly token: string; readonly ttlMs: number };

/** A lock to release. `lost` is set if its holder has lost it, so that the servers count it as lost. */
export type ReleaseFields = LockFields & { readonly lost?: true };

/** The clock, timers and randomness of the platform. */
export interface Runtime extends Pick<Clock, 'nowMs' | 'wallMs' | 'after'> {
  /** Waits for a time or an abort. Unlike `after`, it keeps the process alive. */
  sleep(delayMs: number, signal: AbortSignal | undefined): Promise<void>;
  /** Returns a random UUID. */
  newKey(): string;
}
