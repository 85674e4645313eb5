import type { Limits } from '@holdfast/protocol';
import { checkName, invalid } from '../arguments/validation.js';
import { ClientClosedError, HoldfastError, UnavailableError, WaitTimeoutError } from '../errors.js';
import { leaseName } from '../once/once.js';
import type { JobHost } from './host.js';
import { checkRetention } from './owed-tick.js';
import { checkSchedule, DEFAULT_TOLERANCE_MS, isRecorded, type JobOptions } from './schedule-options.js';
import { tickLockTtlMs } from './tick.js';
import { tickKey } from './tick-key.js';

const WARNING = 'HOLDFAST_JOB_INVALID';
/** A `since` that is this recent, and younger than the process, is taken for `new Date()`. */
const START_MS = 10_000;

/**
 * Warns once of a job that will fail when its tick is due, which may be hours away. The check runs in the background,
 * as soon as the client is connected. `atMs` is the job's next tick.
 *
 * @internal
 */
export function checkSetup(host: JobHost, name: string, options: JobOptions, atMs: number): void {
  const job = host.jobs.of(name);
  if (job.isChecked) return;
  job.isChecked = true;
  warnOfMovingSince(host, name, options);
  host.whenConnected(() => {
    findProblem(host, name, options, atMs).catch((error: unknown) => {
      // After an outage, the next call checks again.
      if (error instanceof ClientClosedError || (error instanceof HoldfastError && error.retryable))
        job.isChecked = false;
      else host.warn(WARNING, `job cannot run: ${name}: ${(error as Error).message}`);
    });
  });
}

/** This is no error, because a fixed date is the present once too. @internal */
export function warnOfMovingSince(host: JobHost, name: string, options: JobOptions): void {
  const ageMs = host.clock.wallMs() - (options.catchUp ? options.catchUp.since.getTime() : -Infinity);
  if (ageMs >= 0 && ageMs <= Math.min(host.clock.nowMs(), START_MS)) {
    host.warn(WARNING, `job cannot catch up after a restart: ${name}: catchUp.since is the present; give a fixed date`);
  }
}

/** Rejects with the reason why a server would refuse the ticks of a schedule, or cannot be asked now. @internal */
export async function checkAtStart(host: JobHost, name: string, options: JobOptions, atMs: number): Promise<void> {
  if (host.limits() === undefined) throw new UnavailableError('not connected to a server');
  await findProblem(host, name, options, atMs);
  await touch(host, `${name}/tick/0`);
}

async function findProblem(host: JobHost, name: string, options: JobOptions, atMs: number): Promise<void> {
  const limits = host.limits();
  checkSchedule(options, limits);
  if (limits !== undefined && !isRecorded(options, atMs)) checkTickLock(`${name}/tick/${atMs}`, options, limits);
  if (!options.catchUp) return;
  const key = tickKey(name, 0);
  checkRetention(options, (await host.records().read({ namespace: host.namespace, key })).keepMs);
  // Only a request shows a missing permission. A tick without a record would be skipped while the run lock is taken.
  await touch(host, leaseName(key));
  if (isRecorded(options, atMs)) await touch(host, name);
}

function checkTickLock(name: string, { toleranceMs = DEFAULT_TOLERANCE_MS }: JobOptions, limits: Limits): void {
  checkName('name', name, limits.maxNameBytes, "the name of a tick's lock");
  const { maxTtlMs, minTtlMs } = limits;
  const ttlMs = tickLockTtlMs(toleranceMs);
  if (ttlMs >= minTtlMs && ttlMs <= maxTtlMs) return;
  const bounds = `from ${minTtlMs} to ${maxTtlMs}, the server's --min-ttl and --max-ttl`;
  throw invalid('toleranceMs', toleranceMs, `such that 2.1 times it is ${bounds}`);
}

async function touch(host: JobHost, name: string): Promise<void> {
  try {
    const lease = await host.acquire(name, { waitMs: 0 }, { continuesWork: false });
    lease.ignoreLoss();
    await lease.release();
  } catch (error) {
    if (!(error instanceof WaitTimeoutError)) throw error;
  }
}
