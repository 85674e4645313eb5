import {
  type DeclareJobRequest,
  type Job,
  Job_State,
  type ListJobsRequest,
  type ListJobsResponse,
  type ScheduleServiceService,
} from '@holdfast/protocol';
import { intentName } from '../access/intent-names.js';
import { checkName, MAX_LABEL_BYTES } from '../core/acquire/request-check.js';
import type { Failure } from '../core/failure.js';
import type { Authorizer } from '../handlers/authorizer.js';
import type { Answer, Handlers } from '../handlers/handler.js';
import { audited, type IntentContext } from '../handlers/intents/intent-context.js';
import { keyRanges } from '../handlers/intents/intent-listing.js';
import { namespaceOf, stateOf, wireIntent } from '../handlers/intents/wire-intent.js';
import { pageRequest, pageToken } from '../handlers/page-token.js';
import type { IntentId } from '../idempotency/intent.js';
import { IntentsUnavailableError } from '../idempotency/intent-store.js';
import { checkId, checkQuery, invalid } from '../idempotency/intent-validation.js';
import { jobKey, jobName, LAST_TICK_MS, tickKey, zoneOf } from '../idempotency/job-entry.js';
import type { KeyRange } from '../idempotency/key-ranges.js';
import type { JobCatalog, JobReport } from './job-catalog.js';
import type { JobState, MissedTicks, Run } from './job-state.js';
import { beginRerun } from './rerun.js';

const MIN_INTERVAL_MS = 100;
const MAX_INTERVAL_MS = 366 * 86_400_000;
const STATES: Readonly<Record<JobState, Job_State>> = {
  ok: Job_State.STATE_OK,
  unwatched: Job_State.STATE_UNWATCHED,
  overdue: Job_State.STATE_OVERDUE,
  hung: Job_State.STATE_HUNG,
  early: Job_State.STATE_EARLY,
  failed: Job_State.STATE_FAILED,
  retired: Job_State.STATE_RETIRED,
};

/** Creates the handlers that declare, list, retire and rerun jobs. `catalog` may be the reason why there are no records. */
export function jobHandlers(
  catalog: JobCatalog | string,
  context: Pick<IntentContext, 'auditCommand' | 'authorizer' | 'count' | 'leases'>,
): Omit<Handlers<typeof ScheduleServiceService>, 'getTicks'> {
  const { auditCommand, authorizer } = context;
  const check = (identity: string, permission: 'acquire' | 'admin', name: string, id: IntentId): Failure | undefined =>
    checkName('name', name, MAX_LABEL_BYTES) ??
    checkId('', { ...id, key: tickKey(id.key, 0) }) ??
    authorizer.checkPermission(identity, [permission], { namespace: id.namespace, name: intentName(id.key) });
  return {
    // Declarations do not count towards the rate limit, where they could cost a tick its request.
    declareJob: (request, { identity }) =>
      using(catalog, async (jobs) => {
        const { cron, name, timeZone } = request;
        const id = { namespace: namespaceOf(request.namespace), key: jobKey(name) };
        const failure = check(identity, 'acquire', name, id) ?? checkInterval(request);
        if (failure !== undefined) return { failure };
        // Some SDKs accept any start date, such as the year 9999 for a job that must not run.
        const sinceMs = clampTime(request.sinceMs);
        const everyMs = Number(request.everyMs);
        const declaration = { ...id, cron, timeZone, everyMs, sinceMs, identity };
        const watched = await jobs.declare(declaration, clampTime(request.startedForMs));
        return typeof watched === 'boolean' ? { response: { watched } } : { failure: watched };
      }),
    listJobs: (request, { identity }) => using(catalog, (jobs) => listJobs(request, jobs, authorizer, identity)),
    retireJob: ({ name, namespace }, { identity }) =>
      using(catalog, (jobs) => {
        const id = { namespace: namespaceOf(namespace), key: jobKey(name) };
        const command = { order: 'RetireJob', request: { name, namespace: id.namespace }, success: 'done' };
        return audited({ auditCommand, identity }, command, async () => {
          const failure = authorizer.checkRateLimit(identity) ?? check(identity, 'admin', name, id);
          return failure === undefined ? { response: { retired: await jobs.retire(id) } } : { failure };
        });
      }),
    beginRerun: (request, { identity }) =>
      using(catalog, (jobs) => beginRerun(request, jobs, { ...context, identity })),
  };
}

async function listJobs(
  { name, namePrefix = '', namespace, pageToken: token }: ListJobsRequest,
  jobs: JobCatalog,
  authorizer: Authorizer,
  identity: string,
): Promise<Answer<ListJobsResponse>> {
  const page = pageRequest({ pageSize: 0, pageToken: token });
  if ('failure' in page) return page;
  if (name && namePrefix) return { failure: invalid('name_prefix', 'set', 'empty if name is set') };
  const after = page.after && { namespace: page.after.namespace, key: page.after.name };
  const filter = { namespace, keyPrefix: name ? jobKey(name) : jobKey(namePrefix).slice(0, -1), after };
  const failure = authorizer.checkRateLimit(identity) ?? checkQuery(filter);
  if (failure !== undefined) return { failure };
  const { jobs: found, next } = await jobs.list(filter, jobRanges(authorizer, identity));
  const listed: Job[] = [];
  for (const job of found) listed.push(wireJob(job, name ? await jobs.missedTicks(job) : undefined));
  const nextPageToken = next === undefined ? '' : pageToken({ namespace: next.namespace, name: next.key });
  return { response: { jobs: listed, nextPageToken } };
}

/** Returns the jobs that a caller may inspect, or `undefined` for all. That needs a rule for all of a job's records. */
export function jobRanges(authorizer: Authorizer, identity: string): readonly KeyRange[] | undefined {
  const scope = authorizer.scope(identity, 'inspect')?.flatMap(keyRanges);
  return scope?.filter(({ isPrefix, key }) => isPrefix && !/@./s.test(key));
}

/** Runs an operation, and reports a missing or unavailable store as a failure. */
async function using<Response>(
  catalog: JobCatalog | string,
  operation: (catalog: JobCatalog) => Promise<Answer<Response>>,
): Promise<Answer<Response>> {
  if (typeof catalog === 'string') return { failure: { reason: 'INTENTS_NOT_KEPT', message: catalog } };
  try {
    return await operation(catalog);
  } catch (error) {
    if (!(error instanceof IntentsUnavailableError)) throw error;
    const message = `jobs cannot be recorded or looked up: ${error.message}`;
    return { failure: { reason: 'STORE_UNAVAILABLE', message, retryAfterMs: 1_000 } };
  }
}

function clampTime(ms = 0n): number {
  return Math.min(Math.max(0, Number(ms)), LAST_TICK_MS);
}

function checkInterval({ cron, everyMs, timeZone }: DeclareJobRequest): Failure | undefined {
  const [min, max] = cron === '' && timeZone === '' ? [MIN_INTERVAL_MS, MAX_INTERVAL_MS] : [0, 0];
  if (everyMs >= min && everyMs <= max) return undefined;
  return invalid('every_ms', String(everyMs), `${MIN_INTERVAL_MS} to ${MAX_INTERVAL_MS}, or 0 with cron and time_zone`);
}

function wireJob(job: JobReport, missed: MissedTicks | undefined): Job {
  const { early, entry, key, latest, namespace, nextTickMs = 0, problems, state } = job;
  const { cron = '', everyMs = 0 } = entry ?? {};
  const wireRun = (run: Run | undefined): Job['latestRun'] =>
    run && wireIntent(run.intent, stateOf(run.intent, run.isRunning), false);
  return {
    ...{ namespace, name: jobName(key), state: STATES[state], cron, timeZone: zoneOf(entry), everyMs: BigInt(everyMs) },
    ...{ nextTickMs: BigInt(nextTickMs), latestRun: wireRun(latest), earlyRun: wireRun(early) },
    needsAttention: problems.length > 0,
    missedTicksMs: missed?.ticksMs.map(BigInt) ?? [],
    missedSinceMs: missed && BigInt(Math.floor(missed.sinceMs)),
    hasMoreMissed: missed?.hasMore || undefined,
  };
}
