/** Reads jobs and the records of their ticks. docs/internals/jobs.md has the format of their keys. */
import { call } from './api.js';
import { firstRows } from './live.js';
import type { Intent, Job } from './wire.js';

const PREFIX = 'holdfast-job/';
const TICK_KEY = /^holdfast-job\/([^@]+)@(\d{13})$/;
const LAST_TICK_MS = 9_999_999_999_999;
const ROWS = 20;

export type Run = Intent & { readonly jobName: string; readonly atMs: number };

/** A job with one of its ticks. A tick without a `run` was missed, and a job without `atMs` has no record. */
export interface JobRow {
  readonly job: Job;
  readonly atMs: number | undefined;
  readonly run: Run | undefined;
}

export interface JobRows {
  readonly rows: readonly JobRow[];
  /** The `start` of the next page. */
  readonly next: string | undefined;
}

/** Loads a page of jobs with their latest ticks. An empty namespace selects all. */
export async function loadJobs(
  namespace: string,
  prefix: string,
  start: string,
  signal: AbortSignal,
): Promise<JobRows> {
  const filter = { namespace, ...(prefix && { namePrefix: prefix }) };
  const { jobs = [], nextPageToken } = await firstRows(
    start,
    (pageToken) => call('ScheduleService/ListJobs', { ...filter, pageToken }, signal),
    (page) => page.jobs,
  );
  return { rows: await Promise.all(jobs.map((job) => rowOf(job, job.latestRun, signal))), next: nextPageToken };
}

/** Loads a job and a page of its recorded and missed ticks, newest first. */
export async function loadTicks(
  namespace: string,
  name: string,
  start: string,
  signal: AbortSignal,
): Promise<JobRows & { readonly job: Job | undefined }> {
  // A page starts with the server's token, and the time of the previous page's last record.
  const [token = '', beforeMs = Infinity] = start.split(' ');
  const keyPrefix = `${PREFIX}${name.replace(/[%@]/g, encodeURIComponent)}@`;
  // The job comes first, so that a tick which is caught up meanwhile has its record.
  const job = (await call('ScheduleService/ListJobs', { namespace, name }, signal)).jobs?.[0];
  if (job === undefined) return { job, rows: [], next: undefined };
  const { intents = [], nextPageToken } = await firstRows(
    token,
    (pageToken) => call('IdempotencyService/List', { namespace, keyPrefix, pageToken, pageSize: ROWS }, signal),
    (page) => page.intents,
  );
  const recorded = (await Promise.all(intents.map((intent) => rowOf(job, intent, signal)))).filter(({ run }) => run);
  const afterMs = (nextPageToken && recorded.at(-1)?.atMs) || 0;
  const missed = (job.missedTicksMs ?? [])
    .map((atMs) => ({ job, atMs: Number(atMs), run: undefined }))
    .filter(({ atMs }) => atMs > afterMs && atMs < Number(beforeMs) && !recorded.some((row) => row.atMs === atMs));
  const rows = [...recorded, ...missed].sort((one, other) => (other.atMs ?? 0) - (one.atMs ?? 0));
  return { job, rows, next: nextPageToken && `${nextPageToken} ${afterMs}` };
}

export function runOf(intent: Intent): Run | undefined {
  const [, job = '', inverted] = TICK_KEY.exec(intent.key ?? '') ?? [];
  const jobName = job.replace(/%25|%40/g, decodeURIComponent);
  return inverted === undefined ? undefined : { ...intent, jobName, atMs: LAST_TICK_MS - Number(inverted) };
}

/** Reads a failed run again, because listings have no error messages. */
async function rowOf(job: Job, listed: Intent | undefined, signal: AbortSignal): Promise<JobRow> {
  const { key = '', namespace = '', state } = listed ?? {};
  const found = state === 'STATE_FAILED' ? await call('IdempotencyService/Get', { namespace, key }, signal) : {};
  const run = runOf(found.intent ?? listed ?? {});
  return { job, atMs: run?.atMs, run };
}
