import { jobPrefix, parseTickKey, TICK_KEY_PREFIX } from '../../jobs/tick-key.js';
import type { ServerRecords } from '../../once/server-records.js';
import { SystemClock } from '../../runtime/system-clock.js';
import type { ServerIntent } from '../../transport/intent-calls.js';
import type { JobsOptions } from '../args/command-options.js';
import { UsageError } from '../args/usage-error.js';
import { durationText, roughDuration } from '../duration.js';
import { EXIT } from '../exit-codes.js';
import { withRecords } from '../open-session.js';
import { escaped } from '../output/escape.js';
import type { Logger } from '../output/logger.js';
import type { Output } from '../output/stdout.js';
import { type Column, TextTable } from '../output/text-table.js';

const RECENT_TICKS = 20;
const PAGE_SIZE = 50;
/** Sorts after the digits of every tick, so a listing that starts here passes over the rest of a job. */
const AFTER_TICKS = '~';

/** The record of one tick of a job with `catchUp`. */
interface Run extends ServerIntent {
  readonly name: string;
  readonly at: Date;
}

const COLUMNS: readonly Column<Run>[] = [
  { head: 'JOB', cell: ({ name }) => escaped(name), align: 'left' },
  { head: 'TICK', cell: ({ at }) => at.toISOString(), align: 'left' },
  { head: 'DELAY', cell: ({ at, begunAt }) => between(at, begunAt), align: 'right' },
  { head: 'TOOK', cell: ({ begunAt, finishedAt }) => (finishedAt ? between(begunAt, finishedAt) : ''), align: 'right' },
  { head: 'BY', cell: ({ clientName }) => escaped(clientName), align: 'left' },
  {
    head: 'OUTCOME',
    cell: (run) => outcomeOf(run) + (run.failure ? `: ${escaped(run.failure.message)}` : ''),
    align: 'left',
  },
];

/** Runs `holdfast jobs`: prints the latest tick of every job, or the recent ticks of one. */
export function jobsCommand(options: JobsOptions, json: boolean, output: Output, logger: Logger): Promise<void> {
  const { expectWithinMs, name, namespace = 'default' } = options;
  return withRecords(options, async (_client, records) => {
    const history = new JobHistory(records, namespace);
    if (name !== undefined) await history.checkReadable(name, expectWithinMs);
    const runs = await (name === undefined ? history.latestOfEachJob() : history.recent(name));
    if (json) output.write(`${JSON.stringify(runs.map(jsonOf))}\n`);
    else if (runs.length === 0) output.write('no recorded ticks; only jobs with catchUp leave records\n');
    else output.write(`${new TextTable(COLUMNS).lines(runs).join('\n')}\n`);
    if (name === undefined || expectWithinMs === undefined) return;
    if (await history.hasSucceeded(name, new SystemClock().wallMs() - expectWithinMs)) return;
    const message = `job overdue: no run of ${name} has succeeded in the last ${durationText(expectWithinMs)}`;
    logger.log('overdue', message, { resource: name });
    process.exitCode = EXIT.jobOverdue.code;
  });
}

/** Reads the records of ticks, whose keys sort by job and then from the newest tick to the oldest. */
class JobHistory {
  constructor(
    private readonly records: ServerRecords,
    private readonly namespace: string,
  ) {}

  /** A listing would only be empty without the permission, or after the records have expired. */
  async checkReadable(name: string, periodMs = 0): Promise<void> {
    const { keepMs = Infinity } = await this.records.lookUp({ namespace: this.namespace, key: jobPrefix(name) });
    if (periodMs <= keepMs) return;
    const limit = `at most ${durationText(keepMs)}, after which the server deletes records (--intents-keep)`;
    throw new UsageError(`--expect-within is ${durationText(periodMs)}; it must be ${limit}`);
  }

  async latestOfEachJob(): Promise<readonly Run[]> {
    const latest = new Map<string, Run>();
    const skipJob = (key: string): string => {
      const tick = parseTickKey(key);
      return tick === undefined ? key : jobPrefix(tick.name) + AFTER_TICKS;
    };
    for await (const run of this.#runs(TICK_KEY_PREFIX, skipJob)) {
      if (!latest.has(run.name)) latest.set(run.name, await this.#withError(run));
    }
    return [...latest.values()];
  }

  async recent(name: string): Promise<readonly Run[]> {
    const runs: Run[] = [];
    for await (const run of this.#runs(jobPrefix(name)))
      if (runs.push(await this.#withError(run)) === RECENT_TICKS) break;
    return runs;
  }

  async hasSucceeded(name: string, sinceMs: number): Promise<boolean> {
    for await (const { finishedAt, state } of this.#runs(jobPrefix(name))) {
      if (finishedAt !== undefined && finishedAt.getTime() < sinceMs) break;
      if (state === 'done') return true;
    }
    return false;
  }

  /** `resumeAfter` maps the last key of a page to the one after which the next page starts. */
  async *#runs(prefix: string, resumeAfter = (key: string): string => key): AsyncGenerator<Run, void, void> {
    for (let after = prefix; ; ) {
      const page = await this.records.listAfter(this.namespace, prefix, after, PAGE_SIZE);
      const last = page.at(-1);
      if (last === undefined) return;
      for (const intent of page) {
        const tick = parseTickKey(intent.key);
        if (tick !== undefined) yield { ...intent, ...tick };
      }
      after = resumeAfter(last.key);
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

function between(from: Date, to: Date): string {
  return roughDuration(to.getTime() - from.getTime());
}

function outcomeOf({ state }: Run): string {
  return state === 'in_progress' ? 'running' : state;
}

function jsonOf(run: Run): object {
  const { name, at, begunAt, finishedAt, clientName, failure, key } = run;
  return { name, at, begunAt, finishedAt, clientName, outcome: outcomeOf(run), error: failure?.message, key };
}
