// Finds, for `Diagnose`, the jobs and the idempotency keys that need an operator.
import { commandText, rerunText } from '@holdfast/protocol/internal';
import type { Cause, Symptom } from '../core/diagnostics/symptom.js';
import type { Clock } from '../core/ports/index.js';
import type { IntentContext } from '../handlers/intents/intent-context.js';
import { keyRanges, wasRunning } from '../handlers/intents/intent-listing.js';
import { type IntentQuery, IntentsUnavailableError } from '../idempotency/intent-store.js';
import { jobName, parseTickKey } from '../idempotency/job-entry.js';
import { listWithin } from '../idempotency/key-ranges.js';
import type { JobCatalog, JobReport } from './job-catalog.js';
import { jobRanges } from './job-handlers.js';
import type { JobProblem } from './job-state.js';

/** `holdfast doctor` waits for 10 s. */
const SEARCH_MS = 7_000;
const MAX_FINDINGS = 20;
const UNFINISHED: IntentQuery = { namespace: '', keyPrefix: '', unfinished: true, after: undefined, limit: 200 };

interface Parts extends Pick<IntentContext, 'authorizer' | 'identity' | 'leases' | 'store'> {
  readonly jobs: JobCatalog;
  readonly clock: Pick<Clock, 'after' | 'atTurnEnd'>;
  /** Why this server grants nothing. It then cannot tell which runs still hold their locks. */
  readonly outage: string | undefined;
}

/** Searches the records that the caller may inspect. A search that fails or reaches a limit adds a warning. */
export async function findRecordProblems(parts: Parts): Promise<readonly Symptom[]> {
  if (parts.outage !== undefined)
    return [unchecked('jobs and idempotency keys', 'the server grants no leases', 'check again when it does')];
  const found = await Promise.all([
    collect(parts, unknownOutcomes(parts), 'idempotency keys', 'see holdfast intents --unfinished --all-namespaces'),
    collect(parts, jobProblems(parts), 'jobs', 'see holdfast jobs'),
  ]);
  return found.flat();
}

/** `search` yields after each step, also one that has found nothing, so that it can be stopped. */
function collect(
  { clock }: Parts,
  search: AsyncIterable<readonly Symptom[]>,
  subject: string,
  remedy: string,
): Promise<readonly Symptom[]> {
  return new Promise((resolve, reject) => {
    const found: Symptom[] = [];
    let hasEnded = false;
    const end = (why?: string): void => {
      hasEnded = true;
      timer.cancel();
      resolve([...found.slice(0, MAX_FINDINGS), ...(why === undefined ? [] : [unchecked(subject, why, remedy)])]);
    };
    const timer = clock.after(SEARCH_MS, () => end(`the search took over ${SEARCH_MS / 1_000} s`));
    const run = async (): Promise<string | undefined> => {
      for await (const symptoms of search)
        if (hasEnded || found.push(...symptoms) > MAX_FINDINGS) return `more than ${MAX_FINDINGS} need attention`;
      return undefined;
    };
    run().then(end, (error: unknown) =>
      error instanceof IntentsUnavailableError ? end(error.message) : reject(error),
    );
  });
}

function unchecked(subject: string, why: string, remedy: string): Symptom {
  return { severity: 'warning', subject, cause: 'unchecked', finding: `not all were checked: ${why}`, remedy };
}

async function* unknownOutcomes(parts: Parts): AsyncGenerator<readonly Symptom[]> {
  const { authorizer, clock, identity, leases, store } = parts;
  const ranges = authorizer.scope(identity, 'inspect')?.flatMap(keyRanges);
  for (let query = UNFINISHED; ;) {
    const { intents, next } = await (ranges ? listWithin(store, query, ranges) : store.list(query));
    const keys = intents.filter(({ key }) => parseTickKey(key) === undefined);
    const running = await Promise.all(keys.map((intent) => wasRunning(intent, leases, store)));
    yield keys
      .filter((_, index) => !running[index])
      .map(({ key, namespace }) => ({
        severity: 'warning',
        subject: `key ${key}`,
        cause: 'unknown_outcome',
        finding: `unknown outcome in namespace ${JSON.stringify(namespace)}, so retries can be refused`,
        remedy:
          'check the work, and settle the key: see HoldfastOutcomeUnknown in docs/operations/runbook.md; ' +
          'if the work was declined for certain, the application should throw FinalError',
      }));
    if (next === undefined) return;
    query = { ...query, after: next };
    await new Promise<void>((resolve) => clock.atTurnEnd(resolve));
  }
}

async function* jobProblems({ authorizer, identity, jobs }: Parts): AsyncGenerator<readonly Symptom[]> {
  for await (const job of jobs.scan(jobRanges(authorizer, identity))) {
    yield job.problems.map((problem) => {
      const [finding, remedy] = describe(job, problem);
      const cause: Cause = `job_${problem}`;
      return {
        severity: 'warning',
        subject: `job ${jobName(job.key)}`,
        namespace: job.namespace,
        cause,
        finding,
        remedy,
      };
    });
  }
}

function describe(job: JobReport, problem: JobProblem): readonly [finding: string, remedy: string] {
  const { early, failed, latest, nextTickMs } = job;
  const name = jobName(job.key);
  const listing = commandText('jobs', name, job.namespace);
  const time = (ms = 0): string => new Date(ms).toISOString();
  switch (problem) {
    case 'overdue':
      return [
        `overdue: its tick ${time(nextTickMs)} has not run, nor has a later one`,
        `check that its processes run, and their logs; if it was removed, run ${commandText('jobs', name, job.namespace, '--retire')}`,
      ];
    case 'hung':
      return [
        `its run on ${latest?.intent.clientName} has blocked ticks for an hour or more, since ${time(nextTickMs)}`,
        `see ${listing}; stop that process if it hangs, and set a maximum hold time`,
      ];
    case 'failed': {
      const outcome = failed?.intent.end ? 'failed' : 'has an unknown outcome';
      const rerun = rerunText(name, job.namespace, failed?.atMs ?? 0, !failed?.intent.end);
      return [
        `its ${failed === latest ? 'latest' : 'previous'} tick, ${time(failed?.atMs)}, ${outcome}`,
        `see ${listing}; check the work, and then rerun it with ${rerun}`,
      ];
    }
    case 'early': {
      const minutes = Math.round(((early?.atMs ?? 0) - (early?.intent.begunAtMs ?? 0)) / 60_000);
      return [
        `its tick ${time(early?.atMs)} ran ${minutes} min early on ${early?.intent.clientName}, whose clock is ahead of the store's`,
        `correct that clock; the tick will not run again, so see ${listing}`,
      ];
    }
  }
}
