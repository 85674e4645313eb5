import type { ModuleRef } from '@nestjs/core';
import type * as Schedule from '@nestjs/schedule';
import { InvalidArgumentError } from '../errors.js';
import { type CronJob, latestTime, untimedTime } from './cron-times.js';

const FIRST_RANGE_MS = 60_000;

type CronOptions = Schedule.CronOptions & { readonly cronTime: string | { valueOf(): number } };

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
  // Only a job with a name can be looked up and started later.
  if (cron === undefined || (cron.disabled && !cron.name)) return false;
  // The lookup throws unless the application imports `ScheduleModule`.
  return (await findJob(modules, cron).catch(() => undefined))?.isActive === true;
}

/** Returns a coming tick of a `@Cron` method for which Nest's timer will not fire. @internal */
export async function tickLostByTimer(method: object, modules: ModuleRef, nowMs: number): Promise<number | undefined> {
  const cron = cronOf(method);
  const job = typeof cron?.cronTime === 'string' ? await findJob(modules, cron) : undefined;
  return job && untimedTime(job, nowMs);
}

/** Returns the options of a method's `@Cron`. @internal */
export function cronOf(method: object): CronOptions | undefined {
  return Reflect.getMetadata('SCHEDULE_CRON_OPTIONS', method);
}

/** Nest gives an unnamed job a random name, so any job with its schedule stands in for it, preferably a running one. */
async function findJob(
  modules: ModuleRef,
  { cronTime, name, timeZone, utcOffset }: CronOptions,
): Promise<CronJob | undefined> {
  // Loaded late, because applications that use only `@Locked` need not install it.
  const { SchedulerRegistry } = await import('@nestjs/schedule');
  const jobs = modules.get(SchedulerRegistry, { strict: false }).getCronJobs();
  if (name) return jobs.get(name);
  const zone = utcOffset ?? timeZone ?? Intl.DateTimeFormat().resolvedOptions().timeZone;
  const equal = [...jobs.values()].filter(({ cronTime: time }) => {
    return time.source === cronTime && (time.utcOffset ?? time.timeZone) === zone;
  });
  return equal.find(({ isActive }) => isActive) ?? equal[0];
}
