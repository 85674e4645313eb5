/** Inclusive bounds on the offset of a node's clock from this server's monotonic clock. */
export interface OffsetInterval {
  readonly lowMs: number;
  readonly highMs: number;
}

/** Bounds the offset from one reply: the node read its clock between `sentMs` and `receivedMs`. */
export function offsetInterval(clockUs: number, sentMs: number, receivedMs: number): OffsetInterval {
  const clockMs = clockUs / 1_000;
  return { lowMs: clockMs - receivedMs, highMs: clockMs - sentMs };
}

/** The weight of a new sample in the moving average of the round-trip time. */
const SMOOTHING = 1 / 8;

/**
 * Estimates the offset of one Redis node's clock from this server's. Each measurement, widened by the allowed drift
 * since, bounds all later ones. Two sets of bounds are kept:
 * - `#low` and `#high` detect clock jumps. They are the tightest bounds since `forget`, so small shifts add up.
 * - `#best` gives the node's time, from which fencing tokens are proposed. It starts over when a measurement
 *   contradicts it, and so follows the clock.
 */
export class NodeClock {
  readonly #drift: number;
  /** The maximum of `lowMs + drift * receivedMs` so far. At time `t`, the offset is at least `#low - drift * t`. */
  #low = Number.NEGATIVE_INFINITY;
  /** The minimum of `highMs - drift * receivedMs` so far. At time `t`, the offset is at most `#high + drift * t`. */
  #high = Number.POSITIVE_INFINITY;
  #firstSentMs = Number.POSITIVE_INFINITY;
  #lastSentMs = Number.NEGATIVE_INFINITY;
  #lastReceivedMs = Number.NEGATIVE_INFINITY;
  #roundTripMs: number | undefined;
  /** The current estimate of the offset, and when it was made. */
  #best: { readonly interval: OffsetInterval; readonly atMs: number } | undefined;

  constructor(clockRateDrift: number) {
    this.#drift = clockRateDrift;
  }

  get measured(): boolean {
    return this.#best !== undefined;
  }

  /** When the first measurement since the last `forget` was requested. */
  get firstSentMs(): number {
    return this.#firstSentMs;
  }

  get lastSentMs(): number {
    return this.#lastSentMs;
  }

  get lastReceivedMs(): number {
    return this.#lastReceivedMs;
  }

  get roundTripMs(): number | undefined {
    return this.#roundTripMs;
  }

  /** Returns the bounds of the clock's shift from earlier measurements to `interval`; `undefined` if there are none. */
  shiftTo(interval: OffsetInterval, receivedMs: number): OffsetInterval | undefined {
    if (!this.measured) return undefined;
    return {
      lowMs: interval.lowMs - (this.#high + this.#drift * receivedMs),
      highMs: interval.highMs - (this.#low - this.#drift * receivedMs),
    };
  }

  learn(interval: OffsetInterval, sentMs: number, receivedMs: number): void {
    this.#low = Math.max(this.#low, interval.lowMs + this.#drift * receivedMs);
    this.#high = Math.min(this.#high, interval.highMs - this.#drift * receivedMs);
    this.#firstSentMs = Math.min(this.#firstSentMs, sentMs);
    this.#lastSentMs = Math.max(this.#lastSentMs, sentMs);
    this.#lastReceivedMs = Math.max(this.#lastReceivedMs, receivedMs);
    this.#best = { interval: this.#intersect(interval, receivedMs), atMs: receivedMs };
    this.timed(receivedMs - sentMs);
  }

  /** Records a round-trip time, which is valid even if the node's clock is not. */
  timed(roundTripMs: number): void {
    const smoothed = this.#roundTripMs ?? roundTripMs;
    this.#roundTripMs = smoothed + (roundTripMs - smoothed) * SMOOTHING;
  }

  /** Discards all offset measurements. */
  forget(): void {
    this.#low = Number.NEGATIVE_INFINITY;
    this.#high = Number.POSITIVE_INFINITY;
    this.#firstSentMs = Number.POSITIVE_INFINITY;
    this.#lastSentMs = Number.NEGATIVE_INFINITY;
    this.#lastReceivedMs = Number.NEGATIVE_INFINITY;
    this.#best = undefined;
  }

  /** Returns the most likely offset, or `undefined` if none was measured within `maxAgeMs`. */
  offsetMs(nowMs: number, maxAgeMs: number): number | undefined {
    if (this.#best === undefined || nowMs - this.#best.atMs > maxAgeMs) return undefined;
    const { lowMs, highMs } = this.#best.interval;
    return (lowMs + highMs) / 2;
  }

  /** Intersects a new interval with the previous best estimate. */
  #intersect(interval: OffsetInterval, receivedMs: number): OffsetInterval {
    if (this.#best === undefined) return interval;
    const slackMs = this.#drift * (receivedMs - this.#best.atMs);
    const lowMs = Math.max(interval.lowMs, this.#best.interval.lowMs - slackMs);
    const highMs = Math.min(interval.highMs, this.#best.interval.highMs + slackMs);
    // If the two do not overlap, the new measurement replaces the estimate.
    return lowMs <= highMs ? { lowMs, highMs } : interval;
  }
}
