import type { JobHost } from './host.js';
import { DEFAULT_TOLERANCE_MS, isRecorded, type JobOptions } from './schedule-options.js';
import { tickKey } from './tick-key.js';
import type { TickTimes } from './tick-times.js';

/** How many ticks one review looks up at the server. It passes over the rest of a longer series. */
const MAX_LOOKUPS = 100;
const WARN_EVERY_MS = 60_000;

/**
 * Follows the loop of a schedule, and warns of each tick that the loop has not handled and that can no longer start.
 * The loop cannot do so itself, because a run that hangs stops it.
 *
 * @internal
 */
export class SkippedTicks {
  /** The oldest tick that has not been reviewed. A tick from before the start is never reviewed. */
  #cursorMs: number | undefined;
  /** The tick for which the loop is requesting locks. */
  #decidingMs: number | undefined;
  /** The successor of each tick that the loop has handled since the last review. */
  readonly #handled = new Map<number, number>();
  /** The skipped ticks that no warning has named yet. */
  #series: { readonly firstMs: number; count: number; isCut: boolean } | undefined;
  #warnAtMs = -Infinity;
  #isReviewing = false;
  #hasEnded = false;

  constructor(
    private readonly host: JobHost,
    private readonly name: string,
    private readonly options: JobOptions,
    private readonly times: TickTimes,
  ) {}

  /** Notes that the loop has taken up a tick. The returned function notes whether the loop came in time for it. */
  begin(atMs: number, nextMs: number): (isHandled: boolean) => void {
    this.#cursorMs ??= nextMs;
    this.#decidingMs = atMs;
    return (isHandled) => {
      if (isHandled) this.#handled.set(atMs, nextMs);
      this.#decidingMs = undefined;
    };
  }

  /** Reviews the ticks that have passed, unless a review is under way. Never rejects. */
  async review(): Promise<void> {
    if (this.#isReviewing || this.#cursorMs === undefined) return;
    this.#isReviewing = true;
    // If no server lists the ticks, the next review continues at the cursor.
    await this.#advance(this.#cursorMs, Math.floor(this.host.clock.wallMs())).catch(() => undefined);
    for (const atMs of this.#handled.keys()) if (atMs < this.#cursorMs) this.#handled.delete(atMs);
    this.#isReviewing = false;
    if (this.#hasEnded || this.host.clock.nowMs() >= this.#warnAtMs) this.#warn();
  }

  /** Warns of the rest of a series at once. */
  end(): void {
    this.#hasEnded = true;
    this.#warn();
  }

  async #advance(fromMs: number, nowMs: number): Promise<void> {
    let past: TickTimes | undefined;
    let [lookups, canLookUp] = [0, true];
    for (let ms = fromMs; ms <= nowMs && ms !== this.#decidingMs; this.#cursorMs = ms) {
      const successorMs = this.#handled.get(ms);
      if (successorMs !== undefined) {
        ms = successorMs;
        continue;
      }
      // While a run hangs, the loop does not refresh the list.
      past ??= this.times.copy();
      const [latestMs] = this.times.around(nowMs) ?? (await this.times.fetch(nowMs));
      const [atMs, nextMs] = past.around(ms) ?? (await past.fetch(ms));
      if (this.#canStart(ms, nextMs, nowMs)) return;
      const isCut = ++lookups > MAX_LOOKUPS;
      const isTaken: boolean | undefined = canLookUp && !isCut ? await this.#lookUp(ms) : undefined;
      canLookUp = isTaken !== undefined;
      if (!canLookUp && this.host.closing.aborted) return;
      // New zone data can have moved the tick.
      if (!isTaken && atMs === ms) this.#add(ms, isCut);
      ms = isCut ? Math.max(nextMs, latestMs) : nextMs;
    }
  }

  #canStart(atMs: number, nextMs: number, nowMs: number): boolean {
    const { options } = this;
    const windowMs = isRecorded(options, atMs) ? options.catchUp.withinMs : options.toleranceMs;
    return nowMs < nextMs && nowMs <= atMs + (windowMs ?? DEFAULT_TOLERANCE_MS);
  }

  /** Resolves to whether a record or claim shows another replica, or to `undefined` if no server tells. */
  async #lookUp(atMs: number): Promise<boolean | undefined> {
    const { host, name } = this;
    try {
      return isRecorded(this.options, atMs)
        ? (await host.records().read({ namespace: host.namespace, key: tickKey(name, atMs) })).intent !== undefined
        : (await host.holders(`${name}/tick/${atMs}`)).some(({ clientName }) => clientName !== host.clientName);
    } catch {
      return undefined;
    }
  }

  #add(atMs: number, isCut: boolean): void {
    this.#series ??= { firstMs: atMs, count: 0, isCut };
    this.#series.count += 1;
    this.#series.isCut ||= isCut;
  }

  #warn(): void {
    if (this.#series === undefined) return;
    const { count, firstMs, isCut } = this.#series;
    const first = new Date(firstMs).toISOString();
    const ticks =
      count === 1 && !isCut
        ? `the tick of ${this.name} at ${first} was`
        : `${count}${isCut ? ' or more' : ''} ticks of ${this.name} since ${first} were`;
    const causes = 'a run was still going, or the process was paused or cut off';
    this.host.warn('HOLDFAST_TICK_SKIPPED', `tick skipped: ${ticks} not handled here; ${causes}`);
    this.#series = undefined;
    this.#warnAtMs = this.host.clock.nowMs() + WARN_EVERY_MS;
  }
}
