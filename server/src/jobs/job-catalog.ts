import type { Symptom } from '../core/diagnostics/symptom.js';
import type { Clock } from '../core/ports/index.js';
import type { AttemptLeases } from '../handlers/intents/attempt-leases.js';
import { wasRunning } from '../handlers/intents/intent-listing.js';
import type { Intent, IntentId } from '../idempotency/intent.js';
import { type IntentQuery, type IntentStore, IntentsUnavailableError } from '../idempotency/intent-store.js';
import { compareIds, type KeyRange, listWithin } from '../idempotency/key-ranges.js';
import {
  JOB_KEY_PREFIX,
  type JobDeclaration,
  type JobEntry,
  jobName,
  MAX_JOBS,
  MAX_JOBS_PER_IDENTITY,
  parseTickKey,
  tickKey,
} from './job-entry.js';
import { type JobFacts, type JobVerdict, judgeJob, type Run } from './job-state.js';

const DAY_MS = 86_400_000;
/** How long an entry outlives the first tick after its latest declaration. */
const GRACE_MS = 7 * DAY_MS;
/** Clients declare daily, so a refusal that has not recurred in this time is over. */
const REFUSAL_MS = 1.1 * DAY_MS;
const MAX_WAITING = 2_000;
const MAX_WAIT_MS = 30_000;
/** Sorts after the digits of every tick, so a listing that starts here passes over the rest of a job. */
const AFTER_TICKS = '~';
const ALL: IntentQuery = { namespace: '', keyPrefix: JOB_KEY_PREFIX, unfinished: false, after: undefined, limit: 50 };

export type JobReport = IntentId & JobFacts & JobVerdict;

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
    private readonly store: IntentStore,
    private readonly leases: AttemptLeases,
    private readonly clock: Pick<Clock, 'atTurnEnd' | 'nowMs' | 'wallMs'>,
  ) {}

  /** Returns whether the job is watched, or `undefined` if its schedule has no ticks. */
  async declare(declaration: JobDeclaration): Promise<boolean | undefined> {
    const { clock, store } = this;
    const overloaded = (): Error => new IntentsUnavailableError('too many declarations of jobs are waiting');
    if (this.#waiting >= MAX_WAITING) throw overloaded();
    const untilMs = clock.nowMs() + MAX_WAIT_MS;
    return await this.#inTurn(async () => {
      if (clock.nowMs() > untilMs) throw overloaded();
      const { tickAfter } = await import('./cron-ticks.js');
      const nextMs = tickAfter(declaration, Math.max(clock.wallMs(), declaration.sinceMs));
      if (nextMs === undefined) return undefined;
      const isWatched = await store.jobs.declare(declaration, nextMs + GRACE_MS - clock.wallMs());
      if (!isWatched) this.#refused = { id: declaration, atMs: clock.nowMs() };
      else if (this.#refused && compareIds(this.#refused.id, declaration) === 0) this.#refused = undefined;
      return isWatched;
    });
  }

  retire(id: IntentId): Promise<boolean> {
    return this.#inTurn(() => this.store.jobs.retire(id));
  }

  /** Returns a page of the jobs that have an entry or a record. `ranges` are the keys that the caller may see. */
  list(
    filter: Pick<IntentQuery, 'namespace' | 'keyPrefix' | 'after'>,
    ranges: readonly KeyRange[] | undefined,
  ): Promise<JobPage> {
    return this.#inTurn(() => this.#page({ ...ALL, ...filter }, ranges));
  }

  /** Yields the jobs that have an entry. */
  async *declared(): AsyncGenerator<JobReport, void, void> {
    const { jobs } = this.store;
    let after: IntentId | undefined;
    do {
      const entries = await this.#inTurn(() => jobs.list({ ...ALL, after }));
      if (entries.length === 0) return;
      const nowMs = await this.#inTurn(() => jobs.now());
      for (const entry of entries) {
        yield await this.#inTurn(async () => this.#report(entry, entry, await this.#after(entry, entry.key), nowMs));
      }
      after = entries[ALL.limit - 1];
    } while (after !== undefined);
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

  /** Merges the entries with the records. Each step takes one job, or passes a key that is not a tick's. */
  async #page(query: IntentQuery, ranges: readonly KeyRange[] | undefined): Promise<JobPage> {
    const list = async (each: IntentQuery) => ({ intents: await this.store.jobs.list(each), next: undefined });
    const entries = [...(await (ranges ? listWithin({ list }, query, ranges) : list(query))).intents];
    const nowMs = await this.store.jobs.now();
    const jobs: JobReport[] = [];
    let { after } = query;
    for (let step = 0; step < query.limit; step += 1) {
      const record = await this.#first({ ...query, after }, ranges);
      const job = record && parseTickKey(record.key)?.job;
      const recorded = record && { namespace: record.namespace, key: job ?? record.key };
      const order = compareOptional(entries[0], recorded);
      const entry = order <= 0 ? entries.shift() : undefined;
      after = entry ?? recorded;
      if (after === undefined) break;
      if (entry === undefined && job === undefined) continue;
      jobs.push(await this.#report(after, entry, order < 0 ? undefined : record, nowMs));
      after = { namespace: after.namespace, key: after.key + AFTER_TICKS };
    }
    return { jobs, next: after };
  }

  /** `record` is the job's newest. */
  async #report(
    id: IntentId,
    entry: JobEntry | undefined,
    record: Intent | undefined,
    nowMs: number,
  ): Promise<JobReport> {
    const { key, namespace } = id;
    const { tickAfter } = await import('./cron-ticks.js');
    const newest = await this.#runOf(record);
    const isAhead = newest !== undefined && newest.atMs > nowMs;
    const due = isAhead ? await this.#runOf(await this.#after(id, tickKey(key, Math.floor(nowMs) + 1))) : undefined;
    const facts = { entry, newest, latest: due ?? newest };
    // The embedded store answers at once, so without this a listing would hold up extensions.
    await this.#nextTurn();
    return { namespace, key, ...facts, ...judgeJob(facts, { nowMs, keepMs: this.store.keepMs }, tickAfter) };
  }

  async #runOf(intent: Intent | undefined): Promise<Run | undefined> {
    const tick = intent && parseTickKey(intent.key);
    return tick && { intent, atMs: tick.atMs, isRunning: await wasRunning(intent, this.leases, this.store) };
  }

  /** Reads the first record of a job that follows a key. */
  #after({ key: keyPrefix, namespace }: IntentId, key: string): Promise<Intent | undefined> {
    return this.#first({ ...ALL, namespace, keyPrefix, after: { namespace, key } });
  }

  async #first(query: IntentQuery, ranges?: readonly KeyRange[]): Promise<Intent | undefined> {
    const one = { ...query, limit: 1 };
    const { intents, next } = await (ranges ? listWithin(this.store, one, ranges) : this.store.list(one));
    return intents[0] ?? (next && (await this.#first({ ...query, after: next }, ranges)));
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

/** Orders a missing id last. */
function compareOptional(one: IntentId | undefined, other: IntentId | undefined): number {
  return one && other ? compareIds(one, other) : Number(!one) - Number(!other);
}
