import { LeaseLostError, type LossCause } from '../errors.js';
import type { Claim, ReleaseResult } from './claim.js';
import type { Deadline } from './deadline.js';

/**
 * How a lease stands for its holder: `held`; `atRisk` = still held, but an extension is overdue or less than a third of
 * its time is left; `lost` = it must not be relied on any more; `released` = given back. The last two are final.
 */
export type LeaseState = 'held' | 'atRisk' | 'lost' | 'released';

/** Told of every change; the error comes with an end the holder did not ask for. */
export type LeaseListener = (state: LeaseState, error: LeaseLostError | undefined) => void;

/** Someone who waits for an explicit extension. */
export interface PendingExtension {
  readonly done: () => void;
  readonly failed: (error: unknown) => void;
}

/** A lease as the session knows it. Everything it can do is in `Leases`. @internal */
export class HeldLease {
  state: LeaseState = 'held';
  /** How it ended; `undefined` while it has not. */
  how: LossCause | undefined;
  /** An operator wants it back: nothing extends it any more. */
  isRevoked = false;
  listener: LeaseListener | undefined;
  /** Set by the first release. */
  release: Promise<ReleaseResult> | undefined;
  /** Those who wait for the answer to an Extend. */
  extensions: readonly PendingExtension[] = NOBODY;
  #error: LeaseLostError | undefined;

  constructor(
    readonly claim: Claim,
    readonly leaseId: string,
    readonly tokens: readonly bigint[],
    readonly ttlMs: number,
    /** How long before the end of its validity it counts as lost. */
    readonly marginMs: number,
    readonly deadline: Deadline,
    /** No later than its grant, by the monotonic clock. */
    readonly sinceMs: number,
  ) {}

  get isLive(): boolean {
    return this.state === 'held' || this.state === 'atRisk';
  }

  /** The error that says how it ended; `undefined` while it has not. Made when asked for: most leases end well. */
  get error(): LeaseLostError | undefined {
    if (this.how !== undefined) this.#error ??= lossError(this, this.how);
    return this.#error;
  }
}

const NOBODY: readonly PendingExtension[] = [];

function lossError(lease: HeldLease, how: LossCause): LeaseLostError {
  const { maxHoldMs, name } = lease.claim.spec;
  const isCapped = (how === 'deadline' || how === 'expired') && hasReachedMaxHold(lease);
  const why = isCapped ? `has been held for as long as maxHoldMs allows (${maxHoldMs} ms)` : HOW[how];
  return new LeaseLostError(`the lease on ${JSON.stringify(name)} ${why}`, name, lease.leaseId, how);
}

/** A validity ends earlier than its lease by the drift of clocks, which is a tenth at most. */
function hasReachedMaxHold({ claim, deadline, sinceMs, ttlMs }: HeldLease): boolean {
  const { maxHoldMs = Number.POSITIVE_INFINITY } = claim.spec;
  return deadline.monotonicMs + ttlMs / 10 >= sinceMs + maxHoldMs;
}

const HOW: Readonly<Record<LossCause, string>> = {
  deadline: 'was not extended in time: its validity is over or about to be',
  expired: 'has expired, the server says',
  displaced: 'has been displaced: the store holds another one',
  revoked: 'has been taken by an operator',
  released: 'has been given back',
  closed: 'ended with its client, which was closed',
};
