import { UnavailableError } from '../errors.js';

/** How long a list of ticks is used, so that new zone data at the servers reaches every client. */
const REFRESH_MS = 3_600_000;

/** A server's list of consecutive ticks, and its warning if other schedulers read the schedule differently. @internal */
export interface TickList {
  readonly ticksMs: readonly number[];
  readonly warning?: string | undefined;
}

/** A tick, and the time at which the next one is due. @internal */
export type TickSpan = readonly [atMs: number, nextMs: number];

/** The times of a schedule's ticks. @internal */
export interface TickTimes {
  /** The server's warning of an ambiguous schedule. */
  readonly warning?: string | undefined;
  /** Returns the latest tick up to a time, if it is known. */
  around(ms: number): TickSpan | undefined;
  /** Whether `fetch` would ask a server. */
  isStale(ms: number): boolean;
  /** Like `around`, but first replaces a stale list. A failure leaves the old list in use. */
  fetch(ms: number): Promise<TickSpan>;
  /** Returns a copy that can look at the past without replacing this list. */
  copy(): TickTimes;
}

/** Returns the multiples of an interval since 1970. @internal */
export function intervalTimes(everyMs: number): TickTimes {
  const around = (ms: number): TickSpan => [ms - (ms % everyMs), ms - (ms % everyMs) + everyMs];
  return { around, isStale: () => false, fetch: async (ms) => around(ms), copy: () => intervalTimes(everyMs) };
}

/** The ticks of one cron expression in one zone. A client's equal schedules share the list and its requests. @internal */
export class CronTimes implements TickTimes {
  #asking: Promise<void> | undefined;

  constructor(
    private readonly ask: (atMs: number) => Promise<TickList>,
    private list: TickList = { ticksMs: [] },
    private refreshAtMs = -Infinity,
  ) {}

  /** See {@link TickTimes.warning}. */
  get warning(): string | undefined {
    return this.list.warning;
  }

  /** See {@link TickTimes.around}. */
  around(ms: number): TickSpan | undefined {
    const { ticksMs } = this.list;
    const next = ticksMs.findIndex((each) => each > ms);
    return next > 0 ? [ticksMs[next - 1] as number, ticksMs[next] as number] : undefined;
  }

  /** See {@link TickTimes.isStale}. */
  isStale(ms: number): boolean {
    return ms >= this.refreshAtMs || this.around(ms) === undefined;
  }

  /** See {@link TickTimes.fetch}. */
  async fetch(ms: number): Promise<TickSpan> {
    if (this.isStale(ms)) {
      this.#asking ??= this.#refresh(ms).finally(() => {
        this.#asking = undefined;
      });
      await this.#asking;
    }
    const span = this.around(ms);
    if (span === undefined) throw new UnavailableError('the server listed no ticks around the present');
    return span;
  }

  /** See {@link TickTimes.copy}. */
  copy(): TickTimes {
    return new CronTimes(this.ask, this.list, this.refreshAtMs);
  }

  async #refresh(ms: number): Promise<void> {
    this.list = await this.ask(ms);
    const { ticksMs } = this.list;
    // Half the list is left as a reserve for a time in which no server can answer.
    this.refreshAtMs = Math.min(ms + REFRESH_MS, ticksMs[ticksMs.length >> 1] ?? ms);
  }
}
