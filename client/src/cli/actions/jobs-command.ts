import { HoldfastError } from '../../errors.js';
import { jobPrefix, parseTickKey } from '../../jobs/tick-key.js';
import { leaseName } from '../../once/once.js';
import type { ServerRecords } from '../../once/server-records.js';
import { SystemClock } from '../../runtime/system-clock.js';
import { AdminClient } from '../../transport/admin-client.js';
import type { ServerIntent } from '../../transport/intent-calls.js';
import type { Io } from '../args/definition.js';
import type { ServerOptions } from '../args/global-flags.js';
import { UsageError } from '../args/usage-error.js';
import { type ListedJob, listJobs, retireJob } from '../calls/job-listing.js';
import { explainResource } from '../calls/resource-explanation.js';
import { durationText, roughDuration } from '../duration.js';
import { NoServerError } from '../errors.js';
import { EXIT } from '../exit-codes.js';
import { firstServer } from '../first-server.js';
import { withRecords } from '../open-session.js';
import { escaped } from '../output/escape.js';
import { type Column, TextTable } from '../output/text-table.js';

interface JobsOptions extends ServerOptions {
  readonly name: string | undefined;
  readonly expectWithinMs: number | undefined;
  readonly retire: boolean;
}

/** The record of one tick of a job with `catchUp`. */
type Run = ServerIntent & { readonly at: Date };

/** A recorded or missed tick, a job that has none, or both. */
interface Row {
  readonly name: string;
  readonly run?: Run | undefined;
  readonly missedAt?: Date;
  readonly job?: ListedJob | undefined;
}

const RECENT_TICKS = 20;
const PAGE_SIZE = 50;
const NO_RUN = 'no recorded run';

const NAME_COLUMN: Column<Row> = { head: 'JOB', cell: ({ name }) => escaped(name), align: 'left' };
const JOB_COLUMNS: readonly Column<Row>[] = [
  { head: 'STATE', cell: ({ job }) => job?.state ?? '', align: 'left' },
  { head: 'SCHEDULE', cell: ({ job }) => (job ? escaped(scheduleOf(job)) : ''), align: 'left' },
  { head: 'NEXT', cell: ({ job }) => job?.nextTickAt?.toISOString() ?? '', align: 'left' },
];
const RUN_COLUMNS: readonly Column<Row>[] = [
  { head: 'TICK', align: 'left', cell: ({ missedAt, run }) => (run?.at ?? missedAt)?.toISOString() ?? '' },
  runColumn('DELAY', 'right', ({ at, begunAt }) => between(at, begunAt)),
  runColumn('TOOK', 'right', ({ begunAt, finishedAt }) => (finishedAt ? between(begunAt, finishedAt) : '')),
  runColumn('BY', 'left', ({ clientName }) => escaped(clientName)),
  {
    head: 'OUTCOME',
    align: 'left',
    cell: ({ missedAt, run }) => {
      if (run === undefined) return missedAt === undefined ? NO_RUN : 'missed';
      return outcomeOf(run) + (run.failure ? `: ${escaped(run.failure.message)}` : '');
    },
  },
];

/** Runs `holdfast jobs`: prints the state and latest tick of every job, or the recent ticks of one, or retires one. */
export function jobsCommand(options: JobsOptions, io: Io): Promise<void> {
  const { expectWithinMs, name, namespace = 'default' } = options;
  const { json, logger, output } = io;
  if (options.retire && name !== undefined) return retire(options, namespace, name, io);
  return withRecords(options, async (_client, records) => {
    const history = new JobHistory(records, namespace);
    const print = (rows: readonly Row[], single?: ListedJob): void =>
      void output.write(`${json ? JSON.stringify(rows.flatMap(jsonOf)) : textOf(rows, single)}\n`);
    if (name === undefined) return print(await history.latestOfEachJob(await findJobs(options, namespace)));
    await history.checkPeriod(name, expectWithinMs);
    // The ticks come first, so that a rate limit can only cost the state.
    const ticks = await history.recent(name);
    if (ticks.length === 0) await checkInspectable(options, name);
    // A monitor's check must not wait for a second connection, and does not depend on the state.
    const job = expectWithinMs === undefined ? await findJob(options, namespace, io) : undefined;
    print(
      ticks.map((run) => ({ name, run, job })),
      job,
    );
    if (expectWithinMs === undefined) return;
    if (await history.hasSucceeded(name, new SystemClock().wallMs() - expectWithinMs)) return;
    const message = `job overdue: no run of ${name} has succeeded in the last ${durationText(expectWithinMs)}`;
    logger.log('overdue', message, { resource: name });
    process.exitCode = EXIT.jobOverdue.code;
  });
}

async function retire(options: JobsOptions, namespace: string, name: string, io: Io): Promise<void> {
  const deadline = (): number => new SystemClock().wallMs() + options.connectTimeoutMs;
  if (await firstServer(options, (server) => retireJob(server, namespace, name, deadline()))) {
    const text = `retired ${escaped(name)}; it is monitored again if a process declares it`;
    io.output.write(`${io.json ? JSON.stringify({ name, retired: true }) : text}\n`);
    return;
  }
  const message = `job not monitored: namespace ${JSON.stringify(namespace)} has no job ${name}, or it is retired already`;
  io.logger.log('not_monitored', message, { resource: name });
  process.exitCode = EXIT.refused.code;
}

function findJobs(options: JobsOptions, namespace: string): Promise<readonly ListedJob[]> {
  const deadline = (): number => new SystemClock().wallMs() + options.connectTimeoutMs;
  return firstServer(options, async (server) => {
    const admin = await AdminClient.open(server);
    const jobs: ListedJob[] = [];
    try {
      for await (const job of listJobs(admin, { namespace, name: options.name ?? '' }, deadline)) jobs.push(job);
      return jobs;
    } finally {
      admin.close();
    }
  });
}

/** Returns `undefined` if the server cannot list the job. Its ticks, and with them the exit code, do not depend on that. */
async function findJob(options: JobsOptions, namespace: string, { logger }: Io): Promise<ListedJob | undefined> {
  try {
    return (await findJobs(options, namespace))[0];
  } catch (error) {
    if (!(error instanceof HoldfastError || error instanceof NoServerError)) throw error;
    logger.log('no_states', `states of jobs unavailable: ${error.message}`, {});
    return undefined;
  }
}

/** Rejects without the `inspect` permission on a job's records, which a listing would silently leave out. */
async function checkInspectable(options: JobsOptions, name: string): Promise<void> {
  const { connectTimeoutMs, namespace = '' } = options;
  await firstServer(options, (server) =>
    explainResource(server, namespace, leaseName(jobPrefix(name)), new SystemClock().wallMs() + connectTimeoutMs),
  );
}

/** The recorded ticks of one namespace. */
class JobHistory {
  constructor(
    private readonly records: ServerRecords,
    private readonly namespace: string,
  ) {}

  /** A listing would only be empty after the records have expired. */
  async checkPeriod(name: string, periodMs = 0): Promise<void> {
    const { keepMs = Infinity } = await this.records.lookUp({ namespace: this.namespace, key: jobPrefix(name) });
    if (periodMs <= keepMs) return;
    const limit = `at most ${durationText(keepMs)}, after which the server deletes records (--intents-keep)`;
    throw new UsageError(`--expect-within is ${durationText(periodMs)}; it must be ${limit}`);
  }

  async latestOfEachJob(jobs: readonly ListedJob[]): Promise<readonly Row[]> {
    const rows: Row[] = [];
    for (const job of jobs) {
      const run = runOf(job.latestRun);
      rows.push({ name: job.name, job, run: run && (await this.#withError(run)) });
    }
    return rows;
  }

  async recent(name: string): Promise<readonly Run[]> {
    const runs: Run[] = [];
    for await (const run of this.#runs(jobPrefix(name)))
      if (runs.push(await this.#withError(run)) === RECENT_TICKS) break;
    return runs;
  }

  async hasSucceeded(name: string, sinceMs: number): Promise<boolean> {
    for await (const { at, begunAt, finishedAt, key, state } of this.#runs(jobPrefix(name))) {
      const isOld = finishedAt !== undefined && finishedAt.getTime() < sinceMs;
      // A tick that ran before its time, on a wrong clock, is listed before ticks that ran later.
      if (isOld && at.getTime() < sinceMs) break;
      if (isOld || state !== 'done') continue;
      if (begunAt.getTime() >= sinceMs) return true;
      // Only a settled tick has a result. It finished when the operator settled it, which says nothing about the run.
      const result = (await this.records.lookUp({ namespace: this.namespace, key })).intent?.result;
      if (result !== undefined && 'json' in result && result.json === undefined) return true;
    }
    return false;
  }

  async *#runs(prefix: string): AsyncGenerator<Run, void, void> {
    for (let after: string | undefined = prefix; after !== undefined;) {
      const page = await this.records.listAfter(this.namespace, prefix, after, PAGE_SIZE);
      yield* page.flatMap((intent) => runOf(intent) ?? []);
      after = page.at(-1)?.key;
    }
  }

  /** Listings have no error messages. */
  async #withError(run: Run): Promise<Run> {
    if (run.state !== 'failed') return run;
    return {
      ...run,
      failure: (await this.records.lookUp({ namespace: this.namespace, key: run.key })).intent?.failure,
    };
  }
}

function runColumn(head: string, align: 'left' | 'right', cell: (run: Run) => string): Column<Row> {
  return { head, align, cell: ({ run }) => (run ? cell(run) : '') };
}

/** The ticks of a single job are followed by a table of its own, in place of columns that would only repeat. */
function textOf(rows: readonly Row[], single: ListedJob | undefined): string {
  const table = (columns: readonly Column<Row>[], shown: readonly Row[]): string =>
    new TextTable([NAME_COLUMN, ...columns]).lines(shown).join('\n');
  const none = 'no recorded ticks that you may inspect; only jobs with catchUp leave records';
  if (single === undefined)
    return rows.length === 0 ? none : table([...(rows[0]?.job ? JOB_COLUMNS : []), ...RUN_COLUMNS], rows);
  const { hasMoreMissed, missedTicks, name } = single;
  const missed = missedTicks.slice(0, RECENT_TICKS).map((missedAt): Row => ({ name, missedAt }));
  const timeOf = ({ missedAt, run }: Row): number => Number(run?.at ?? missedAt);
  const ticks = [...rows, ...missed].sort((one, other) => timeOf(other) - timeOf(one));
  const lines = [
    ...(ticks.length > 0 ? [table(RUN_COLUMNS, ticks)] : []),
    ...(rows.length === 0 ? ['no recorded ticks: the job has not run yet, or its records have expired'] : []),
    ...(missedTicks.length > missed.length ? [`only the latest ${RECENT_TICKS} missed ticks are shown`] : []),
    ...(hasMoreMissed && missedTicks.length === missed.length
      ? ['only recent ticks were checked for missed ones']
      : []),
  ];
  return `${lines.join('\n')}\n\n${table(JOB_COLUMNS, [{ name, job: single }])}`;
}

function runOf(intent: ServerIntent | undefined): Run | undefined {
  const tick = intent && parseTickKey(intent.key);
  return tick && { ...intent, at: tick.at };
}

function scheduleOf({ cron, everyMs, timeZone }: ListedJob): string {
  if (everyMs !== undefined) return `every ${durationText(everyMs)}`;
  return cron === undefined ? '' : `${cron} ${timeZone}`;
}

function between(from: Date, to: Date): string {
  return roughDuration(to.getTime() - from.getTime());
}

function outcomeOf({ state }: Run): string {
  return state === 'in_progress' ? 'running' : state;
}

/** Scripts expect a tick in every row, so a job without one gets no row. */
function jsonOf({ job, name, run }: Row): readonly object[] {
  if (run === undefined) return [];
  const { at, begunAt, finishedAt, clientName, failure, key } = run;
  const { state, cron, timeZone, everyMs, nextTickAt } = job ?? {};
  const tick = { at, begunAt, finishedAt, clientName, outcome: outcomeOf(run), error: failure?.message, key };
  return [{ name, ...tick, state, cron, timeZone, everyMs, nextTickAt }];
}
