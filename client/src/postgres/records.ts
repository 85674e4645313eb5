import { InvalidArgumentError } from '../errors.js';
import { isSampled } from '../once/key.js';
import type { OutageWait } from '../once/outage-wait.js';
import type {
  BeginOptions,
  IntentAttempt,
  IntentFailure,
  IntentKey,
  IntentRecord,
  IntentResult,
  TransactionalRecords,
} from '../once/records.js';
import { callVerified, type Database, installSchema, run } from '../sql/database.js';
import { adapterError, isOutage, recordsError } from '../sql/sql-error.js';
import { jsonLiteral, raising, textLiteral } from '../sql/sql-text.js';
import { managedTransaction, markTransaction } from '../sql/transaction.js';
import { RECORDS_SCHEMA } from './gen/schemas.js';
import { type OpenTransaction, PoolStatements, RecordStatements, type Row } from './record-statements.js';

const DEFAULT_KEEP_DAYS = 7;
const DAY_MS = 86_400_000;
/** A caller that missed the reply needs time to retry. */
const MIN_KEEP_MS = 60_000;
const MAX_RESULT_BYTES = 65_536;
/** How many expired records one purge deletes. One new key in 256 triggers a purge, so purging outpaces inserts. */
const PURGE_BATCH = 1_000;

/** Options of `postgresRecords`. */
export interface PostgresRecordsOptions {
  /** How long a finished record is kept and replayed, in milliseconds; at least a minute. Default: 7 days. */
  readonly keepMs?: number | undefined;
}

/** Creates or upgrades the schema `holdfast_once`. Replicas may call this concurrently. */
export async function installRecords(database: Database): Promise<void> {
  await installSchema(database, RECORDS_SCHEMA);
}

/**
 * Keeps the records of `once` in your PostgreSQL database. Takes a pg pool, or a function that runs a statement and
 * returns its rows. If that function runs in its caller's open transaction, `once` refuses work that is neither
 * transactional nor safe to retry. Call `installRecords` first.
 */
export function postgresRecords(database: Database, options: PostgresRecordsOptions = {}): TransactionalRecords {
  return new PostgresRecords(database, options);
}

/**
 * Stores idempotency records in the application's database, by calling the SQL functions of `RECORDS_SCHEMA`. A record
 * has a key's latest attempt, which is one run of its work, and that attempt's outcome.
 */
export class PostgresRecords implements TransactionalRecords {
  readonly maxResultBytes = MAX_RESULT_BYTES;
  /** An ORM's adapter has none, because its statement could join or outlast a transaction of the application. */
  readonly withdraw: ((attempt: IntentAttempt, isAwaited?: boolean) => Promise<unknown>) | undefined;
  private readonly statements: RecordStatements;
  /** The attempts whose record was written in a transaction of the application. */
  readonly #enclosing = new WeakMap<IntentAttempt, OpenTransaction>();
  private readonly keepMs: number;

  constructor(database: Database, { keepMs = DEFAULT_KEEP_DAYS * DAY_MS }: PostgresRecordsOptions) {
    if (!Number.isSafeInteger(keepMs) || keepMs < MIN_KEEP_MS) {
      const limit = `whole milliseconds, at least ${MIN_KEEP_MS}`;
      throw new InvalidArgumentError(`keepMs is ${keepMs}; it must be ${limit}`, { field: 'keepMs', limit });
    }
    this.keepMs = keepMs;
    this.statements = RecordStatements.of(database);
    const queue = this.statements instanceof PoolStatements ? this.statements.withdrawals : undefined;
    this.withdraw = queue && ((id, isAwaited) => (isAwaited ? this.fail(id, undefined) : queue.call(rowOf(id))));
  }

  async find({ key, namespace }: IntentKey): Promise<IntentRecord | undefined> {
    const row = await this.statements.find({ namespace, key });
    return row === undefined ? undefined : recordOf(row);
  }

  async begin(attempt: IntentAttempt, options: BeginOptions): Promise<IntentRecord> {
    const { clientName, fingerprint, takeOver, repeatable = takeOver, transactional } = options;
    // The record must outlast the attempt, however short the retention is.
    const keep = transactional ? `${Math.max(this.keepMs, DAY_MS)} milliseconds` : undefined;
    const row = { ...rowOf(attempt), client: clientName, fingerprint, keep };
    const { begun, open } = await this.statements.begin({ row, repeatable });
    if (open === undefined) this.purgeSometimes(attempt);
    else if (!repeatable) throw externalWorkError(attempt.key);
    if (begun?.attempt === attempt.attemptId) return recordOf(begun, attempt);
    // `resume` inserts a missing record. It returns an existing one, and takes it over if that is requested and allowed.
    const resumed = (await this.statements.ask(`resume(${jsonLiteral(row)}, ${takeOver})`)) as Row;
    if (open !== undefined) {
      this.#enclosing.set(attempt, open);
      await this.statements.restore(open);
      // In the background, a purge could fail the transaction unnoticed, or outlast it.
      if (isSampled(attempt.key)) await this.statements.ask(`purge(${PURGE_BATCH})`);
    }
    return recordOf(resumed, attempt);
  }

  complete(attempt: IntentAttempt, result: IntentResult, wait?: OutageWait): Promise<boolean> {
    return this.#write(attempt, `finish(${this.#outcomeArguments(rowOf(attempt), result)})`, wait);
  }

  fail(attempt: IntentAttempt, failure: IntentFailure | undefined, wait?: OutageWait): Promise<boolean> {
    const row = rowOf(attempt);
    const call =
      failure === undefined ? `forget(${jsonLiteral(row)})` : `finish(${this.#outcomeArguments(row, failure)})`;
    return this.#write(attempt, call, wait);
  }

  async #write(attempt: IntentAttempt, call: string, wait: OutageWait | undefined): Promise<boolean> {
    const ask = (): Promise<unknown> => this.statements.ask(call);
    // An enclosing transaction does not survive an outage.
    const isRecorded = (await (wait && !this.#enclosing.has(attempt) ? wait.retry(ask, isOutage) : ask())) as boolean;
    await this.#keepAsynchronous(attempt);
    return isRecorded;
  }

  /** Writing an outcome turns `synchronous_commit` on if it was off, but an enclosing transaction keeps its choice. */
  async #keepAsynchronous(attempt: IntentAttempt): Promise<void> {
    const open = this.#enclosing.get(attempt);
    if (open?.settings['synchronous_commit'] === 'off') await this.statements.restore(open);
  }

  async completeWithin(transaction: Database, attempt: IntentAttempt, result: IntentResult): Promise<() => boolean> {
    const complete = `holdfast_once.complete(${this.#outcomeArguments(rowOf(attempt), result)})`;
    const open = this.#enclosing.get(attempt);
    if (open !== undefined) await run(transaction, refusalOutside(open));
    // If Holdfast manages the transaction, the statement is sent with the commit, and the commit's outcome is known.
    const managed = managedTransaction(transaction);
    if (managed !== undefined) {
      const step = managed.markStep();
      managed.completions.push({ statement: `select ${complete}`, step });
      return () => managed.isCommitted && !step.isUndone;
    }
    await markTransaction(transaction, {});
    await callVerified(transaction, complete).catch((error: unknown) => {
      throw recordsError(adapterError(error));
    });
    await this.#keepAsynchronous(attempt);
    return () => false;
  }

  /** Builds the first statement of a `postgresOnce` transaction, which tests whether another attempt has the key. */
  claimStatement({ namespace, key }: IntentKey): string {
    return `select holdfast_once.claim(${textLiteral(namespace)}, ${textLiteral(key)}) as claimed`;
  }

  /** Builds the last statement of a `postgresOnce` transaction, which records the outcome or fails the transaction. */
  sealStatement(
    attempt: IntentAttempt,
    fingerprint: string,
    outcome: IntentResult | IntentFailure,
    takeOver: boolean,
  ): string {
    return `select holdfast_once.seal(${this.#outcomeArguments({ ...rowOf(attempt), fingerprint }, outcome)}, ${takeOver})`;
  }

  /** Deletes expired records for a sample of keys. Sampling needs no counter, so short-lived processes purge too. */
  purgeSometimes({ key }: IntentKey): void {
    if (isSampled(key)) void this.statements.ask(`purge(${PURGE_BATCH})`).catch(() => undefined);
  }

  #outcomeArguments(row: Row, outcome: IntentResult | IntentFailure): string {
    const state = 'message' in outcome ? { state: 'failed', message: outcome.message } : { state: 'done' };
    const result = 'missing' in outcome ? { message: outcome.missing } : { result: outcome.json };
    return `${jsonLiteral({ ...row, ...state, ...result })}, interval '${this.keepMs} milliseconds'`;
  }
}

function externalWorkError(key: string): TypeError {
  return new TypeError(
    `once inside an open transaction: a rollback would erase the record of ${key}, and a retry would repeat its ` +
      'work. Call once outside the transaction, or keep the records at the server or on a pg pool of their own',
  );
}

/** Builds a statement that fails in any other transaction, which would wait forever for the uncommitted record. */
function refusalOutside({ id }: OpenTransaction): string {
  return raising(
    'completion in another transaction: once was called inside an open transaction. ' +
      'Complete the attempt in that transaction, or call once outside it',
    `txid_current() <> ${id} and txid_status(${id}) = 'in progress'`,
  );
}

function rowOf({ attemptId, key, namespace, token }: IntentAttempt): Row {
  return { namespace, key, attempt: attemptId, token: String(token) };
}

/** Converts a row to a record as the attempt `own` sees it. */
function recordOf(row: Row, own?: IntentAttempt): IntentRecord {
  const { attempt: attemptId, begun_at, fingerprint = '', finished_at, message, result, state, token } = row;
  const common = { fingerprint, begunAt: new Date(begun_at ?? 0), attemptId };
  const finishedAt = new Date(finished_at ?? 0);
  if (state === 'failed') {
    return { ...common, state, finishedAt, failure: { message: message ?? '', json: result ?? undefined } };
  }
  if (state === 'done') {
    // In a `done` row, the message says why the result was not kept.
    const missing = message ?? undefined;
    return {
      ...common,
      state,
      finishedAt,
      result: missing === undefined ? { json: result ?? undefined } : { missing },
    };
  }
  // Only purely transactional attempts give an unfinished row an expiry.
  const transactional = Boolean(row.expires_at);
  if (attemptId === own?.attemptId) return { ...common, state: 'new', transactional };
  const isEarlier = own !== undefined && BigInt(token) < own.token;
  return { ...common, state: isEarlier ? 'unknown' : 'in_progress', transactional };
}
