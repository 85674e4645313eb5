import type { ModuleRef } from '@nestjs/core';
import type * as Schedule from '@nestjs/schedule';
import { InvalidArgumentError } from '../errors.js';

/** How early a timer may fire. */
const EARLY_MS = 100;
const FIRST_RANGE_MS = 60_000;
/** No change to or from daylight saving time moves a call further than this. */
const MAX_SHIFT_MS = 3 * 3_600_000;

type CronOptions = Schedule.CronOptions & { readonly cronTime: string | { valueOf(): number } };
type CronJob = ReturnType<Schedule.SchedulerRegistry['getCronJob']>;

/**
 * Returns the tick, or scheduled time, for which a `@Cron` method is being called. Replicas need it to agree on which
 * run they compete for, and `@nestjs/schedule` does not pass it on. It is the schedule's latest time, or `undefined` if
 * that is more than `withinMs` ago.
 *
 * @internal
 */
export async function dueTick(
  method: object,
  modules: ModuleRef,
  nowMs: number,
  withinMs: number,
): Promise<number | undefined> {
  const cron = cronOf(method);
  if (cron === undefined) {
    throw new InvalidArgumentError('schedule missing: @Scheduled needs @Cron or @Interval; otherwise use @Locked');
  }
  // A date instead of a cron expression schedules a single run.
  if (typeof cron.cronTime !== 'string') return cron.cronTime.valueOf();
  const job = await findJob(modules, cron);
  if (job === undefined) return undefined;
  // The search visits every time in its range, so a long range is tried only if a short one has none.
  for (let rangeMs = FIRST_RANGE_MS; ; rangeMs *= 4) {
    const atMs = latestTime(job, nowMs, Math.min(rangeMs, withinMs));
    if (atMs !== undefined || rangeMs >= withinMs) return atMs;
  }
}

/** Whether Nest has a running timer for a `@Cron` method. @internal */
export async function isCronActive(method: object, modules: ModuleRef): Promise<boolean> {
  const cron = cronOf(method);
  // The lookup throws unless the application imports `ScheduleModule`.
  return cron !== undefined && (await findJob(modules, cron).catch(() => undefined))?.isActive === true;
}

function cronOf(method: object): CronOptions | undefined {
  return Reflect.getMetadata('SCHEDULE_CRON_OPTIONS', method);
}

/** Returns the last time within the tolerance at which a job's timer was due. @internal */
export function latestTime(
  job: Pick<CronJob, 'cronTime' | 'nextDate'>,
  nowMs: number,
  toleranceMs: number,
): number | undefined {
  // The job's next date has the job's time zone, and so have dates derived from it.
  const next = job.nextDate();
  const dateOf = (ms: number): typeof next => next.minus(next.toMillis() - ms);
  const sinceMs = nowMs - toleranceMs;
  const latestFrom = (startMs: number): number | undefined => {
    let latestMs: number | undefined;
    for (let fromMs = startMs; fromMs <= nowMs + EARLY_MS; ) {
      const dueMs = job.cronTime.getNextDateFrom(dateOf(fromMs)).toMillis();
      if (dueMs > sinceMs && dueMs <= nowMs + EARLY_MS) latestMs = dueMs;
      // In an hour that daylight saving repeats, `dueMs` can be before `fromMs`, so always advance by a second.
      fromMs = Math.max(dueMs, fromMs + 1_000);
    }
    return latestMs;
  };
  // A job whose time daylight saving skips or repeats runs at a substitute time. `getNextDateFrom` finds that time only
  // if the search starts before the clock change.
  const hasShifted = dateOf(sinceMs - MAX_SHIFT_MS).offset !== dateOf(nowMs + EARLY_MS).offset;
  return latestFrom(sinceMs) ?? (hasShifted ? latestFrom(sinceMs - MAX_SHIFT_MS) : undefined);
}

async function findJob(
  modules: ModuleRef,
  { cronTime, name, timeZone, utcOffset }: CronOptions,
): Promise<CronJob | undefined> {
  // Loaded late, because applications that use only `@Locked` need not install it.
  const { SchedulerRegistry } = await import('@nestjs/schedule');
  const jobs = modules.get(SchedulerRegistry, { strict: false }).getCronJobs();
  if (name) return jobs.get(name);
  const zone = utcOffset ?? timeZone ?? Intl.DateTimeFormat().resolvedOptions().timeZone;
  return [...jobs.values()].find(({ cronTime: time }) => {
    return time.source === cronTime && (time.utcOffset ?? time.timeZone) === zone;
  });
}
