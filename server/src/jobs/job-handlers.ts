import { type DeclareJobRequest, type Job, Job_State, type ScheduleServiceService } from '@holdfast/protocol';
import { intentName } from '../access/intent-permissions.js';
import { checkName, MAX_LABEL_BYTES } from '../core/acquire/request-check.js';
import type { Failure } from '../core/failure.js';
import type { Answer, Handlers } from '../handlers/handler.js';
import { audited, type IntentContext } from '../handlers/intents/intent-context.js';
import { keyRanges } from '../handlers/intents/intent-listing.js';
import { namespaceOf, stateOf, wireIntent } from '../handlers/intents/wire-intent.js';
import { pageRequest, pageToken } from '../handlers/page-token.js';
import type { IntentId } from '../idempotency/intent.js';
import { IntentsUnavailableError } from '../idempotency/intent-store.js';
import { checkId, checkQuery, invalid } from '../idempotency/intent-validation.js';
import type { JobCatalog, JobReport } from './job-catalog.js';
import { JOB_KEY_PREFIX, jobKey, jobName, LAST_TICK_MS, tickKey } from './job-entry.js';
import type { JobState, Run } from './job-state.js';

const MIN_INTERVAL_MS = 100;
const MAX_INTERVAL_MS = 366 * 86_400_000;
const STATES: Readonly<Record<JobState, Job_State>> = {
  ok: Job_State.STATE_OK,
  unwatched: Job_State.STATE_UNWATCHED,
  overdue: Job_State.STATE_OVERDUE,
  hung: Job_State.STATE_HUNG,
  early: Job_State.STATE_EARLY,
};

/** Creates the handlers that declare, list and retire jobs. `catalog` may be the reason why there are no records. */
export function jobHandlers(
  catalog: JobCatalog | string,
  { auditCommand, authorizer }: Pick<IntentContext, 'auditCommand' | 'authorizer'>,
): Omit<Handlers<typeof ScheduleServiceService>, 'getTicks'> {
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
        const sinceMs = Math.min(Math.max(0, Number(request.sinceMs)), LAST_TICK_MS);
        const everyMs = Number(request.everyMs);
        const watched = await jobs.declare({ ...id, cron, timeZone, everyMs, sinceMs, identity });
        if (watched !== undefined) return { response: { watched } };
        return { failure: invalid('cron', 'not a schedule in time_zone', 'what GetTicks accepts') };
      }),
    listJobs: ({ name, namespace, pageToken: token }, { identity }) =>
      using(catalog, async (jobs) => {
        const page = pageRequest({ pageSize: 0, pageToken: token });
        if ('failure' in page) return page;
        const after = page.after && { namespace: page.after.namespace, key: page.after.name };
        const filter = { namespace, keyPrefix: name === '' ? JOB_KEY_PREFIX : jobKey(name), after };
        const failure = authorizer.checkRateLimit(identity) ?? checkQuery(filter);
        if (failure !== undefined) return { failure };
        // A job's state tells of all its records, so a rule for only some of them does not count.
        const scope = authorizer.scope(identity, 'inspect')?.flatMap(keyRanges);
        const ranges = scope?.filter(({ isPrefix, key }) => isPrefix && !/@./s.test(key));
        const { jobs: found, next } = await jobs.list(filter, ranges);
        const nextPageToken = next === undefined ? '' : pageToken({ namespace: next.namespace, name: next.key });
        return { response: { jobs: found.map(wireJob), nextPageToken } };
      }),
    retireJob: ({ name, namespace }, { identity }) =>
      using(catalog, (jobs) => {
        const id = { namespace: namespaceOf(namespace), key: jobKey(name) };
        const command = { order: 'RetireJob', request: { name, namespace: id.namespace }, success: 'done' };
        return audited({ auditCommand, identity }, command, async () => {
          const failure = authorizer.checkRateLimit(identity) ?? check(identity, 'admin', name, id);
          return failure === undefined ? { response: { retired: await jobs.retire(id) } } : { failure };
        });
      }),
  };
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

function checkInterval({ cron, everyMs, timeZone }: DeclareJobRequest): Failure | undefined {
  const [min, max] = cron === '' && timeZone === '' ? [MIN_INTERVAL_MS, MAX_INTERVAL_MS] : [0, 0];
  if (everyMs >= min && everyMs <= max) return undefined;
  return invalid('every_ms', String(everyMs), `${MIN_INTERVAL_MS} to ${MAX_INTERVAL_MS}, or 0 with cron and time_zone`);
}

function wireJob({ early, entry, key, latest, namespace, nextTickMs = 0, state }: JobReport): Job {
  const { cron = '', everyMs = 0, timeZone = '' } = entry ?? {};
  const wireRun = (run: Run | undefined): Job['latestRun'] =>
    run && wireIntent(run.intent, stateOf(run.intent, run.isRunning), false);
  return {
    ...{ namespace, name: jobName(key), state: STATES[state], cron, timeZone, everyMs: BigInt(everyMs) },
    ...{ nextTickMs: BigInt(nextTickMs), latestRun: wireRun(latest), earlyRun: wireRun(early) },
  };
}
