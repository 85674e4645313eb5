// Judges a job by its schedule and the records of its ticks.
import type { Intent } from '../idempotency/intent.js';
import { isRetirement, type JobEntry } from '../idempotency/job-entry.js';

const OVERDUE_MS = 5 * 60_000;
const HUNG_MS = 60 * 60_000;
/** A tick that begins within this of its time is neither early nor late. */
export const ON_TIME_MS = 60_000;
const MAX_MISSED = 100;
/** The default of `--intents-keep`. Records that are older may have expired before the period was raised. */
export const DEFAULT_KEEP_MS = 7 * 86_400_000;

/** Worst first. */
export const JOB_PROBLEMS = ['hung', 'overdue', 'failed', 'early'] as const;
export type JobProblem = (typeof JOB_PROBLEMS)[number];
export type JobState = JobProblem | 'ok' | 'unwatched' | 'retired';
/** `mayHaveExpired`: a tick within the retention period, whose record a shorter, earlier period may have ended. */
export type Unrecorded = 'missed' | 'mayHaveExpired' | 'notExpected';

/** The ticks of a schedule. */
export interface Ticks {
  /** Returns the first tick after a time. */
  after(ms: number): number;
  /** Returns the last tick that is not after a time. */
  upTo(ms: number): number;
}

export interface TickRecord {
  readonly intent: Intent;
  readonly atMs: number;
}

export interface Run extends TickRecord {
  readonly isRunning: boolean;
  /** When a run that is in progress got its lease, if the store tells. */
  readonly grantedAtMs: number | undefined;
}

/** A job's entry, and the store's clock and retention period. */
export interface JobTimes {
  readonly entry: JobEntry | undefined;
  /** `undefined` without a schedule that this server can compute. */
  readonly ticks: Ticks | undefined;
  readonly nowMs: number;
  readonly keepMs: number;
}

export interface JobRuns {
  readonly newest: Run | undefined;
  /** The newest run whose tick is due, or else the newest. */
  readonly latest: Run | undefined;
  /** The run before `latest`, if that is still running. */
  readonly previous: Run | undefined;
}

export interface JobVerdict {
  readonly state: JobState;
  /** Worst first. */
  readonly problems: readonly JobProblem[];
  /** The first tick that is still expected. */
  readonly nextTickMs: number | undefined;
  /** The newest run, if it began before its time. */
  readonly early: Run | undefined;
  /** The latest run that has ended, unless it succeeded. */
  readonly failed: Run | undefined;
}

/** `ticksMs` are newest first, and complete for the ticks after `sinceMs`. `hasMore`: a limit has ended the search. */
export interface MissedTicks {
  readonly ticksMs: readonly number[];
  readonly sinceMs: number;
  readonly hasMore: boolean;
}

/** `kept` are some records of the job. The latest run's is not enough: it may be unfinished, or have been rerun. */
export function judgeJob(times: JobTimes, { latest, newest, previous }: JobRuns, kept: readonly Intent[]): JobVerdict {
  const { entry, keepMs, nowMs, ticks } = times;
  const retiredMs = entry && isRetirement(entry) ? entry.sinceMs : undefined;
  const counts = (run: Run | undefined): run is Run => run !== undefined && run.intent.begunAtMs > (retiredMs ?? -1);
  const early = counts(newest) && newest.atMs - newest.intent.begunAtMs > ON_TIME_MS ? newest : undefined;
  const isRunning = latest?.isRunning === true;
  const ended = isRunning ? previous : latest;
  // An unfinished record never expires, so an old one may have outlived the records of later runs that succeeded.
  const hasFailed = ({ atMs, intent: { begunAtMs, end } }: Run): boolean =>
    end === undefined
      ? Math.max(begunAtMs, (ticks?.after(atMs) ?? 0) - ON_TIME_MS) > nowMs - keepMs
      : end.outcome.kind === 'failed';
  const failed = counts(ended) && !ended.isRunning && hasFailed(ended) ? ended : undefined;
  const { isLate, nextTickMs } = findNextTick(times, latest, firstEnd(kept.map((intent) => ({ intent }))));
  const applies = { hung: isLate && isRunning, overdue: isLate && !isRunning, failed, early };
  const problems = JOB_PROBLEMS.filter((problem) => applies[problem]);
  const isRetired = retiredMs !== undefined && !counts(latest) && !counts(newest);
  const state = problems[0] ?? (isRetired ? 'retired' : ticks === undefined ? 'unwatched' : 'ok');
  return { state, problems, nextTickMs, early, failed };
}

/** Returns the first tick that is still expected, and whether it makes the job overdue or hung. */
function findNextTick(
  times: JobTimes,
  latest: Run | undefined,
  keptMs: number,
): { nextTickMs: number | undefined; isLate: boolean } {
  const { nowMs, ticks } = times;
  if (ticks === undefined) return { nextTickMs: undefined, isLate: false };
  const ranMs = latest !== undefined && latest.atMs <= nowMs ? latest.atMs : 0;
  if (!latest?.isRunning) {
    const nextTickMs = ticks.after(Math.max(ranMs, expectedAfter(times, keptMs)));
    return { nextTickMs, isLate: nowMs - nextTickMs >= OVERDUE_MS };
  }
  // No later tick has run while a run holds its lease, so the retention period then hides none.
  const nextTickMs = ticks.after(Math.max(ranMs, declaredAfter(times)));
  // A rerun can begin long after the next tick was due, and has blocked nothing until then.
  const blocksFromMs = Math.max(nextTickMs, latest.intent.begunAtMs, latest.grantedAtMs ?? 0);
  return { nextTickMs, isLate: nowMs - blocksFromMs >= HUNG_MS };
}

function declaredAfter({ entry }: JobTimes): number {
  return Math.max(entry?.sinceMs ?? 0, entry?.firstDeclaredAtMs ?? 0);
}

/**
 * Returns the time after which every tick should have a record. An older tick may have run, and its record expired.
 * Records expire in the order of their ends, so one that ended at `keptMs` shows that no later one has.
 */
function expectedAfter(times: JobTimes, keptMs: number): number {
  const expiredAt = (keepMs: number): number => Math.min(times.nowMs, times.nowMs - keepMs + ON_TIME_MS);
  return Math.max(declaredAfter(times), expiredAt(times.keepMs), Math.min(expiredAt(DEFAULT_KEEP_MS), keptMs));
}

function firstEnd(records: readonly Pick<TickRecord, 'intent'>[]): number {
  return Math.min(...records.map(({ intent }) => intent.end?.atMs ?? Infinity));
}

/** Returns the time up to which a tick without a record is missed. `ranMs` is the newest recorded tick that is due. */
function missedUpTo({ nowMs }: JobTimes, ranMs = 0): number {
  return Math.max(nowMs - OVERDUE_MS, ranMs);
}

/** Judges a time that has no record. `older` are the records before it. */
export function judgeUnrecorded(
  times: JobTimes,
  atMs: number,
  ranMs: number | undefined,
  older: readonly TickRecord[],
): Unrecorded {
  if (times.ticks?.upTo(atMs) !== atMs || atMs > missedUpTo(times, ranMs)) return 'notExpected';
  if (atMs > expectedAfter(times, firstEnd(older))) return 'missed';
  return atMs > expectedAfter(times, 0) ? 'mayHaveExpired' : 'notExpected';
}

/** `records` are those of the newest ticks that are due, newest first. `readToMs`: older records were not read. */
export function listMissed(times: JobTimes, records: readonly TickRecord[], readToMs = 0): MissedTicks | undefined {
  const { ticks } = times;
  if (ticks === undefined) return undefined;
  const recorded = new Set(records.map(({ atMs }) => atMs));
  const firstMs = expectedAfter(times, readToMs > 0 ? 0 : firstEnd(records));
  const ticksMs: number[] = [];
  let atMs = ticks.upTo(missedUpTo(times, records[0]?.atMs));
  for (; atMs > firstMs && atMs >= readToMs && ticksMs.length < MAX_MISSED; atMs = ticks.upTo(atMs - 1))
    if (!recorded.has(atMs)) ticksMs.push(atMs);
  return { ticksMs, sinceMs: Math.max(atMs, firstMs), hasMore: atMs > firstMs };
}

/**
 * Whether a late tick without a record would repeat the work of the run at `ranMs`, because the schedule has changed.
 * The client's declaration may not have arrived yet, so `entry` can be the old schedule or the new one.
 */
export function repeatsPeriod(entry: JobEntry, ticks: Ticks, atMs: number, ranMs: number): boolean {
  const tickMs = ticks.upTo(atMs);
  // The shorter of the two gaps, so that the weekend does not count as the period of a Friday's tick.
  const periodMs = Math.min(ticks.after(atMs) - tickMs, tickMs - ticks.upTo(tickMs - 1));
  return Math.abs(atMs - ranMs) < periodMs / 2 && (tickMs !== atMs || atMs < entry.firstDeclaredAtMs);
}
