// Decides whether a job keeps to its schedule.
import type { Intent } from '../idempotency/intent.js';
import type { JobEntry } from './job-entry.js';

const OVERDUE_MS = 5 * 60_000;
const HUNG_MS = 60 * 60_000;
const EARLY_MS = 60_000;

export type JobState = 'ok' | 'unwatched' | 'overdue' | 'hung' | 'early';

/** The record of a tick. */
export interface Run {
  readonly intent: Intent;
  readonly atMs: number;
  readonly isRunning: boolean;
}

/** What the store knows of a job. */
export interface JobFacts {
  readonly entry: JobEntry | undefined;
  readonly newest: Run | undefined;
  /** The newest run whose tick is due, or else the newest. */
  readonly latest: Run | undefined;
}

export interface JobVerdict {
  readonly state: JobState;
  /** The first tick that is still expected. */
  readonly nextTickMs: number | undefined;
  /** The newest run, if it began before its time. */
  readonly early: Run | undefined;
}

/** `tickAfter` returns the schedule's first tick after a time, or `undefined` if this server cannot compute it. */
export function judgeJob(
  { entry, latest, newest }: JobFacts,
  { keepMs, nowMs }: { readonly nowMs: number; readonly keepMs: number },
  tickAfter: (entry: JobEntry, ms: number) => number | undefined,
): JobVerdict {
  const early = newest !== undefined && newest.atMs - newest.intent.begunAtMs > EARLY_MS ? newest : undefined;
  const isRunning = latest?.isRunning === true;
  const ranMs = latest !== undefined && latest.atMs <= nowMs ? latest.atMs : 0;
  // An older tick may have run, and its record expired. No later tick has run while a run holds its lease.
  const keptMs = isRunning ? 0 : Math.min(nowMs, nowMs - keepMs + EARLY_MS);
  const nextTickMs = entry && tickAfter(entry, Math.max(ranMs, keptMs, entry.sinceMs, entry.firstDeclaredAtMs));
  const isLate = nextTickMs !== undefined && nowMs - nextTickMs >= (isRunning ? HUNG_MS : OVERDUE_MS);
  if (isLate) return { state: isRunning ? 'hung' : 'overdue', nextTickMs, early };
  return { state: early ? 'early' : nextTickMs === undefined ? 'unwatched' : 'ok', nextTickMs, early };
}
