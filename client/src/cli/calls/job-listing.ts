import {
  type BeginRerunRequest,
  type BeginRerunResponse,
  type Job,
  Job_State,
  type ListJobsResponse,
  type RetireJobResponse,
  ScheduleServiceService,
} from '@holdfast/protocol';
import { HoldfastError } from '../../errors.js';
import type { AdminCall, AdminClient, Destination } from '../../transport/admin-client.js';
import { type ServerIntent, serverIntent } from '../../transport/intent-calls.js';
import { queryServer } from './query-server.js';

/** A job as the server judges it; see `Job` in schedule_service.proto. */
export interface ListedJob {
  readonly namespace: string;
  readonly name: string;
  readonly state: 'ok' | 'unwatched' | 'overdue' | 'hung' | 'early' | 'failed' | 'retired' | 'unknown';
  readonly cron: string | undefined;
  readonly timeZone: string | undefined;
  readonly everyMs: number | undefined;
  readonly nextTickAt: Date | undefined;
  readonly latestRun: ServerIntent | undefined;
  /** Newest first. Only in a listing by name. */
  readonly missedTicks: readonly Date[];
  /** Whether earlier ticks may be missed too. */
  readonly hasMoreMissed: boolean;
}

const STATES: ReadonlyMap<Job_State, ListedJob['state']> = new Map([
  [Job_State.STATE_OK, 'ok'],
  [Job_State.STATE_UNWATCHED, 'unwatched'],
  [Job_State.STATE_OVERDUE, 'overdue'],
  [Job_State.STATE_HUNG, 'hung'],
  [Job_State.STATE_EARLY, 'early'],
  [Job_State.STATE_FAILED, 'failed'],
  [Job_State.STATE_RETIRED, 'retired'],
]);

/** Yields the jobs. An empty filter selects all. Each page has the limits of `AdminClient.query`. */
export async function* listJobs(
  admin: AdminClient,
  filter: Pick<ListedJob, 'namespace' | 'name'>,
  deadline: () => number,
): AsyncGenerator<ListedJob, void, void> {
  let pageToken = '';
  do {
    const call = callOf(ScheduleServiceService.listJobs, { ...filter, pageToken });
    const page: ListJobsResponse = await admin.query(deadline(), call);
    yield* page.jobs.map(listed);
    pageToken = page.nextPageToken;
  } while (pageToken !== '');
}

/** Returns false if there was nothing to retire. `deadline` limits connecting. */
export async function retireJob(
  server: Destination,
  namespace: string,
  name: string,
  deadline: number,
): Promise<boolean> {
  const call = callOf(ScheduleServiceService.retireJob, { namespace, name });
  return (await queryServer<RetireJobResponse>(server, deadline, call)).retired;
}

/** Returns the tick's record, which is `new` if the attempt may run. `deadline` limits connecting. */
export async function beginRerun(
  server: Destination,
  request: BeginRerunRequest,
  deadline: number,
): Promise<ServerIntent> {
  const call = callOf(ScheduleServiceService.beginRerun, request);
  const record = serverIntent((await queryServer<BeginRerunResponse>(server, deadline, call)).intent);
  if (record === undefined) throw new HoldfastError('SERVER', 'invalid response: the server returned no record', true);
  return record;
}

function callOf<Request, Response>(
  method: { path: string; requestSerialize(request: Request): Buffer; responseDeserialize(bytes: Buffer): Response },
  request: Request,
): AdminCall<Response> {
  const { path, requestSerialize, responseDeserialize } = method;
  return (client, metadata, options, done) =>
    client.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, metadata, options, (error, answer) =>
      done(error, answer as Response),
    );
}

function listed(job: Job): ListedJob {
  const { cron, everyMs, name, namespace, needsAttention, nextTickMs, timeZone } = job;
  const [state, latestRun] = [STATES.get(job.state) ?? 'unknown', serverIntent(job.latestRun)];
  // A server that does not say whether a job needs attention also ignores the outcomes of its runs.
  const isCalm = needsAttention === undefined && (state === 'ok' || state === 'unwatched');
  return {
    namespace,
    name,
    state: isCalm && (latestRun?.state === 'failed' || latestRun?.state === 'unknown') ? 'failed' : state,
    cron: cron || undefined,
    timeZone: timeZone || undefined,
    everyMs: Number(everyMs) || undefined,
    nextTickAt: nextTickMs === 0n ? undefined : new Date(Number(nextTickMs)),
    latestRun,
    missedTicks: job.missedTicksMs.map((ms) => new Date(Number(ms))),
    hasMoreMissed: job.hasMoreMissed === true,
  };
}
