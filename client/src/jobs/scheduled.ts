import { type HoldfastError, InvalidArgumentError, UnavailableError, WaitTimeoutError } from '../errors.js';
import type { Lease } from '../lease.js';
import { checkOptions, type OptionKeys } from '../option-keys.js';
import { abortReason, checkInteger, checkName, checkSignal, invalid, MAX_WAIT_MS } from '../validation.js';
import { type JobHost, pause } from './host.js';

/** @internal */
export const DEFAULT_TOLERANCE_MS = 20_000;
const MIN_TOLERANCE_MS = 500;
/** Simultaneous requests can split a Redis quorum so that all are refused. A server repeats those that wait. */
const TICK_LOCK_WAIT_MS = 1_000;
const RETRY_MS = 250;
/** A wait for a tick reads the wall clock this often, because that clock can be set. */
const CLOCK_CHECK_MS = 1_000;

/** The options that all ticks of a scheduled job share. */
export interface ScheduleOptions {
  /**
   * How far the replicas' clocks may differ, and how late a tick may start, in milliseconds. All replicas must use the
   * same value, and 2.1 times this must be within the server's maximum TTL. Default 20,000.
   */
  readonly toleranceMs?: number | undefined;
  /** The TTL of the run's lease: how long a crashed run blocks later ticks. Default: the server's. */
  readonly ttlMs?: number | undefined;
  /** The longest that a run may hold its lease. Default: unlimited. */
  readonly maxHoldMs?: number | undefined;
}

/** Options of `runScheduled`. Exactly one of `at` and `everyMs` is required. */
export interface TickOptions extends ScheduleOptions {
  /** The time for which the tick was scheduled, equal on all replicas. Not the time at which a timer fired. */
  readonly at?: Date | undefined;
  /** Selects the next tick whose time since 1970 is a multiple of this many milliseconds. */
  readonly everyMs?: number | undefined;
  /** Cancels the call until the run starts. The call then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * What became of a tick on this replica. It is skipped if another call has `claimed` it, if it would `overlap` an
 * earlier run, or if this call is `late` by more than `toleranceMs`.
 */
export type TickOutcome<T> =
  | { readonly ran: true; readonly at: Date; readonly result: T }
  | { readonly ran: false; readonly at: Date; readonly reason: 'claimed' | 'overlap' | 'late' };

/** @internal */
export const SCHEDULE_OPTIONS: OptionKeys<ScheduleOptions> = { toleranceMs: true, ttlMs: true, maxHoldMs: true };
const TICK_OPTIONS: OptionKeys<TickOptions> = { ...SCHEDULE_OPTIONS, at: true, everyMs: true, signal: true };

/** Runs one tick of a job. docs/internals/jobs.md has the rules, which the other SDKs follow too. @internal */
export async function runScheduled<T>(
  host: JobHost,
  name: string,
  options: TickOptions,
  fn: (lease: Lease, at: Date) => T | PromiseLike<T>,
): Promise<TickOutcome<T>> {
  const settings = checkOptions('runScheduled', options, TICK_OPTIONS);
  const { maxHoldMs, signal, ttlMs, toleranceMs = DEFAULT_TOLERANCE_MS } = settings;
  checkName('name', name, Number.POSITIVE_INFINITY);
  checkInteger('toleranceMs', toleranceMs, MIN_TOLERANCE_MS, MAX_WAIT_MS / 3);
  checkSignal(signal);
  if (typeof fn !== 'function') throw invalid('fn', fn, 'a function to run for the tick');
  const atMs = timeOfTick(settings, host.clock.wallMs());
  const at = new Date(atMs);

  const reason = await claimTick(host, name, atMs, toleranceMs, signal);
  if (reason !== undefined) return { ran: false, at, reason };
  let hasStarted = false;
  try {
    const result = await host.client.using(name, { waitMs: 0, ttlMs, maxHoldMs, signal }, (lease) => {
      hasStarted = true;
      return fn(lease, at);
    });
    return { ran: true, at, result };
  } catch (error) {
    if (hasStarted || !(error instanceof WaitTimeoutError)) throw error;
    return { ran: false, at, reason: 'overlap' };
  }
}

function timeOfTick({ at, everyMs }: TickOptions, nowMs: number): number {
  if (at === undefined) {
    if (everyMs === undefined) throw invalid('at', at, "the tick's scheduled time, unless everyMs is given");
    checkInteger('everyMs', everyMs, 1, 366 * MAX_WAIT_MS);
    return (Math.floor(nowMs / everyMs) + 1) * everyMs;
  }
  if (everyMs !== undefined) throw invalid('everyMs', everyMs, 'left out when at is given');
  const atMs = typeof at?.getTime === 'function' ? at.getTime() : Number.NaN;
  if (Number.isNaN(atMs)) throw invalid('at', at, 'a valid Date');
  return atMs;
}

/** Waits for a tick and takes its tick lock. Returns why the tick must be skipped, if it must. */
async function claimTick(
  host: JobHost,
  name: string,
  atMs: number,
  toleranceMs: number,
  signal: AbortSignal | undefined,
): Promise<'claimed' | 'late' | undefined> {
  const isLate = (): boolean => host.clock.wallMs() > atMs + toleranceMs;
  let outage: HoldfastError | undefined;
  await waitUntil(host, atMs, signal);
  while (!isLate()) {
    const answer = await requestTickLock(host, `${name}/tick/${atMs}`, toleranceMs, signal);
    if (answer === 'claimed') return answer;
    // A request that was delayed may have been granted after another replica's tick lock had ended.
    if (answer === 'granted') return isLate() ? 'late' : undefined;
    outage = answer;
    await pause(host, RETRY_MS, signal, host.closing);
    await waitUntil(host, atMs, signal);
  }
  if (outage === undefined) return 'late';
  throw new UnavailableError(`tick missed: ${outage.message}`, { cause: outage, resource: name });
}

/** Resolves when the wall clock has reached `atMs`. Rejects if the signal has aborted or the client is closing. */
async function waitUntil(host: JobHost, atMs: number, signal: AbortSignal | undefined): Promise<void> {
  for (;;) {
    for (const each of [signal, host.closing]) if (each?.aborted) throw abortReason(each);
    const earlyMs = atMs - host.clock.wallMs();
    if (earlyMs <= 0) return;
    await pause(host, Math.min(earlyMs, CLOCK_CHECK_MS), signal, host.closing);
  }
}

/** Requests a tick lock, and returns the error if no server could decide. */
async function requestTickLock(
  { client }: JobHost,
  name: string,
  toleranceMs: number,
  signal: AbortSignal | undefined,
): Promise<'granted' | 'claimed' | HoldfastError> {
  // The lock outlasts the window of the slowest clock, with an allowance for drift.
  const ttlMs = 2 * toleranceMs + Math.floor(toleranceMs / 10);
  try {
    const lease = await client.acquire(name, { ttlMs, holdLeastMs: ttlMs, waitMs: TICK_LOCK_WAIT_MS, signal });
    void lease.release();
    return 'granted';
  } catch (error) {
    // A wait also times out while the store is down, but then names no holder.
    if (error instanceof WaitTimeoutError) return error.holder === undefined ? error : 'claimed';
    if (error instanceof UnavailableError) return error;
    if (!(error instanceof InvalidArgumentError && /ttl|hold_?least/i.test(error.field ?? ''))) throw error;
    throw invalid('toleranceMs', toleranceMs, `such that 2.1 times it is a valid TTL: ${error.limit}`);
  }
}
