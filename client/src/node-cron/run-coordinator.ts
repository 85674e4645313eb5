import type { Client } from '../client.js';
import { SCHEDULE_OPTIONS, type ScheduleOptions } from '../jobs/scheduled.js';
import type { Lease } from '../lease.js';
import { checkOptions } from '../option-keys.js';
import { invalid } from '../validation.js';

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

/** Returns a coordinator that passes each tick to `client.runScheduled`, with the task's name as the job's name. */
export function runCoordinator(client: Client, options?: ScheduleOptions): HoldfastRunCoordinator {
  if (typeof client?.runScheduled !== 'function') throw invalid('client', client, 'the result of `await connect(…)`');
  const settings = checkOptions('runCoordinator', options, SCHEDULE_OPTIONS);
  const runs = new Map<string, Run>();
  return {
    shouldRun: (key) =>
      new Promise((resolve, reject) => {
        const [, name, time = ''] = KEY.exec(key) ?? [];
        if (name === undefined) throw invalid('key', key, "a task's name, a colon and a time, as node-cron 4 makes it");
        const outcome: Promise<unknown> = client.runScheduled(name, { ...settings, at: new Date(time) }, (lease) => {
          resolve(true);
          return new Promise<void>((end) => {
            const complete = (): Promise<unknown> => {
              end();
              return outcome;
            };
            runs.set(key, { lease, complete });
          });
        });
        outcome.then(() => resolve(false), reject);
      }),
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
}
