import { invariant } from '../../../core/invariant.js';
import type { Clock, Timer } from '../../../core/ports/index.js';
import type { Intent, IntentAttempt, IntentId, IntentOutcome } from '../../../idempotency/intent.js';
import { begin, type Decision, finish, reopen, settle } from '../../../idempotency/intent-rules.js';
import {
  type BeginOptions,
  type BeginResult,
  type Inserted,
  type IntentPage,
  type IntentQuery,
  type IntentStore,
  IntentsUnavailableError,
  type JobStore,
  type NewestRecords,
  type Settled,
} from '../../../idempotency/intent-store.js';
import { parseTickKey, pastJob } from '../../../idempotency/job-entry.js';
import { EmbeddedJobs } from './embedded-jobs.js';
import {
  type IntentChange,
  type IntentLog,
  indexTimeOf,
  type JobChange,
  OWN_KEEP_BASE_MS,
  type StoredJob,
} from './intent-log.js';

/** Expired intents deleted per write, which takes a few milliseconds. */
const PURGE_BATCH = 500;
const SWEEP_EVERY_MS = 10_000;
/** The sweep interval while a backlog may remain. */
const BUSY_SWEEP_MS = 50;

export interface EmbeddedIntentsOptions {
  readonly log: IntentLog;
  readonly clock: Pick<Clock, 'wallMs' | 'after' | 'atTurnEnd'>;
  /** How long a finished intent is kept before it expires. */
  readonly keepMs: number;
  /** Called once if a write fails. The state on disk is then unknown until a restart. */
  readonly onFailure: (error: Error) => void;
}

/** Changes that become durable together. */
class Batch {
  readonly changes = new Map<string, IntentChange>();
  readonly jobs: JobChange[] = [];
  readonly durable: Promise<void>;
  resolve: () => void = () => undefined;
  reject: (error: Error) => void = () => undefined;

  constructor() {
    this.durable = new Promise((resolve, reject) => {
      this.resolve = resolve;
      this.reject = reject;
    });
    // Avoid an unhandled rejection when no caller is waiting.
    this.durable.catch(() => undefined);
  }
}

/**
 * Stores intents on local disk. An intent is the record of an idempotency key: its latest attempt and, once finished,
 * its outcome. Changes made in one event loop turn, or during a write, are committed together.
 */
export class EmbeddedIntents implements IntentStore {
  readonly jobs: JobStore;
  /** The batch that is being written, and the batch that collects new changes meanwhile. */
  #writing: Batch | undefined;
  #upcoming: Batch | undefined;
  #sweep: Timer | undefined;
  #failure: string | undefined;

  constructor(private readonly options: EmbeddedIntentsOptions) {
    const readJobs = (): Iterable<StoredJob> => this.#openLog().jobs?.() ?? [];
    this.jobs = new EmbeddedJobs(
      options.clock,
      readJobs,
      (changes) => this.#writeJobs(changes),
      async (query) => this.#newestRecords(query),
    );
    this.#sweepAfter(BUSY_SWEEP_MS);
  }

  get keepMs(): number {
    return this.options.keepMs;
  }

  async find(id: IntentId): Promise<Intent | undefined> {
    const { answer } = await this.#decide(id, (known) => ({ answer: known }));
    return answer;
  }

  async begin(attempt: IntentAttempt, beginning: BeginOptions): Promise<BeginResult> {
    const nowMs = this.options.clock.wallMs();
    const { answer, after } = await this.#decide(attempt, (known) => begin(known, attempt, beginning, nowMs));
    if (after === undefined) throw new Error('an intent that was begun is not recorded');
    return { state: answer, intent: after };
  }

  async finish(attempt: IntentAttempt, outcome: IntentOutcome | undefined): Promise<boolean> {
    const nowMs = this.options.clock.wallMs();
    return (await this.#decide(attempt, (known) => finish(known, attempt, outcome, nowMs))).answer;
  }

  /** Like `finish`, but on behalf of an earlier attempt that never finished. */
  async settle(attempt: IntentAttempt, outcome: IntentOutcome | undefined): Promise<Settled> {
    const nowMs = this.options.clock.wallMs();
    const rule = (known: Intent | undefined) => settle(known, attempt, outcome, nowMs);
    const { answer: settled, before } = await this.#decide(attempt, rule);
    return { settled, before };
  }

  async reopen(attempt: IntentAttempt, clientName: string, failedLeaseId: string): Promise<void> {
    const nowMs = this.options.clock.wallMs();
    await this.#decide(attempt, (known) => reopen(known, attempt, clientName, failedLeaseId, nowMs));
  }

  /** Imports an intent from another store. Never overwrites an existing intent. */
  async insert(intent: Intent): Promise<Inserted> {
    const { answer } = await this.#decide<Inserted>(intent, (existing) => {
      if (existing !== undefined) return { answer: { existing } };
      return this.#isExpired(intent) ? { answer: 'expired' } : { answer: 'imported', next: { intent } };
    });
    return answer;
  }

  /** Lists the committed intents. Writes in flight may be missing. */
  async list(query: IntentQuery): Promise<IntentPage> {
    return intentPage(this.#openLog(), query, (intent) => this.#isExpired(intent));
  }

  async close(): Promise<void> {
    this.#sweep?.cancel();
    while (this.#writing !== undefined || this.#upcoming !== undefined) {
      await (this.#writing ?? this.#upcoming)?.durable.catch(() => undefined);
    }
    this.#failure ??= 'the server is stopping';
  }

  #newestRecords(query: IntentQuery): readonly NewestRecords[] {
    const found: NewestRecords[] = [];
    while (found.length < query.limit) {
      const { intents } = intentPage(
        this.#openLog(),
        { ...query, after: found.at(-1) ?? query.after, limit: 2 },
        () => false,
      );
      if (intents[0] === undefined) break;
      const [namespace, key] = [intents[0].namespace, pastJob(intents[0].key)];
      const records = intents.filter((each) => each.namespace === namespace && pastJob(each.key) === key);
      found.push({ namespace, key, records: records.filter((each) => !this.#isExpired(each)) });
    }
    return found;
  }

  /**
   * Applies a rule to an intent. The rule returns an `answer`, and `next` if the record must change. Resolves once the
   * state that the rule read or wrote is durable.
   */
  async #decide<Answer>(
    id: IntentId,
    rule: (known: Intent | undefined) => Decision<Answer>,
  ): Promise<{ readonly answer: Answer; readonly before: Intent | undefined; readonly after: Intent | undefined }> {
    const log = this.#openLog();
    const name = nameOf(id);
    const changed = this.#upcoming?.changes.get(name) ?? this.#writing?.changes.get(name);
    const stored = changed === undefined ? log.read(id) : changed.intent;
    const before = stored === undefined || this.#isExpired(stored) ? undefined : stored;
    const { answer, next } = rule(before);
    if (next !== undefined) {
      this.#checkOpen(before, next.intent);
      // The log needs the end time of the record on disk, so a second change in one batch keeps that of the first.
      const first = this.#upcoming?.changes.get(name);
      this.#change(name, {
        id,
        intent: next.intent,
        endedAtMs: first === undefined ? indexTimeOf(stored) : first.endedAtMs,
      });
    }
    await this.#durable(name);
    return { answer, before, after: next === undefined ? before : next.intent };
  }

  /** Stops the store if a finished intent would change, since its work could then run twice (guarantee S7). */
  #checkOpen(before: Intent | undefined, after: Intent | undefined): void {
    // An operator may delete an intent with its own retention period.
    if (before?.keepMs !== undefined && after === undefined) return;
    // A failed tick may be rerun.
    if (before?.end?.outcome.kind === 'failed' && after && !after.end && parseTickKey(before.key)) return;
    try {
      invariant(before?.end === undefined, 'S7', () => `${before?.key} would end twice`);
    } catch (error) {
      this.#fail(error instanceof Error ? error : new Error(String(error)));
      throw error;
    }
  }

  #openLog(): IntentLog {
    if (this.#failure !== undefined) throw new IntentsUnavailableError(this.#failure);
    return this.options.log;
  }

  async #writeJobs(changes: readonly JobChange[]): Promise<void> {
    this.#openLog();
    if (changes.length === 0) return;
    this.#nextBatch().jobs.push(...changes);
    await durable(this.#upcoming);
  }

  #change(name: string, change: IntentChange): void {
    this.#nextBatch().changes.set(name, change);
  }

  #nextBatch(): Batch {
    if (this.#upcoming === undefined) {
      this.#upcoming = new Batch();
      if (this.#writing === undefined) this.options.clock.atTurnEnd(() => void this.#write());
    }
    return this.#upcoming;
  }

  #durable(name: string): Promise<void> {
    return durable([this.#upcoming, this.#writing].find((each) => each?.changes.has(name) === true));
  }

  async #write(): Promise<void> {
    for (let batch = this.#upcoming; batch !== undefined; batch = this.#upcoming) {
      this.#writing = batch;
      this.#upcoming = undefined;
      try {
        await this.options.log.write([...batch.changes.values()], batch.jobs);
        this.#writing = undefined;
        batch.resolve();
      } catch (error) {
        this.#fail(error instanceof Error ? error : new Error(String(error)));
        return;
      }
    }
  }

  /** Stops permanently after a broken invariant or a failed write. Retrying is unsafe: the disk state is unknown. */
  #fail(error: Error): void {
    this.#failure = error.message;
    this.#writing?.reject(error);
    this.#upcoming?.reject(error);
    this.#writing = undefined;
    this.#upcoming = undefined;
    this.#sweep?.cancel();
    this.options.onFailure(error);
  }

  #isExpired({ end, keepMs = this.options.keepMs }: Intent): boolean {
    return end !== undefined && end.atMs + keepMs <= this.options.clock.wallMs();
  }

  #sweepAfter(ms: number): void {
    this.#sweep = this.options.clock.after(ms, () => {
      if (this.#failure !== undefined) return;
      this.#sweepAfter(this.#forget() < PURGE_BATCH ? SWEEP_EVERY_MS : BUSY_SWEEP_MS);
    });
  }

  /** Deletes a batch of expired intents, oldest first, and returns their number. */
  #forget(): number {
    const { log, clock, keepMs } = this.options;
    let count = 0;
    for (const [fromMs, toMs] of [
      [0, clock.wallMs() - keepMs],
      [OWN_KEEP_BASE_MS, OWN_KEEP_BASE_MS + clock.wallMs()],
    ] as const) {
      for (const { id, endedAtMs } of log.finishedBy(toMs, fromMs)) {
        const name = nameOf(id);
        const isChanging = this.#upcoming?.changes.has(name) === true || this.#writing?.changes.has(name) === true;
        // A server that knows only the first part of the index may have replaced the intent, and left its entry.
        const stored = fromMs === 0 ? undefined : readUnlessDamaged(log, id);
        const intent = indexTimeOf(stored) === endedAtMs ? undefined : stored;
        if (!isChanging) this.#change(name, { id, intent, endedAtMs });
        count += 1;
        if (count === PURGE_BATCH) return count;
      }
    }
    return count;
  }
}

function readUnlessDamaged(log: IntentLog, id: IntentId): Intent | undefined {
  try {
    return log.read(id);
  } catch {
    return undefined;
  }
}

async function durable(batch: Batch | undefined): Promise<void> {
  try {
    await batch?.durable;
  } catch (error) {
    throw new IntentsUnavailableError(error instanceof Error ? error.message : String(error), { cause: error });
  }
}

/** Builds a map key. Neither part can contain the separator. */
function nameOf({ namespace, key }: IntentId): string {
  return `${namespace}\u0000${key}`;
}

/** A page ends early after reading this many bytes, which bounds its latency. */
const MAX_BYTES_READ = 1_024 * 1_024;
/** Appended to a namespace to seek past all its keys. It sorts just after the key separator. */
const PAST_KEYS = '\u0001';
/** Appended to a key to get its immediate successor in sort order. */
const NEXT = '\u0000';

/** Reads one page of a listing of intents (idempotency records) from the log, skipping expired ones. */
function intentPage(log: IntentLog, query: IntentQuery, isExpired: (intent: Intent) => boolean): IntentPage {
  const { namespace, keyPrefix, unfinished, after, limit } = query;
  const intents: Intent[] = [];
  let last = after;
  let readBytes = 0;
  let start: IntentId | undefined =
    after === undefined ? { namespace, key: keyPrefix } : { ...after, key: `${after.key}${NEXT}` };
  // Each pass is one seek. An empty `namespace` selects all namespaces, and each needs its own seek to the prefix.
  while (start !== undefined) {
    const from: IntentId = start;
    start = undefined;
    for (const { intent, bytes } of log.from(from, unfinished)) {
      if (namespace !== '' && intent.namespace !== namespace) break;
      if (!intent.key.startsWith(keyPrefix)) {
        start = nextSeek(intent, query);
        break;
      }
      if (intents.length === limit || readBytes > MAX_BYTES_READ) return { intents, next: last };
      readBytes += bytes;
      last = { namespace: intent.namespace, key: intent.key };
      // An intent without an `end` is unfinished and always listed. The `unfinished` filter hides all other intents.
      if (intent.end === undefined || !(unfinished || isExpired(intent))) intents.push(intent);
    }
  }
  return { intents, next: undefined };
}

/** Returns where to seek after a key that lacks the prefix, or `undefined` if no later key can match. */
function nextSeek({ namespace, key }: IntentId, query: IntentQuery): IntentId | undefined {
  if (Buffer.compare(Buffer.from(key), Buffer.from(query.keyPrefix)) < 0) return { namespace, key: query.keyPrefix };
  return query.namespace === '' ? { namespace: `${namespace}${PAST_KEYS}`, key: '' } : undefined;
}
