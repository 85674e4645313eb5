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

/**
 * How far a Redis node's clock has shifted relative to this server's. `ClockMonitor` compares these between nodes: if
 * most have shifted alike, the server's own clock jumped. A clock is suspected once it shifts beyond a threshold.
 */
export interface Movement {
  /** The shift when it was first detected. */
  readonly shift: OffsetInterval;
  /** The total shift at the last precise measurement. It differs if the server was suspended again. */
  readonly nowShift: OffsetInterval;
}

/** Shifts this close count as equal. The suspicion threshold is higher, so a steady clock never matches a jump. */
export const MATCH_TOLERANCE_MS = 50;

/** Whether an unsuspected clock has certainly shifted almost as far as a suspected one. */
export function movedToo(shift: OffsetInterval, suspected: OffsetInterval): boolean {
  const isAhead = suspected.lowMs > 0;
  return isAhead
    ? shift.lowMs > suspected.lowMs - MATCH_TOLERANCE_MS
    : shift.highMs < suspected.highMs + MATCH_TOLERANCE_MS;
}

/** Compares both initial and total shifts: if the server's clock jumped twice, only the totals may match. */
export function movementsMatch(left: Movement, right: Movement): boolean {
  return shiftsMatch(left.shift, right.shift) || shiftsMatch(left.nowShift, right.nowShift);
}

/** Whether a clock has shifted in the same direction as another, but less far. */
export function movedLess(shift: OffsetInterval, further: OffsetInterval): boolean {
  return further.lowMs > 0
    ? shift.lowMs > 0 && shift.highMs < further.lowMs
    : shift.highMs < 0 && shift.lowMs > further.highMs;
}

/** Whether one clock jump can explain both shifts. */
export function shiftsMatch(left: OffsetInterval, right: OffsetInterval): boolean {
  const [one, other] = [range(left), range(right)];
  return one.lowMs <= other.highMs + MATCH_TOLERANCE_MS && other.lowMs <= one.highMs + MATCH_TOLERANCE_MS;
}

/**
 * Returns the possible range of a shift. `lowMs` can exceed `highMs` if part of a jump went unnoticed and was learned
 * as the clock's normal offset. The measured shift is then only a minimum, so the range is open on the far side.
 */
function range({ lowMs, highMs }: OffsetInterval): OffsetInterval {
  if (lowMs <= highMs) return { lowMs, highMs };
  const isAhead = lowMs + highMs > 0;
  return isAhead ? { lowMs, highMs: Number.POSITIVE_INFINITY } : { lowMs: Number.NEGATIVE_INFINITY, highMs };
}
