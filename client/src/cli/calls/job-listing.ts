import {
  type Job,
  Job_State,
  type ListJobsResponse,
  type RetireJobResponse,
  ScheduleServiceService,
} from '@holdfast/protocol';
import type { AdminCall, AdminClient, Destination } from '../../transport/admin-client.js';
import { type ServerIntent, serverIntent } from '../../transport/intent-calls.js';
import { queryServer } from './query-server.js';

/** A job as the server judges it; see `Job` in schedule_service.proto. */
export interface ListedJob {
  readonly namespace: string;
  readonly name: string;
  readonly state: 'ok' | 'unwatched' | 'overdue' | 'hung' | 'early' | 'unknown';
  readonly cron: string | undefined;
  readonly timeZone: string | undefined;
  readonly everyMs: number | undefined;
  readonly nextTickAt: Date | undefined;
  readonly latestRun: ServerIntent | undefined;
  readonly earlyRun: ServerIntent | undefined;
}

const STATES: ReadonlyMap<Job_State, ListedJob['state']> = new Map([
  [Job_State.STATE_OK, 'ok'],
  [Job_State.STATE_UNWATCHED, 'unwatched'],
  [Job_State.STATE_OVERDUE, 'overdue'],
  [Job_State.STATE_HUNG, 'hung'],
  [Job_State.STATE_EARLY, 'early'],
]);

/** Yields the jobs. An empty filter selects all. Each page has the limits of `AdminClient.query`. */
export async function* listJobs(
  admin: AdminClient,
  filter: Pick<ListedJob, 'namespace' | 'name'>,
  deadline: () => number,
  answerMs?: number,
): AsyncGenerator<ListedJob, void, void> {
  let pageToken = '';
  do {
    const call = callOf(ScheduleServiceService.listJobs, { ...filter, pageToken });
    const page: ListJobsResponse = await admin.query(deadline(), call, answerMs);
    yield* page.jobs.map(listed);
    pageToken = page.nextPageToken;
  } while (pageToken !== '');
}

/** Returns false if the job had no declared schedule. `deadline` limits connecting. */
export async function retireJob(
  server: Destination,
  namespace: string,
  name: string,
  deadline: number,
): Promise<boolean> {
  const call = callOf(ScheduleServiceService.retireJob, { namespace, name });
  return (await queryServer<RetireJobResponse>(server, deadline, call)).retired;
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

function listed({ cron, earlyRun, everyMs, latestRun, name, namespace, nextTickMs, state, timeZone }: Job): ListedJob {
  return {
    namespace,
    name,
    state: STATES.get(state) ?? 'unknown',
    cron: cron || undefined,
    timeZone: timeZone || undefined,
    everyMs: Number(everyMs) || undefined,
    nextTickAt: nextTickMs === 0n ? undefined : new Date(Number(nextTickMs)),
    latestRun: serverIntent(latestRun),
    earlyRun: serverIntent(earlyRun),
  };
}
