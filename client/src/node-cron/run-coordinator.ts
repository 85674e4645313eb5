import { checkOptions } from '../arguments/option-keys.js';
import { invalid } from '../arguments/validation.js';
import type { Client } from '../client.js';
import { checkSchedule, SCHEDULE_OPTIONS, type ScheduleOptions, type TickOutcome } from '../jobs/schedule-options.js';
import type { Lease } from '../locks/lease.js';
import { AbandonedRuns } from './abandoned-runs.js';

/** node-cron names a tick by its task's name and its scheduled time. */
const KEY = /^(.+):(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z)$/;

/** The parts of node-cron's `TaskContext` that identify a run. */
export interface CronTaskContext {
  readonly date: Date;
  readonly task?: { readonly name?: string | undefined } | undefined;
}

/** A `RunCoordinator` of node-cron. */
export interface HoldfastRunCoordinator {
  /** Claims a tick. node-cron's `distributedLease` is not used, because the lease is renewed until `onComplete`. */
  shouldRun(key: string): Promise<boolean>;
  /** Releases a run's lease. Rejects with `LeaseLostError` if it was lost. */
  onComplete(key: string): Promise<void>;
  /** Returns the lease of the run that was given this context, for its token and signal. */
  leaseOf(context: CronTaskContext): Lease;
}

interface Run {
  readonly lease: Lease;
  readonly complete: () => Promise<unknown>;
}

/**
 * Returns a node-cron coordinator that runs each tick, or scheduled time, of a `distributed` task on at most one
 * replica. It passes the tick to `client.runScheduled`, with the task's name as the job's name.
 *
 * @deprecated Use `client.schedule(name, { cron, timeZone }, fn)`, which can catch up and follows clock changes.
 */
export function runCoordinator(client: Client, options?: ScheduleOptions): HoldfastRunCoordinator {
  if (typeof client?.runScheduled !== 'function') throw invalid('client', client, 'the result of `await connect(…)`');
  const settings = checkOptions('runCoordinator', options, SCHEDULE_OPTIONS);
  checkSchedule(settings);
  client.checkJob?.('node-cron', settings);
  const runs = new Map<string, Run>();
  const abandonedRuns = new AbandonedRuns();
  const skipped = new SkippedTicks(client);

  /** Resolves when the run may start or the tick is skipped. The lease lasts until it is completed or abandoned. */
  const claim = (key: string, name: string, at: Date): Promise<boolean> =>
    new Promise((resolve, reject) => {
      // Aborts if node-cron drops the run and so will never call `onComplete`, for example when the task is stopped.
      const abandoned = new AbortController();
      const stopWatching = abandonedRuns.watch(coordinator, name, at, () => abandoned.abort());
      const outcome = client.runScheduled(name, { ...settings, at, signal: abandoned.signal }, async (lease) => {
        if (abandoned.signal.aborted) return;
        resolve(true);
        await new Promise<void>((end) => {
          abandoned.signal.addEventListener('abort', () => end());
          const complete = (): Promise<unknown> => {
            end();
            return outcome;
          };
          runs.set(key, { lease, complete });
        });
        runs.delete(key);
      });
      void outcome
        .then(
          (result) => {
            // This has no effect if the run has started, because the promise has then resolved to true.
            resolve(false);
            return skipped.record(name, result);
          },
          (error: unknown) => (abandoned.signal.aborted ? resolve(false) : reject(error)),
        )
        .finally(stopWatching);
    });

  const coordinator: HoldfastRunCoordinator = {
    async shouldRun(key) {
      const [, name, time = ''] = KEY.exec(key) ?? [];
      if (name === undefined) throw invalid('key', key, "a task's name, a colon and a time, as node-cron 4 makes it");
      // Wait only if necessary, because events that arrive together with this call would be missed.
      if (abandonedRuns.loading !== undefined) await abandonedRuns.loading;
      return await claim(key, name, new Date(time));
    },
    async onComplete(key) {
      const run = runs.get(key);
      runs.delete(key);
      await run?.complete();
    },
    leaseOf({ date, task }) {
      const key = `${task?.name}:${date.toISOString()}`;
      const run = runs.get(key);
      if (run === undefined) throw invalid('context', key, 'that of a running task with `distributed: true`');
      return run.lease;
    },
  };
  return coordinator;
}

/**
 * Warns of scheduled times (ticks) of a node-cron task that perhaps no replica ran: the call came too late, or an
 * earlier run still holds the job's lock. node-cron cannot tell these from ticks that another replica runs.
 */
class SkippedTicks {
  /** For each job, the run that last caused an overlap, and how many ticks this replica has skipped for it. */
  readonly #overlaps = new Map<string, { readonly token: bigint | undefined; readonly count: number }>();

  constructor(private readonly client: Client) {}

  async record(name: string, outcome: TickOutcome<unknown>): Promise<void> {
    if (outcome.ran) this.#overlaps.delete(name);
    else if (outcome.reason === 'late') warn(`${name} was called too late for ${outcome.at.toISOString()}`);
    else if (outcome.reason === 'overlap') await this.#recordOverlap(name);
  }

  async #recordOverlap(name: string): Promise<void> {
    // The holder's token identifies the blocking run. If it cannot be read, all overlaps count as the same run's.
    const [holder] = await this.client.holders(name).catch(() => []);
    const last = this.#overlaps.get(name);
    const count = last !== undefined && last.token === holder?.token ? last.count + 1 : 1;
    this.#overlaps.set(name, { token: holder?.token, count });
    // Warn at 2, 4, 8 and so on, so that a frequent job cannot flood the log.
    if (count === 1 || !Number.isInteger(Math.log2(count))) return;
    const where = holder?.clientName === undefined ? '' : ` at ${JSON.stringify(holder.clientName)}`;
    warn(`${name} has missed ${count} ticks, because one run${where} still holds its lock; limit runs with maxHoldMs`);
  }
}

function warn(why: string): void {
  process.emitWarning(`tick skipped: ${why}`, { code: 'HOLDFAST_TICK_SKIPPED' });
}
