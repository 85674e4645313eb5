import type { Holder } from '@holdfast/protocol';
import type { DeadlockWait } from '../errors.js';
import { LeaseLostError, type LossCause } from '../errors.js';
import type { Alarm } from './alarms.js';
import type { Deadline } from './deadline.js';
import type { SecretHistory } from './secrets.js';
import type { Timeout } from './timeout.js';

/**
 * The state of a lease: `held`, `atRisk` (still held, but revoked, overdue for extension or in the last third of its
 * TTL), `lost` or `released`. The last two are final.
 */
export type LeaseState = 'held' | 'atRisk' | 'lost' | 'released';

/** Receives each state change, with an error if the lease ended without the holder releasing it. */
export type LeaseListener = (state: LeaseState, error: LeaseLostError | undefined) => void;

/** A pending `Lease.extend` call. */
export interface PendingExtension {
  readonly done: () => void;
  readonly failed: (error: unknown) => void;
}

/** The session's record of a lease. `Leases` implements its operations. @internal */
export class HeldLease {
  state: LeaseState = 'held';
  /** Why the lease ended; `undefined` while it is live. */
  how: LossCause | undefined;
  /** Describes the stall of this process that made the lease run out, if there was one. */
  stall: string | undefined;
  /** Whether an operator has revoked the lease, which stops extensions. */
  isRevoked = false;
  /** Whether the latest extension fell well short of the TTL, which is the only sign of a server's maximum hold. */
  isCapped = false;
  /** Whether the holder watches for a loss, or has been told of one. */
  isLossObserved = false;
  /** Whether an error or a release's outcome has told the holder of the loss. Anything else may only have been logged. */
  isLossNoticed = false;
  /** Whether the work under the lease has seen that the client is closing, or that the lease is revoked. */
  hasSeenStop = false;
  /** How many functions and `await using` blocks are running under the lease. */
  workCount = 0;
  listener: LeaseListener | undefined;
  /** Set by the first release. */
  release: Promise<ReleaseResult> | undefined;
  /** The calls waiting for the reply to an Extend. */
  extensions: readonly PendingExtension[] = NO_EXTENSIONS;
  #error: LeaseLostError | undefined;

  constructor(
    readonly request: SentRequest,
    readonly leaseId: string,
    readonly tokens: readonly bigint[],
    readonly ttlMs: number,
    /** How long before its deadline the lease counts as lost. */
    readonly marginMs: number,
    readonly deadline: Deadline,
    /** The monotonic time from which the hold time counts. */
    readonly sinceMs: number,
  ) {}

  get isLive(): boolean {
    return this.state === 'held' || this.state === 'atRisk';
  }

  /** Whether the lease has run out at its own maximum hold or at the server's. */
  get endedAtMaxHold(): boolean {
    const hasRunOut = !this.isRevoked && (this.how === 'deadline' || this.how === 'expired');
    return hasRunOut && (this.isCapped || hasReachedMaxHold(this));
  }

  /** The error for an ended lease. It is created lazily, because most leases never need one. */
  get error(): LeaseLostError | undefined {
    if (this.how !== undefined) this.#error ??= lossError(this, this.how);
    return this.#error;
  }

  /** The error for a loss warning. A lease that seemed live or was released had `expired` at the server. */
  get lossAtRelease(): LeaseLostError {
    return lossError(this, this.how === undefined || this.how === 'released' ? 'expired' : this.how);
  }
}

const NO_EXTENSIONS: readonly PendingExtension[] = [];

function lossError(lease: HeldLease, how: LossCause): LeaseLostError {
  const { maxHoldMs, name } = lease.request.spec;
  const hasRunOut = how === 'deadline' || how === 'expired';
  let why = lease.stall === undefined ? LOSS_MESSAGES[how] : `was not extended in time: ${lease.stall}`;
  if (hasRunOut && hasReachedMaxHold(lease)) why = `has been held for as long as maxHoldMs allows (${maxHoldMs} ms)`;
  if (hasRunOut && lease.isRevoked) why = LOSS_MESSAGES.revoked;
  return new LeaseLostError(`the lease on ${JSON.stringify(name)} ${why}`, name, lease.leaseId, how);
}

/** Whether the deadline is at `maxHoldMs`, allowing up to a tenth of the TTL for the clock drift margin. */
function hasReachedMaxHold({ request, deadline, sinceMs, ttlMs }: HeldLease): boolean {
  const { maxHoldMs = Number.POSITIVE_INFINITY } = request.spec;
  return deadline.monotonicMs + ttlMs / 10 >= sinceMs + maxHoldMs;
}

const LOSS_MESSAGES: Readonly<Record<LossCause, string>> = {
  deadline: 'was not extended in time: it has expired or is about to',
  expired: 'has expired on the server',
  displaced: 'has been displaced: the store holds another one',
  revoked: 'was revoked by an operator',
  released: 'has been released',
  closed: 'ended because its client was closed',
};

/** The parameters of an acquire, identical in each of its requests. @internal */
export interface AcquireSpec {
  readonly names: readonly string[];
  /** All names joined, for messages. */
  readonly name: string;
  /** `undefined`: the server's default. */
  readonly ttlMs: number | undefined;
  /** Heartbeats do not extend the lease. */
  readonly manualExtension: boolean;
  /** The lease ids from the `under` option. */
  readonly under: readonly string[];
  /** The lease ids of enclosing `using` calls: a hint for deadlock detection. */
  readonly perhapsUnder?: readonly string[];
  readonly maxHoldMs: number | undefined;
  readonly holdLeastMs: number | undefined;
  /** Whether this is a read lock. */
  readonly isShared?: boolean;
  /** The semaphore's limit; `undefined` for a lock. */
  readonly permitsOf?: number | undefined;
  /** How many permits the lease takes. Default 1. */
  readonly weight?: number | undefined;
  /** See `Permits.resizable`. */
  readonly isResizable?: boolean | undefined;
  /** The value to publish with the lease. */
  readonly value?: string | undefined;
  /** Whether the request belongs to work that is already running, which the grace period of `close` lets finish. */
  readonly continuesWork?: boolean;
  /**
   * Repeats the request for this long, each time with the whole wait, until a server grants it or names a holder.
   * Scheduled jobs need this: an abandoned request may have been granted, and its minimum hold would block everybody.
   */
  readonly decideWithinMs?: number | undefined;
  readonly traceparent: string;
  readonly tracestate: string;
}

/** The outcome of a release. */
export type ReleaseOutcome = 'released' | 'expired' | 'unknown';

/** The result of `Lease.release`. */
export interface ReleaseResult {
  /**
   * `released`: the server released the lease. `expired`: the lease had already ended. `unknown`: the release was not
   * confirmed. It is repeated in the background, and the lease expires at the latest.
   */
  readonly outcome: ReleaseOutcome;
}

/** The stage of a request, which the client reports to the server after each reconnection. @internal */
export type Stage =
  /** Waiting for a grant. */
  | { readonly kind: 'open'; readonly acquisition: Acquisition }
  /** Granted and before its deadline, even if the holder already sees the lease as lost. */
  | { readonly kind: 'held'; readonly lease: HeldLease }
  /** Cancelled, lost or released, and waiting for the server to confirm. */
  | {
      readonly kind: 'givenUp';
      /** Receives the outcome of the release once, if a caller is waiting. */
      readonly ended: ((outcome: ReleaseOutcome) => void) | undefined;
      /** When it was granted, if it was a lease. */
      readonly heldSinceMs: number | undefined;
      /** When any lease from this request must have expired. */
      readonly forgetAtMs: number;
    };

/** A sent request, tracked from its Acquire until it is denied, released or expired. @internal */
export interface SentRequest {
  /** The id of the Acquire. */
  readonly id: number;
  readonly spec: AcquireSpec;
  readonly secrets: SecretHistory;
  /** The timer of the `held` and `givenUp` stages. */
  readonly alarm: Alarm;
  stage: Stage;
  /** Which permits were granted. */
  slots?: readonly number[] | undefined;
  /** The id of the Release sent last for it; 0 before the first. */
  releaseId: number;
  /** Set if the holder has lost the lease. The release says so, because it can arrive before the server's deadline. */
  isLost?: true;
}

/** The last reported queue status of a waiting request. @internal */
export interface QueueView {
  readonly holder: Holder | undefined;
  /** From 1; 0 when it is not known. */
  readonly position: number;
  /** When the status arrived, by the monotonic clock. */
  readonly receivedAtMs: number;
  /** The suspected deadlock cycle when the wait ended. */
  readonly suspectedDeadlock?: readonly DeadlockWait[];
  /** Why the server's store could not grant. */
  readonly storeProblem?: string | undefined;
}

/** Receives the outcome of an acquire, exactly once. @internal */
export interface AcquireSink {
  granted(lease: HeldLease): void;
  /** The wait ended without a grant. */
  denied(view: QueueView): void;
  failed(error: unknown): void;
}

/** One `acquire` call. It spans retries after transient failures and resumes after reconnections. @internal */
export interface Acquisition {
  /** The sequence number within the session. */
  readonly number: number;
  readonly spec: AcquireSpec;
  /** 0 for a request that does not queue. */
  readonly waitMs: number;
  /** When the wait ends, by the monotonic clock. */
  waitEndsMs: number;
  readonly sink: AcquireSink;
  /** Settles the call locally if the server does not reply. */
  readonly timeout: Timeout;
  /** Schedules the retry after a rejected request. */
  retry: Alarm | undefined;
  /** The request in flight, if any. */
  request: SentRequest | undefined;
  /** The proofs of ownership sent with this call's requests. The store may hold a grant under any of them. */
  secrets: SecretHistory | undefined;
  view: QueueView;
  /** How many of the call's requests ended in a transient failure. Sets the backoff. */
  refusals: number;
  /** Whether the call has used its one retry for a process stall at the end of the wait. */
  retriedAfterStall: boolean;
  /** The last transient failure. */
  lastError: Error | undefined;
}
