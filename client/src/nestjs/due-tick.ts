import type { ModuleRef } from '@nestjs/core';
import type * as Schedule from '@nestjs/schedule';
import { InvalidArgumentError } from '../errors.js';

/** How early a timer may fire. */
const EARLY_MS = 100;

type CronOptions = Schedule.CronOptions & { readonly cronTime: string | { valueOf(): number } };

/**
 * Returns the tick that a call of a `@Cron` or `@Interval` method stands for, which `@nestjs/schedule` does not pass
 * on. For `@Cron` that is the schedule's latest time, or `undefined` if it is more than `toleranceMs` ago.
 *
 * @internal
 */
export async function dueTick(
  method: object,
  modules: ModuleRef,
  nowMs: number,
  toleranceMs: number,
): Promise<{ readonly at: Date } | { readonly everyMs: number } | undefined> {
  const interval: { readonly timeout: number } | undefined = Reflect.getMetadata('SCHEDULE_INTERVAL_OPTIONS', method);
  if (interval !== undefined) return { everyMs: interval.timeout };
  const cron: CronOptions | undefined = Reflect.getMetadata('SCHEDULE_CRON_OPTIONS', method);
  if (cron === undefined) {
    throw new InvalidArgumentError('schedule missing: @Scheduled needs @Cron or @Interval; otherwise use @Locked');
  }
  if (typeof cron.cronTime !== 'string') return { at: new Date(cron.cronTime.valueOf()) };

  const job = await findJob(modules, cron);
  if (job === undefined) return undefined;
  // The job's next date has the job's time zone, and so have dates derived from it.
  const next = job.nextDate();
  let date = next.minus(next.toMillis() - (nowMs - toleranceMs));
  let at: Date | undefined;
  for (;;) {
    date = job.cronTime.getNextDateFrom(date);
    if (date.toMillis() > nowMs + EARLY_MS) return at && { at };
    at = date.toJSDate();
  }
}

async function findJob(
  modules: ModuleRef,
  { cronTime, name, timeZone, utcOffset }: CronOptions,
): Promise<ReturnType<Schedule.SchedulerRegistry['getCronJob']> | undefined> {
  // Loaded late, because applications that use only `@Locked` need not install it.
  const { SchedulerRegistry } = await import('@nestjs/schedule');
  const jobs = modules.get(SchedulerRegistry, { strict: false }).getCronJobs();
  if (name) return jobs.get(name);
  const zone = utcOffset ?? timeZone ?? Intl.DateTimeFormat().resolvedOptions().timeZone;
  return [...jobs.values()].find(({ cronTime: time }) => {
    return time.source === cronTime && (time.utcOffset ?? time.timeZone) === zone;
  });
}
