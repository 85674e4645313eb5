/** An unexplained clock advance larger than this counts as a jump. */
export const STEP_MS = 100;

/** Local clock readings. `awakeMs` stops while the machine is suspended; `sinceBootMs` keeps counting. */
export interface LocalTime {
  readonly awakeMs: number;
  readonly sinceBootMs: number;
}

/**
 * An upper bound on the offset of the database's clock: its time minus that of a local clock. The database reads its
 * clock at an unknown moment of a round trip, so each reading puts the offset between `databaseMs - receivedMs` and
 * `databaseMs - sentMs`. The bound is the lowest such upper end since the last jump, widened for drift.
 */
class OffsetBound {
  #maxMs = Number.POSITIVE_INFINITY;
  #atMs = 0;

  constructor(private readonly drift: number) {}

  /** Returns the bound at a local time. Clock drift widens it as the last observation ages. */
  maxMs(nowMs: number): number {
    return this.#maxMs + Math.max(0, nowMs - this.#atMs) * this.drift;
  }

  /**
   * Records a reading that the database took between the local times `sentMs` and `receivedMs`. If even the smallest
   * offset that fits the reading is well above the bound, returns the excess, and the bound starts afresh.
   */
  observe(sentMs: number, receivedMs: number, databaseMs: number): number | undefined {
    const excessMs = databaseMs - receivedMs - this.maxMs(receivedMs);
    const ahead = excessMs > STEP_MS;
    this.#maxMs = ahead ? databaseMs - sentMs : Math.min(this.maxMs(receivedMs), databaseMs - sentMs);
    this.#atMs = receivedMs;
    return ahead ? excessMs : undefined;
  }
}

/**
 * Estimates the database's clock from local time and detects forward jumps. Leases expire by that clock, so a jump
 * would end them while their holders still rely on them.
 */
export class DatabaseClock {
  /** Distinguishes a database clock jump from a suspension of this machine. */
  readonly #sinceBoot: OffsetBound;
  /** Used for grants, because this clock is cheaper to read. */
  readonly #awake: OffsetBound;

  constructor(clockRateDrift: number) {
    this.#sinceBoot = new OffsetBound(clockRateDrift);
    this.#awake = new OffsetBound(clockRateDrift);
  }

  /** Records a reading of the database's clock. If it has jumped ahead since the last one, returns how far at least. */
  observe(sent: LocalTime, received: LocalTime, databaseMs: number): number | undefined {
    this.#awake.observe(sent.awakeMs, received.awakeMs, databaseMs);
    return this.#sinceBoot.observe(sent.sinceBootMs, received.sinceBootMs, databaseMs);
  }

  /**
   * Returns the latest database time at which a call sent at `awakeMs` is expected to start. The database grants
   * nothing in a call that starts later, because its clock may have jumped since the last reading.
   */
  latestMs(awakeMs: number): number {
    return awakeMs + this.#awake.maxMs(awakeMs) + STEP_MS;
  }

  /** Like `latestMs`, but also an upper bound just after this machine was suspended. */
  upperBoundMs(sinceBootMs: number): number {
    return sinceBootMs + this.#sinceBoot.maxMs(sinceBootMs) + STEP_MS;
  }
}
