import { checkOptions, type OptionKeys } from '../arguments/option-keys.js';
import { checkInteger, checkName, checkTtl, invalid, MAX_NAME_BYTES, MAX_WAIT_MS } from '../arguments/validation.js';
import { checkCron } from './ambiguous-cron.js';
import { LAST_TICK_MS, tickKey } from './tick-key.js';

/** @internal */
export const DEFAULT_TOLERANCE_MS = 20_000;
/** The longest interval, and the longest window for catching up. @internal */
export const MAX_PERIOD_MS = 366 * MAX_WAIT_MS;
const MIN_TOLERANCE_MS = 500;
/** A tick that fails at once is followed by the next, so this also bounds the rate of errors. */
const MIN_INTERVAL_MS = 100;
const LONG_INTERVAL_MS = 3_600_000;
const CATCH_UP_CHOICE =
  'given with cron, or an everyMs of an hour or more: { withinMs, since } runs a tick that a restart or an outage ' +
  'has delayed, and false skips it';

type Bounds = Readonly<Record<'minTtlMs' | 'maxTtlMs', number>>;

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

/** Makes a job record its ticks at the server, and run a tick that an outage or a deploy has delayed. */
export interface CatchUp {
  /** How long after its time a tick may still start, in milliseconds. At least `toleranceMs`. */
  readonly withinMs: number;
  /** Only later ticks are caught up. A fixed date, equal on all replicas, by which all of them have this option. */
  readonly since: Date;
  /** What to do if a run crashed or lost its lease: `fail` with `OutcomeUnknownError`, or `retry`. Default: `fail`. */
  readonly ifUnknown?: 'fail' | 'retry' | undefined;
}

/** The options of a job whose function Holdfast calls itself. */
export interface JobOptions extends ScheduleOptions {
  /**
   * With `false`, a tick is lost unless it starts within `toleranceMs`. Required with `cron`, and with an `everyMs` of
   * an hour or more. Otherwise the default is `false`.
   */
  readonly catchUp?: CatchUp | false | undefined;
}

/** Options of `runScheduled`. Exactly one of `at` and `everyMs` is required. */
export interface TickOptions extends JobOptions {
  /** The time for which the tick was scheduled, equal on all replicas. Not the time at which a timer fired. */
  readonly at?: Date | undefined;
  /** Selects the next tick whose time since 1970 is a multiple of this many milliseconds. */
  readonly everyMs?: number | undefined;
  /**
   * Cancels the call until the run starts. The call then rejects with the signal's reason. Once the tick is due, that
   * can cost the tick on all replicas; `close` with a grace period does not.
   */
  readonly signal?: AbortSignal | undefined;
}

/** Options of `schedule`. Either `cron`, `timeZone` and `catchUp` are required, or `everyMs`. */
export interface RecurringOptions extends JobOptions {
  /** A cron expression of five fields, or of six with the seconds first, or a name such as `@daily`. */
  readonly cron?: string | undefined;
  /** The IANA name of the zone whose clocks `cron` follows, such as `Europe/Berlin` or `UTC`. */
  readonly timeZone?: string | undefined;
  /** The ticks are the times since 1970 that are multiples of this many milliseconds. At least 100. */
  readonly everyMs?: number | undefined;
  /** Receives each error, also one that fails the call, with its tick if it belongs to one. Default: a process warning. */
  readonly onError?: ((error: unknown, at: Date | undefined) => void) | undefined;
  /** Ends the schedule. A run that has begun goes on, and the call resolves after it. */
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
/** @internal */
export const JOB_OPTIONS: OptionKeys<JobOptions> = { ...SCHEDULE_OPTIONS, catchUp: true };
/** @internal */
export const TICK_OPTIONS: OptionKeys<TickOptions> = { ...JOB_OPTIONS, at: true, everyMs: true, signal: true };
/** @internal */
export const RECURRING_OPTIONS: OptionKeys<RecurringOptions> = {
  ...JOB_OPTIONS,
  cron: true,
  timeZone: true,
  everyMs: true,
  onError: true,
  signal: true,
};
const CATCH_UP_OPTIONS: OptionKeys<CatchUp> = { withinMs: true, since: true, ifUnknown: true };

/** Validates the options that all ticks of a job share, also against a server's limits if they are known. @internal */
export function checkSchedule({ maxHoldMs, toleranceMs, ttlMs }: ScheduleOptions, limits?: Bounds): void {
  if (toleranceMs !== undefined) checkInteger('toleranceMs', toleranceMs, MIN_TOLERANCE_MS, MAX_WAIT_MS / 3);
  if (ttlMs !== undefined) checkTtl(ttlMs, limits);
  if (maxHoldMs !== undefined) checkInteger('maxHoldMs', maxHoldMs, limits?.minTtlMs ?? 1, Number.MAX_SAFE_INTEGER);
}

/** Validates a recurring job, as far as that needs no server. @internal */
export function checkRecurring(name: string, options: RecurringOptions): void {
  const { cron, everyMs, onError, timeZone } = options;
  checkName('name', name, Number.POSITIVE_INFINITY);
  if (cron === undefined) {
    if (everyMs === undefined) throw invalid('cron', cron, 'a cron expression, unless everyMs is given');
    if (timeZone !== undefined) throw invalid('timeZone', timeZone, 'left out when everyMs is given');
    checkInteger('everyMs', everyMs, MIN_INTERVAL_MS, MAX_PERIOD_MS);
  } else {
    checkName('cron', typeof cron === 'string' ? cron.replaceAll('\t', ' ') : cron);
    if (everyMs !== undefined) throw invalid('everyMs', everyMs, 'left out when cron is given');
    if (!timeZone) throw invalid('timeZone', timeZone, "the zone of cron, such as 'Europe/Berlin' or 'UTC'");
    checkName('timeZone', timeZone);
    checkCron(cron);
  }
  checkSchedule(options);
  checkCatchUp(name, options);
  if (onError !== undefined && typeof onError !== 'function') throw invalid('onError', onError, 'a function');
}

/**
 * Validates `catchUp`, and that the job's name leaves room for the keys of its records. A job whose next tick may be
 * far away must say whether it catches up.
 *
 * @internal
 */
export function checkCatchUp(name: string, options: JobOptions & Pick<RecurringOptions, 'cron' | 'everyMs'>): void {
  const { catchUp, cron, everyMs = 0, toleranceMs = DEFAULT_TOLERANCE_MS } = options;
  if (catchUp === undefined && (cron !== undefined || everyMs >= LONG_INTERVAL_MS))
    throw invalid('catchUp', undefined, CATCH_UP_CHOICE);
  if (catchUp === undefined || catchUp === false) return;
  if (typeof catchUp !== 'object' || catchUp === null)
    throw invalid('catchUp', catchUp, '{ withinMs, since } or false');
  const { ifUnknown = 'fail', since, withinMs } = checkOptions('catchUp', catchUp, CATCH_UP_OPTIONS);
  if (withinMs < toleranceMs)
    throw invalid('catchUp.withinMs', withinMs, `at least toleranceMs, which is ${toleranceMs}`);
  checkInteger('catchUp.withinMs', withinMs, toleranceMs, MAX_PERIOD_MS);
  const sinceMs = timeOf('catchUp.since', since);
  if (sinceMs < 0 || sinceMs > LAST_TICK_MS) throw invalid('catchUp.since', since, 'a date from 1970 to 2286');
  if (ifUnknown !== 'fail' && ifUnknown !== 'retry') throw invalid('catchUp.ifUnknown', ifUnknown, "'fail' or 'retry'");
  checkName('name', `intent:${tickKey(name, 0)}`, MAX_NAME_BYTES, "the lock name of a tick's record");
}

/** Whether `catchUp` applies to a tick. @internal */
export function isRecorded<Options extends JobOptions>(
  options: Options,
  atMs: number,
): options is Options & { readonly catchUp: CatchUp } {
  return typeof options.catchUp === 'object' && atMs > options.catchUp.since.getTime();
}

/** Validates a date by shape, because test runners have their own `Date` class. @internal */
export function timeOf(field: string, date: Date): number {
  const ms = typeof date?.getTime === 'function' ? date.getTime() : Number.NaN;
  if (Number.isNaN(ms)) throw invalid(field, date, 'a valid Date');
  return ms;
}
