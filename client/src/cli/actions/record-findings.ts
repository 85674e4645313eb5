// Finds, for `holdfast doctor`, the records of all namespaces that need an operator.
import { HoldfastError } from '../../errors.js';
import { parseTickKey } from '../../jobs/tick-key.js';
import { SystemClock } from '../../runtime/system-clock.js';
import { AdminClient, type Destination } from '../../transport/admin-client.js';
import type { Symptom } from '../calls/diagnosis.js';
import { listIntentsAfter } from '../calls/intent-listing.js';
import { type ListedJob, listJobs } from '../calls/job-listing.js';
import { roughDuration } from '../duration.js';
import { shellWord } from '../output/shell-word.js';
import { PAGE_SIZE, type Run, runOf } from './job-runs.js';

const SEARCH_MS = 5_000;
const MAX_FINDINGS = 20;
const SEARCHES = [
  { subject: 'idempotency keys', find: unknownOutcomes, remedy: 'see holdfast intents --unfinished --all-namespaces' },
  { subject: 'jobs', find: jobProblems, remedy: 'see holdfast jobs' },
];

/** Runs each search within its limits. One that fails or reaches a limit adds a note. */
export async function findRecordProblems(server: Destination): Promise<readonly Symptom[]> {
  const admin = await AdminClient.open(server);
  const found: Symptom[] = [];
  try {
    for (const { subject, find, remedy } of SEARCHES) {
      const limit = found.length + MAX_FINDINGS;
      const note = (why: string): Symptom => ({
        severity: 'note',
        subject,
        finding: `not all were checked: ${why}`,
        remedy,
      });
      try {
        for await (const symptom of find(admin, new SystemClock().wallMs() + SEARCH_MS)) {
          found.push(found.length < limit ? symptom : note(`more than ${MAX_FINDINGS} need attention`));
          if (found.length > limit) break;
        }
      } catch (error) {
        if (!(error instanceof HoldfastError)) throw error;
        if (error.reason === 'INTENTS_NOT_KEPT') break;
        found.push(note(error.message));
      }
    }
  } finally {
    admin.close();
  }
  return found;
}

async function* unknownOutcomes(admin: AdminClient, deadline: number): AsyncGenerator<Symptom> {
  const query = { keyPrefix: '', unfinished: true, pageSize: PAGE_SIZE };
  let page = await listIntentsAfter(admin, query, undefined, deadline);
  for (; page.length > 0; page = await listIntentsAfter(admin, query, page.at(-1), deadline)) {
    for (const { key, namespace, state } of page) {
      if (state !== 'unknown' || parseTickKey(key) !== undefined) continue;
      yield {
        severity: 'warning',
        subject: `key ${key}`,
        finding: `unknown outcome in namespace ${JSON.stringify(namespace)}, so retries can be refused`,
        remedy: 'check the work, and settle the key: see HoldfastOutcomeUnknown in docs/operations/runbook.md',
      };
    }
  }
}

/** Yields the jobs that are off their schedule, and those whose latest tick failed or has an unknown outcome. */
async function* jobProblems(admin: AdminClient, deadline: number): AsyncGenerator<Symptom> {
  for await (const job of listJobs(admin, { namespace: '', name: '' }, () => deadline, 0))
    yield* [...lateness(job), ...failure(runOf(job.latestRun)), ...earliness(runOf(job.earlyRun))];
}

function lateness(job: ListedJob): readonly Symptom[] {
  const due = job.nextTickAt?.toISOString();
  if (job.state === 'overdue') {
    const remedy = `check that its processes run, and their logs; if it was removed, run ${commandFor(job)} --retire`;
    return [warning(job, `overdue: its tick ${due} has not run, nor has a later one`, remedy)];
  }
  if (job.state !== 'hung') return [];
  const finding = `its run on ${job.latestRun?.clientName} has blocked ticks for an hour or more, since ${due}`;
  return [warning(job, finding, `see ${commandFor(job)}; stop that process if it hangs, and set a maximum hold time`)];
}

function failure(run: Run | undefined): readonly Symptom[] {
  if (run?.state !== 'failed' && run?.state !== 'unknown') return [];
  const outcome = run.state === 'failed' ? 'failed' : 'has an unknown outcome';
  const remedy = `see ${commandFor(run)}; check the work before a rerun`;
  return [warning(run, `its latest tick, ${run.at.toISOString()}, ${outcome}`, remedy)];
}

function earliness(run: Run | undefined): readonly Symptom[] {
  if (run === undefined) return [];
  const { at, begunAt, clientName } = run;
  const early = roughDuration(at.getTime() - begunAt.getTime());
  const finding = `its tick ${at.toISOString()} ran ${early} early on ${clientName}, whose clock is ahead of the store's`;
  return [warning(run, finding, `correct that clock; the tick will not run again, so see ${commandFor(run)}`)];
}

function warning({ name }: Pick<Run, 'name'>, finding: string, remedy: string): Symptom {
  return { severity: 'warning', subject: `job ${name}`, finding, remedy };
}

function commandFor({ name, namespace }: Pick<Run, 'name' | 'namespace'>): string {
  return `holdfast jobs ${shellWord(name)} --namespace ${shellWord(namespace)}`;
}
