import { checkOptions } from '../arguments/option-keys.js';
import { checkInteger, checkName, checkSignal, checkWork, invalid } from '../arguments/validation.js';
import type { Lease } from '../locks/lease.js';
import { unlessLostAtRelease } from '../locks/under-lease.js';
import type { JobHost } from './host.js';
import { OwedTick, type RunTickOptions } from './owed-tick.js';
import { withPermissionLine } from './permission-lines.js';
import {
  checkCatchUp,
  checkSchedule,
  isRecorded,
  MAX_PERIOD_MS,
  TICK_OPTIONS,
  type TickOptions,
  type TickOutcome,
  timeOf,
} from './schedule-options.js';
import { checkSetup } from './setup-check.js';
import { Tick } from './tick.js';

/**
 * Implements `client.runScheduled` for one tick, which is one scheduled time of a job. Every replica of the application
 * makes this call. The run lock, `<name>`, keeps runs from overlapping. The tick lock, `<name>/tick/<time>`, picks the
 * one replica that may run this tick, or with `catchUp` the tick's record does. client/src/jobs/README.md has the rules
 * for all SDKs.
 *
 * @internal
 */
export async function runScheduled<T>(
  host: JobHost,
  name: string,
  options: TickOptions,
  fn: (lease: Lease, at: Date) => T | PromiseLike<T>,
): Promise<TickOutcome<T>> {
  const given = checkOptions('runScheduled', options, TICK_OPTIONS);
  // The call ends with the client anyway. As a signal, that would also abandon a tick that may already be claimed.
  const settings = given.signal === host.closing ? { ...given, signal: undefined } : given;
  checkName('name', name, Number.POSITIVE_INFINITY);
  // The other options are refused only when the tick is due. Otherwise a loop that catches errors would spin.
  checkSchedule({ toleranceMs: settings.toleranceMs });
  checkCatchUp(name, settings);
  checkSignal(settings.signal);
  checkWork('fn', fn, 'a function to run for the tick');
  const { everyMs } = settings;
  let atMs = timeOfTick(settings, host.clock.wallMs());
  checkSetup(host, name, settings, atMs);

  if (everyMs !== undefined && isRecorded(settings, atMs - everyMs) && host.jobs.of(name).reportedMs < atMs - everyMs) {
    const latest = await new OwedTick(host, name, atMs - everyMs, settings, fn).run();
    if (latest.ran || latest.reason === 'overlap') return latest;
    // That wait may have lasted beyond the next tick, which is then the latest.
    atMs = Math.max(atMs, timeOfTick(settings, host.clock.wallMs()) - everyMs);
  }
  if (isRecorded(settings, atMs)) return await new OwedTick(host, name, atMs, settings, fn).run();
  return await runUnrecorded(host, new Tick(host, name, atMs, settings), new Date(atMs), fn);
}

/** Runs a tick of a schedule, with options that are valid. The tick stops being owed at `nextMs`. @internal */
export async function runTick<T>(
  host: JobHost,
  name: string,
  atMs: number,
  nextMs: number,
  options: RunTickOptions,
  fn: (lease: Lease, at: Date) => T | PromiseLike<T>,
): Promise<TickOutcome<T>> {
  let hasRun = false;
  const run: typeof fn = (lease, at) => {
    hasRun = true;
    return fn(lease, at);
  };
  try {
    return isRecorded(options, atMs)
      ? await new OwedTick(host, name, atMs, { ...options, everyMs: nextMs - atMs }, run).run()
      : await runUnrecorded(host, new Tick(host, name, atMs, options, nextMs), new Date(atMs), run);
  } catch (error) {
    throw hasRun ? error : withPermissionLine(error, host.namespace, name);
  }
}

async function runUnrecorded<T>(
  host: JobHost,
  tick: Tick,
  at: Date,
  fn: (lease: Lease, at: Date) => T | PromiseLike<T>,
): Promise<TickOutcome<T>> {
  const lease = await tick.take();
  if (typeof lease === 'string') return { ran: false, at, reason: lease };
  const run = host.runUnder(lease, (held) => fn(held, at));
  return { ran: true, at, result: await unlessLostAtRelease(lease, run) };
}

function timeOfTick({ at, everyMs }: TickOptions, nowMs: number): number {
  if (at === undefined) {
    if (everyMs === undefined) throw invalid('at', at, "the tick's scheduled time, unless everyMs is given");
    checkInteger('everyMs', everyMs, 1, MAX_PERIOD_MS);
    return (Math.floor(nowMs / everyMs) + 1) * everyMs;
  }
  if (everyMs !== undefined) throw invalid('everyMs', everyMs, 'left out when at is given');
  return timeOf('at', at);
}
