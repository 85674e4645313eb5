// Judges a job by its schedule and the records of its ticks.
import type { Intent } from '../idempotency/intent.js';
import { isRetirement, type JobEntry } from '../idempotency/job-entry.js';

const OVERDUE_MS = 5 * 60_000;
const HUNG_MS = 60 * 60_000;
/** A tick that begins within this of its time is neither early nor late. */
export const ON_TIME_MS = 60_000;
const MAX_MISSED = 100;

/** Worst first. */
export const JOB_PROBLEMS = ['hung', 'overdue', 'failed', 'early'] as const;
export type JobProblem = (typeof JOB_PROBLEMS)[number];
export type JobState = JobProblem | 'ok' | 'unwatched' | 'retired';

/** The ticks of a schedule. */
export interface Ticks {
  /** Returns the first tick after a time. */
  after(ms: number): number;
  /** Returns the last tick that is not after a time. */
  upTo(ms: number): number;
}

/** The record of a tick. */
export interface Run {
  readonly intent: Intent;
  readonly atMs: number;
  readonly isRunning: boolean;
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

export function judgeJob(times: JobTimes, { latest, newest, previous }: JobRuns): JobVerdict {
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
  const ranMs = latest !== undefined && latest.atMs <= nowMs ? latest.atMs : 0;
  // No later tick has run while a run holds its lease, so the retention period then hides none.
  const nextTickMs = ticks?.after(Math.max(ranMs, expectedAfter(isRunning ? { ...times, keepMs: Infinity } : times)));
  const isLate = nextTickMs !== undefined && nowMs - nextTickMs >= (isRunning ? HUNG_MS : OVERDUE_MS);
  const applies = { hung: isLate && isRunning, overdue: isLate && !isRunning, failed, early };
  const problems = JOB_PROBLEMS.filter((problem) => applies[problem]);
  const isRetired = retiredMs !== undefined && !counts(latest) && !counts(newest);
  const state = problems[0] ?? (isRetired ? 'retired' : ticks === undefined ? 'unwatched' : 'ok');
  return { state, problems, nextTickMs, early, failed };
}

/** Returns the time after which every tick should have a record. An older tick may have run, and its record expired. */
function expectedAfter({ entry, keepMs, nowMs }: JobTimes): number {
  return Math.max(Math.min(nowMs, nowMs - keepMs + ON_TIME_MS), entry?.sinceMs ?? 0, entry?.firstDeclaredAtMs ?? 0);
}

/** Returns the time up to which a tick without a record is missed. `ranMs` is the newest recorded tick that is due. */
function missedUpTo({ nowMs }: JobTimes, ranMs = 0): number {
  return Math.max(nowMs - OVERDUE_MS, ranMs);
}

/** Whether a time that has no record is a missed tick. */
export function isMissed(times: JobTimes, atMs: number, ranMs: number | undefined): boolean {
  return times.ticks?.upTo(atMs) === atMs && atMs > expectedAfter(times) && atMs <= missedUpTo(times, ranMs);
}

/** `recordedMs` are the newest recorded ticks that are due, newest first. `readToMs`: older records were not read. */
export function listMissed(times: JobTimes, recordedMs: readonly number[], readToMs = 0): MissedTicks | undefined {
  const { ticks } = times;
  if (ticks === undefined) return undefined;
  const [recorded, firstMs] = [new Set(recordedMs), expectedAfter(times)];
  const ticksMs: number[] = [];
  let atMs = ticks.upTo(missedUpTo(times, recordedMs[0]));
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
