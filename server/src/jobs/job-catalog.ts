import type { Symptom } from '../core/diagnostics/symptom.js';
import type { Failure } from '../core/failure.js';
import type { Clock } from '../core/ports/index.js';
import type { AttemptLeases } from '../handlers/intents/attempt-leases.js';
import { wasRunning } from '../handlers/intents/intent-listing.js';
import type { Intent, IntentId } from '../idempotency/intent.js';
import { type IntentQuery, type IntentStore, IntentsUnavailableError } from '../idempotency/intent-store.js';
import {
  EXTRA_RUN,
  isRetirement,
  JOB_KEY_PREFIX,
  type JobDeclaration,
  type JobEntry,
  jobName,
  MAX_JOBS,
  MAX_JOBS_PER_IDENTITY,
  parseTickKey,
  pastJob,
  retiredZone,
  tickKey,
} from '../idempotency/job-entry.js';
import { compareIds, type KeyRange, listWithin } from '../idempotency/key-ranges.js';
import {
  type JobRuns,
  type JobTimes,
  type JobVerdict,
  judgeJob,
  judgeUnrecorded,
  listMissed,
  type MissedTicks,
  ON_TIME_MS,
  type Run,
  repeatsPeriod,
  type TickRecord,
  type Unrecorded,
} from './job-state.js';

const DAY_MS = 86_400_000;
/** How long an entry outlives the first tick after its latest declaration, or the records of a retired job. */
const GRACE_MS = 7 * DAY_MS;
/** Clients declare daily, so a refusal that has not recurred in this time is over. */
const REFUSAL_MS = 1.1 * DAY_MS;
const MAX_WAITING = 2_000;
const MAX_WAIT_MS = 30_000;
/** A scan reads this many jobs with one call of the store, and judges a slice of them in one turn of the event loop. */
const SCAN_PAGE = 200;
const SLICE = 10;
/** How many of a job's records a search reads. */
const MAX_RECORDS = 500;
const ALL: IntentQuery = { namespace: '', keyPrefix: JOB_KEY_PREFIX, unfinished: false, after: undefined, limit: 50 };

export type JobReport = IntentId & JobTimes & JobRuns & JobVerdict;

export interface JobPage {
  readonly jobs: readonly JobReport[];
  /** The exclusive start of the next page; `undefined` on the last page. */
  readonly next: IntentId | undefined;
}

/**
 * Reads and writes the declared schedules of jobs, and judges each job by the records of its ticks. Does one thing at a
 * time, so that a slow store leaves its other connections to the ticks. Methods reject with `IntentsUnavailableError`.
 */
export class JobCatalog {
  #last: Promise<unknown> = Promise.resolve();
  #waiting = 0;
  #refused: { readonly id: IntentId; readonly atMs: number } | undefined;

  constructor(
    readonly store: IntentStore,
    private readonly leases: AttemptLeases,
    private readonly clock: Pick<Clock, 'atTurnEnd' | 'nowMs' | 'wallMs'>,
  ) {}

  /**
   * Stores a schedule, and returns whether the job is watched, or the fault of its cron expression. That check can take
   * milliseconds, so it waits for the turn too. See `DeclareJobRequest` for `startedForMs`.
   */
  async declare(declaration: JobDeclaration, startedForMs = 0): Promise<boolean | Failure> {
    const { clock, store } = this;
    const overloaded = (): Error => new IntentsUnavailableError('too many declarations of jobs are waiting');
    if (this.#waiting >= MAX_WAITING) throw overloaded();
    const untilMs = clock.nowMs() + MAX_WAIT_MS;
    return await this.#inTurn(async () => {
      if (clock.nowMs() > untilMs) throw overloaded();
      const failure = declaration.everyMs > 0 ? undefined : (await loadCron()).checkCron(declaration);
      if (failure !== undefined) return failure;
      const nowMs = clock.wallMs();
      const nextMs = (await ticksOf(declaration))?.after(Math.max(nowMs, declaration.sinceMs)) ?? nowMs;
      // A late tick of a job that has records must stay older than the declaration, or `checkTick` would let it pass.
      const isExpected =
        startedForMs > 0 && (nowMs - startedForMs <= ON_TIME_MS || (await this.#records(declaration)).length === 0);
      const fromMs = isExpected ? startedForMs - 1 : undefined;
      const isWatched = await store.jobs.declare(declaration, nextMs + GRACE_MS - nowMs, fromMs);
      if (!isWatched) this.#refused = { id: declaration, atMs: clock.nowMs() };
      else if (this.#refused && compareIds(this.#refused.id, declaration) === 0) this.#refused = undefined;
      return isWatched;
    });
  }

  /** Replaces a job's schedule with a mark that outlives its records. Returns false if there is nothing to retire. */
  retire(id: IntentId): Promise<boolean> {
    const { jobs, keepMs } = this.store;
    return this.#inTurn(async () => {
      const [job] = (await this.#page({ ...ALL, namespace: id.namespace, keyPrefix: id.key })).jobs;
      if (job === undefined || job.state === 'retired') return false;
      const timeZone = retiredZone(job.entry);
      const mark = { ...id, cron: '', timeZone, everyMs: 0, sinceMs: Math.ceil(job.nowMs), identity: '' };
      return (job.latest !== undefined && (await jobs.declare(mark, keepMs + GRACE_MS))) || jobs.retire(id);
    });
  }

  /** Returns a page of the jobs that have a schedule or a record. `ranges` are the keys that the caller may see. */
  list(filter: Partial<IntentQuery>, ranges: readonly KeyRange[] | undefined): Promise<JobPage> {
    return this.#inTurn(() => this.#page({ ...ALL, ...filter }, ranges));
  }

  /** Yields all jobs in the ranges. */
  async *scan(ranges?: readonly KeyRange[]): AsyncGenerator<JobReport, void, void> {
    let after: IntentId | undefined;
    do {
      const page = await this.list({ after, limit: SCAN_PAGE }, ranges);
      yield* page.jobs;
      after = page.next;
    } while (after !== undefined);
  }

  /** Returns `undefined` if the job has no schedule. */
  missedTicks(job: JobReport): Promise<MissedTicks | undefined> {
    return this.#inTurn(async () => {
      const records = await this.#records(job, job.nowMs, MAX_RECORDS);
      return listMissed(job, records, records[MAX_RECORDS - 1]?.atMs);
    });
  }

  /** Tells whether a time that has no record is a missed tick of a job. */
  judgeUnrecorded(id: IntentId, atMs: number): Promise<Unrecorded> {
    return this.#inTurn(async () => {
      const times = await this.#times(await this.#entry(id), await this.store.jobs.now());
      const [latest] = await this.#records(id, times.nowMs);
      return judgeUnrecorded(times, atMs, latest?.atMs, await this.#records(id, atMs, MAX_RECORDS));
    });
  }

  /** Whether the tick before a job's tick was done. */
  async followsSuccess(id: IntentId, atMs: number): Promise<boolean> {
    const [before] = this.#waiting < MAX_WAITING ? await this.#inTurn(() => this.#records(id, atMs - 1)) : [];
    return before?.intent.end?.outcome.kind === 'done';
  }

  /**
   * Refuses to begin a late tick whose work an earlier schedule has done. An extra run belongs to no schedule, so it
   * is neither refused nor a reason to refuse. The tick waits, so this takes no turn.
   */
  async checkTick({ key, namespace }: IntentId, fingerprint: string): Promise<Failure | undefined> {
    const tick = parseTickKey(key);
    const nowMs = this.clock.wallMs();
    if (tick === undefined || fingerprint === EXTRA_RUN || nowMs - tick.atMs <= ON_TIME_MS) return undefined;
    const id = { namespace, key: tick.job };
    const isTick = ({ intent }: TickRecord): boolean => intent.fingerprint !== EXTRA_RUN;
    const newest = await this.#records(id, nowMs + ON_TIME_MS);
    const run = (newest.every(isTick) ? newest : await this.#records(id, nowMs + ON_TIME_MS, MAX_RECORDS)).find(isTick);
    const entry = run && (await this.#entry(id));
    const ticks = await ticksOf(entry);
    if (!(run && entry && ticks && repeatsPeriod(entry, ticks, tick.atMs, run.atMs))) return undefined;
    if ((await this.store.find({ key, namespace })) !== undefined) return undefined;
    const [late, ran] = [tick, run].map(({ atMs }) => new Date(atMs).toISOString());
    const message =
      `period already run: the tick of ${jobName(tick.job)} at ${late} is late, and belongs to another schedule than ` +
      `the run of ${ran}, whose work it would repeat; the job continues with its next tick`;
    return { reason: 'ORDER_REFUSED', message };
  }

  /** Reports a declaration that a limit has refused lately. */
  symptoms(): readonly Symptom[] {
    if (this.#refused === undefined || this.clock.nowMs() - this.#refused.atMs > REFUSAL_MS) return [];
    const { key, namespace } = this.#refused.id;
    const example = `${JSON.stringify(jobName(key))} in namespace ${JSON.stringify(namespace)}`;
    const limit = `at most ${MAX_JOBS} are monitored, and ${MAX_JOBS_PER_IDENTITY} of one identity`;
    const remedy = 'remove old ones with holdfast jobs NAME --retire; the others declare themselves again within a day';
    return [
      { severity: 'warning', subject: 'jobs', finding: `some run unwatched, such as ${example}: ${limit}`, remedy },
    ];
  }

  /** Merges the entries with the newest records. Reading one more of each shows whether another page follows. */
  async #page(query: IntentQuery, ranges?: readonly KeyRange[]): Promise<JobPage> {
    const { jobs } = this.store;
    const more = { ...query, limit: query.limit + 1 };
    const entries = await within(jobs.list.bind(jobs), more, ranges);
    const recorded = (await within(jobs.newestRecords.bind(jobs), more, ranges)).map((each) => ({
      ...each,
      records: each.records.filter(({ key }) => parseTickKey(key) !== undefined),
    }));
    const nowMs = await jobs.now();
    const merged: (IntentId & { readonly entry?: JobEntry; readonly records?: readonly Intent[] })[] = [];
    const positioned = entries.map((entry) => ({ namespace: entry.namespace, key: pastJob(entry.key), entry }));
    for (const part of [...positioned, ...recorded].sort(compareIds)) {
      const last = merged.at(-1);
      merged.push(last && compareIds(last, part) === 0 ? { ...merged.pop(), ...part } : part);
    }
    const shown = merged
      .slice(0, query.limit)
      .filter(({ entry, records = [] }) => records.length > 0 || (entry && !isRetirement(entry)));
    // All leases of the page are read together.
    const runs = await Promise.all(shown.map(({ records = [] }) => this.#runsOf(records)));
    const reports: JobReport[] = [];
    for (const [index, { entry, key, namespace, records = [] }] of shown.entries()) {
      const id = { namespace, key: key.slice(0, -1) };
      const found = runs[index] ?? [];
      const [newest] = found;
      const due = (newest && newest.atMs > nowMs ? await this.#records(id, nowMs, 2) : []).map(({ intent }) => intent);
      const [latest, previous] = due.length > 0 ? await this.#runsOf(due) : found;
      const [times, facts] = [await this.#times(entry, nowMs), { newest, latest, previous }];
      reports.push({ ...id, ...times, ...facts, ...judgeJob(times, facts, [...records, ...due]) });
      // The embedded store answers at once, so without this a listing would hold up extensions.
      if (index % SLICE === SLICE - 1) await this.#nextTurn();
    }
    return { jobs: reports, next: merged.length > query.limit ? merged[query.limit - 1] : undefined };
  }

  /** Returns the run of a job's first record, and while that is running also the run of the second. */
  async #runsOf([intent, ...older]: readonly Intent[]): Promise<readonly Run[]> {
    const tick = intent && parseTickKey(intent.key);
    if (intent === undefined || tick === undefined) return [];
    const isRunning = await wasRunning(intent, this.leases, this.store);
    const grantedAtMs = isRunning ? await this.leases.grantedAtMs(intent) : undefined;
    return [{ intent, atMs: tick.atMs, isRunning, grantedAtMs }, ...(isRunning ? await this.#runsOf(older) : [])];
  }

  async #times(entry: JobEntry | undefined, nowMs: number): Promise<JobTimes> {
    return { entry, nowMs, keepMs: this.store.keepMs, ticks: await ticksOf(entry) };
  }

  async #entry({ key: keyPrefix, namespace }: IntentId): Promise<JobEntry | undefined> {
    return (await this.store.jobs.list({ ...ALL, namespace, keyPrefix, limit: 1 }))[0];
  }

  /** Reads the newest records of a job, or the newest of those whose ticks are not after a time. */
  async #records({ key: keyPrefix, namespace }: IntentId, upToMs?: number, count = 1): Promise<readonly TickRecord[]> {
    const found: TickRecord[] = [];
    let after: IntentId | undefined = {
      namespace,
      key: upToMs === undefined ? keyPrefix : tickKey(keyPrefix, Math.floor(upToMs) + 1),
    };
    while (after !== undefined && found.length < count) {
      const page = await this.store.list({ ...ALL, namespace, keyPrefix, after, limit: count - found.length });
      for (const intent of page.intents) {
        const tick = parseTickKey(intent.key);
        if (tick !== undefined) found.push({ intent, atMs: tick.atMs });
      }
      after = page.next;
    }
    return found;
  }

  #inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
    this.#waiting += 1;
    const result = this.#last.then(() => this.#nextTurn()).then(work);
    const leave = (): number => (this.#waiting -= 1);
    this.#last = result.then(leave, leave);
    return result;
  }

  #nextTurn(): Promise<void> {
    return new Promise((resolve) => this.clock.atTurnEnd(resolve));
  }
}

let cronTicks: Promise<typeof import('./cron-ticks.js')> | undefined;

/** The first schedule loads the parser, which most servers never need. */
function loadCron(): NonNullable<typeof cronTicks> {
  cronTicks ??= import('./cron-ticks.js');
  return cronTicks;
}

async function ticksOf(schedule: JobDeclaration | undefined): Promise<JobTimes['ticks']> {
  return schedule && (await loadCron()).ticksOf(schedule);
}

/** Calls a listing of the store, which returns fewer than `limit` only at its end, for the permitted ranges. */
async function within<Item extends IntentId>(
  read: (query: IntentQuery) => Promise<readonly Item[]>,
  query: IntentQuery,
  ranges: readonly KeyRange[] | undefined,
): Promise<readonly Item[]> {
  const list = async (each: IntentQuery) => ({ intents: await read(each), next: undefined });
  return (await (ranges ? listWithin({ list }, query, ranges) : list(query))).intents;
}
