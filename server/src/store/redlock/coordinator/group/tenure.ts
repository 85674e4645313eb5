import type { Confirmation, WatchTiming } from './primary-watch.js';

/**
 * An unbroken series of confirmations of one primary: each names it since before the previous one ended.
 *
 * A Sentinel may forget a failover and name an old primary again, so an unchanged term does not show that no other
 * primary was in use. A tenure does, because it cannot span a period longer than T in which a majority named another
 * primary. A tenure is *established* once it includes such a period for its own primary.
 */
export class Tenure {
  /** The start and the end of the series, on this server's monotonic clock. */
  sinceMs: number;
  untilMs: number;
  /** The start of the period that established the tenure, or that is going to. */
  #periodSinceMs: number;
  #isEstablished = false;
  /** T, on the slowest clock. */
  readonly #periodMs: number;

  constructor(
    { sinceMs, untilMs }: Confirmation,
    private readonly timing: WatchTiming,
  ) {
    [this.sinceMs, this.untilMs, this.#periodSinceMs] = [sinceMs, untilMs, sinceMs];
    this.#periodMs = timing.confirmedMs * (1 + 2 * timing.clockRateDrift);
  }

  /** Continues with the primary's current confirmations. Returns false if none of them follows without a break. */
  renew(confirmations: readonly Confirmation[]): boolean {
    const following = confirmations.filter(({ sinceMs }) => sinceMs <= this.untilMs);
    if (following.length === 0) return false;
    const earliestMs = Math.min(...following.map(({ sinceMs }) => sinceMs));
    this.sinceMs = Math.min(this.sinceMs, earliestMs);
    this.untilMs = Math.max(...following.map(({ untilMs }) => untilMs));
    if (this.#isEstablished) return true;
    const long = following.find(({ sinceMs, untilMs }) => untilMs - this.timing.confirmedMs > sinceMs + this.#periodMs);
    this.#isEstablished = long !== undefined;
    this.#periodSinceMs = long?.sinceMs ?? earliestMs;
    return true;
  }

  /**
   * Returns the time from which waits for other primaries count: those are out of use T later. Until the tenure is
   * established, that time advances, so that no wait longer than T can end.
   */
  waitsFromMs(): number {
    if (this.#isEstablished) return this.#periodSinceMs;
    return Math.max(this.#periodSinceMs, this.timing.clock.nowMs() - this.#periodMs);
  }
}
