import { CronTimes, type TickList } from './tick-times.js';

const MAX_JOBS = 10_000;

/** What a client remembers of one scheduled job between calls. @internal */
export interface JobState {
  /** Whether the job's options have been compared with a server's limits, or are about to be. */
  isChecked: boolean;
  /** The newest tick with `catchUp` that has become due. */
  dueMs: number;
  /** Ends the wait of the call for that tick; `undefined` once that call has ended. */
  waiter: AbortController | undefined;
  /** The newest tick whose outcome a call has returned or thrown. */
  reportedMs: number;
  /** The latest tick whose run reached its maximum hold. This client does not retry it. */
  overrunMs?: number;
}

/** Forgets the oldest job beyond a limit. That can repeat a warning, an error or a retry. @internal */
export class JobStates {
  /** The jobs whose function is running with `catchUp`, perhaps without a lease. A signal aborts when it ends. */
  readonly running = new Map<string, AbortSignal>();
  readonly #byName = new Map<string, JobState>();
  readonly #cronTimes = new Map<string, CronTimes>();

  /** Returns the list of ticks that the client's schedules with this expression and zone share. */
  timesOf(cron: string, timeZone: string, ask: (atMs: number) => Promise<TickList>): CronTimes {
    const key = `${timeZone}\n${cron}`;
    const times = this.#cronTimes.get(key) ?? new CronTimes(ask);
    if (this.#cronTimes.size === MAX_JOBS) this.#cronTimes.clear();
    this.#cronTimes.set(key, times);
    return times;
  }

  of(name: string): JobState {
    let state = this.#byName.get(name);
    if (state === undefined) {
      if (this.#byName.size === MAX_JOBS) this.#byName.delete(this.#byName.keys().next().value as string);
      state = { isChecked: false, dueMs: -Infinity, waiter: undefined, reportedMs: -Infinity };
      this.#byName.set(name, state);
    }
    return state;
  }
}
