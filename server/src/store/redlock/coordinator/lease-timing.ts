import type { RedlockSettings } from './settings.js';

/**
 * A leftover is a lock value that a failed acquire or a missed release leaves on a Redis node. It can appear this much
 * later, because a paused node runs its buffered commands when it resumes.
 */
const LEFTOVER_GRACE_MS = 60_000;
/** A longer TTL is a bug in the caller. */
const MAX_TTL_MS = 24 * 3_600_000;

/** The timing of one call. Deadlines are on the server's monotonic clock. */
export interface CallTiming {
  /** The key's TTL on a node. */
  readonly expiryMs: number;
  /** When any leftover of the call has expired on every node, so that the server can stop trying to delete it. */
  readonly leftoverUntilMs: number;
  /** The deadline for reporting a grant. After this time, the client could no longer rely on the lease. */
  readonly grantUntilMs: number;
}

/** Derives expiries and deadlines from a TTL, allowing for clock drift. */
export class LeaseTiming {
  constructor(private readonly settings: Pick<RedlockSettings, 'clockRateDrift' | 'clockMarginMs'>) {}

  /** Deadlines count from `calledAtMs`, not from when the nodes receive or answer the request. */
  of(calledAtMs: number, ttlMs: number): CallTiming {
    const { clockRateDrift, clockMarginMs } = this.settings;
    return {
      expiryMs: this.expiryMs(ttlMs),
      leftoverUntilMs: this.leftoverUntilMs(calledAtMs, ttlMs),
      grantUntilMs: calledAtMs + ttlMs * (1 - clockRateDrift) - clockMarginMs,
    };
  }

  /** Returns a key TTL that outlasts the client's deadline on any node's clock. */
  expiryMs(ttlMs: number): number {
    return Math.ceil(ttlMs * (1 + this.settings.clockRateDrift) + this.settings.clockMarginMs);
  }

  leftoverUntilMs(calledAtMs: number, ttlMs: number): number {
    return calledAtMs + this.expiryMs(ttlMs) + LEFTOVER_GRACE_MS;
  }
}

/** Returns why a TTL is invalid, or `undefined` if it is valid. */
export function ttlProblem(ttlMs: number): string | undefined {
  if (ttlMs > 0 && ttlMs <= MAX_TTL_MS) return undefined;
  return `a time to live of ${ttlMs} ms is not within 1 to ${MAX_TTL_MS}`;
}
