import { InProgressError, InvalidArgumentError, UnavailableError } from '../errors.js';
import type {
  BeginOptions,
  IntentAttempt,
  IntentFailure,
  IntentKey,
  IntentRecord,
  IntentResult,
  TransactionalRecords,
} from '../once/records.js';
import { CALL, type Database, run, staleError } from './database.js';
import { GatheredCalls } from './gathered-calls.js';
import { RECORDS_SCHEMA } from './records-schema.js';
import { fateOf } from './transaction.js';

const DEFAULT_KEEP_DAYS = 7;
const DAY_MS = 86_400_000;
/** Whoever has no answer yet has to find it. */
const MIN_KEEP_MS = 60_000;
const MAX_RESULT_BYTES = 65_536;
/** After so many beginnings, twice as many expired records are looked for. */
const BEGINNINGS_PER_PURGE = 500;

export interface PostgresRecordsOptions {
  /** How long a finished record is kept, and its answer repeated, in milliseconds, at least a minute. Default: 7 days. */
  readonly keepMs?: number | undefined;
}

/** Makes or renews what `postgresRecords` needs in a database, in the schema `holdfast_once`. */
export async function installRecords(database: Database): Promise<void> {
  await run(database, RECORDS_SCHEMA);
}

/**
 * Records of `once` in a PostgreSQL database of yours: a pool of pg, or a function that runs a statement outside of any transaction and
 * returns what its library does. `installRecords` prepares the database.
 */
export function postgresRecords(database: Database, options: PostgresRecordsOptions = {}): TransactionalRecords {
  const { keepMs = DEFAULT_KEEP_DAYS * DAY_MS } = options;
  if (!Number.isSafeInteger(keepMs) || keepMs < MIN_KEEP_MS) {
    const limit = `whole milliseconds, at least ${MIN_KEEP_MS}`;
    throw new InvalidArgumentError(`keepMs is ${keepMs}; it must be ${limit}`, { field: 'keepMs', limit });
  }
  const statements = STATEMENTS.get(database) ?? new Statements(database);
  STATEMENTS.set(database, statements);
  return new PostgresRecords(statements, keepMs);
}

/** What goes to one database is gathered, whoever has made records for it, and how often. */
const STATEMENTS = new WeakMap<Database, Statements>();

interface Beginning {
  readonly row: Row;
  readonly takeOver: boolean;
}

/** A record as its table has it; times are ISO 8601. */
interface Row {
  readonly namespace: string;
  readonly key: string;
  readonly attempt: string;
  readonly token: number | string;
  readonly client?: string;
  readonly fingerprint?: string;
  readonly begun_at?: string;
  readonly state?: 'begun' | 'done' | 'failed';
  readonly finished_at?: string | null;
  readonly result?: string | null;
  readonly message?: string | null;
}

class Statements {
  readonly found = new GatheredCalls<IntentKey, Row | undefined>((keys) => this.#find(keys));
  readonly begun = new GatheredCalls<Beginning, Row | undefined>((beginnings) => this.#begin(beginnings));
  #beginnings = 0;

  constructor(private readonly database: Database) {}

  async #find(keys: readonly IntentKey[]): Promise<readonly (Row | undefined)[]> {
    return inOrder(keys, (await this.ask(`find(${jsonLiteral(keys)})`)) as readonly Row[]);
  }

  async #begin(beginnings: readonly Beginning[]): Promise<readonly (Row | undefined)[]> {
    this.#beginnings += beginnings.length;
    if (this.#beginnings >= BEGINNINGS_PER_PURGE) {
      this.#beginnings = 0;
      // Nobody waits for it, and the next one makes up for its failures.
      void this.ask(`purge(${2 * BEGINNINGS_PER_PURGE})`).catch(() => undefined);
    }
    const rows = beginnings.map(({ row }) => row);
    const durable = beginnings.some(({ takeOver }) => !takeOver);
    return inOrder(rows, (await this.ask(`begin(${jsonLiteral(rows)}, ${durable})`)) as readonly Row[]);
  }

  /** Calls a function of the schema, and once more where a connection was broken: each may be repeated. */
  async ask(call: string): Promise<unknown> {
    const text = `select holdfast_once.${call}::text as answer`;
    const first = await this.#run(text).catch((error: unknown) => {
      if (isPassing(error)) return undefined;
      throw explained(error);
    });
    if (first !== undefined) return first.answer;
    try {
      return (await this.#run(text)).answer;
    } catch (error) {
      throw explained(error);
    }
  }

  async #run(text: string): Promise<{ readonly answer: unknown }> {
    return { answer: JSON.parse(answerOf(await run(this.database, text))) };
  }
}

class PostgresRecords implements TransactionalRecords {
  readonly maxResultBytes = MAX_RESULT_BYTES;

  constructor(
    private readonly statements: Statements,
    private readonly keepMs: number,
  ) {}

  async find({ key, namespace }: IntentKey): Promise<IntentRecord | undefined> {
    const row = await this.statements.found.call({ namespace, key });
    return row === undefined ? undefined : recordOf(row);
  }

  async begin(attempt: IntentAttempt, options: BeginOptions): Promise<IntentRecord> {
    const { clientName, fingerprint, takeOver } = options;
    const row = { ...rowOf(attempt), client: clientName, fingerprint };
    const begun = await this.statements.begun.call({ row, takeOver });
    if (begun?.attempt === attempt.attemptId) return recordOf(begun, attempt);
    return recordOf((await this.statements.ask(`resume(${jsonLiteral(row)}, ${takeOver})`)) as Row, attempt);
  }

  async complete(attempt: IntentAttempt, result: IntentResult): Promise<boolean> {
    return (await this.statements.ask(`finish(${this.#completion(attempt, result)})`)) as boolean;
  }

  async fail(attempt: IntentAttempt, failure: IntentFailure | undefined): Promise<boolean> {
    const row = rowOf(attempt);
    const call =
      failure === undefined
        ? `forget(${jsonLiteral(row)})`
        : `finish(${this.#ending({ ...row, state: 'failed', message: failure.message, result: failure.json ?? null })})`;
    return (await this.statements.ask(call)) as boolean;
  }

  async completeWithin(transaction: Database, attempt: IntentAttempt, result: IntentResult): Promise<() => boolean> {
    const complete = `holdfast_once.complete(${this.#completion(attempt, result)})`;
    const fate = fateOf(transaction);
    if (fate !== undefined) {
      fate.last.push(`select ${complete}`);
      return () => fate.isCommitted;
    }
    // Two statements, because only in a transaction does the second one see what the first has set.
    await run(transaction, "select set_config('holdfast.guard', 'on', true)");
    try {
      await run(transaction, `${CALL}${complete}`);
    } catch (error) {
      throw staleError(error) ?? explained(error);
    }
    return () => false;
  }

  #completion(attempt: IntentAttempt, result: IntentResult): string {
    const told = 'missing' in result ? { message: result.missing } : { result: result.json ?? null };
    return this.#ending({ ...rowOf(attempt), state: 'done', ...told });
  }

  #ending(row: Row): string {
    return `${jsonLiteral(row)}, interval '${this.keepMs} milliseconds'`;
  }
}

function rowOf({ attemptId, key, namespace, token }: IntentAttempt): Row {
  return { namespace, key, attempt: attemptId, token: String(token) };
}

/** A record for `once`; `own` is the attempt that has asked. */
function recordOf(row: Row, own?: IntentAttempt): IntentRecord {
  const { attempt: attemptId, begun_at, fingerprint = '', finished_at, message, result, state, token } = row;
  const common = { fingerprint, begunAt: new Date(begun_at ?? 0), attemptId };
  const finishedAt = new Date(finished_at ?? 0);
  if (state === 'failed') {
    return { ...common, state, finishedAt, failure: { message: message ?? '', json: result ?? undefined } };
  }
  if (state === 'done') {
    const missing = message ?? undefined;
    return {
      ...common,
      state,
      finishedAt,
      result: missing === undefined ? { json: result ?? undefined } : { missing },
    };
  }
  if (attemptId === own?.attemptId) return { ...common, state: 'new' };
  return { ...common, state: own !== undefined && BigInt(token) < own.token ? 'unknown' : 'in_progress' };
}

/** Rows come in any order, and not for every key. */
function inOrder(keys: readonly IntentKey[], rows: readonly Row[]): readonly (Row | undefined)[] {
  const name = ({ key, namespace }: IntentKey): string => JSON.stringify([namespace, key]);
  const byKey = new Map(rows.map((row) => [name(row), row]));
  return keys.map((key) => byKey.get(name(key)));
}

/** A value as a literal of type json, without a character that a query builder or a setting of the server could read otherwise. */
function jsonLiteral(value: unknown): string {
  return `convert_from(decode('${Buffer.from(JSON.stringify(value)).toString('base64')}', 'base64'), 'UTF8')::json`;
}

/** The one value of the one row, in what a library returns for a statement. */
function answerOf(result: unknown): string {
  const rows = typeof result === 'object' && result !== null && 'rows' in result ? result.rows : result;
  const row: unknown = Array.isArray(rows) ? rows[0] : undefined;
  if (typeof row === 'object' && row !== null && 'answer' in row) return String(row.answer);
  throw new TypeError('the function given to postgresRecords has to return the rows of its statement');
}

/** SQLSTATEs of what may pass: connection, resources, shutdown, deadlock, a cancelled or read-only transaction. */
const PASSING = /^(08|53|57P|40|25006)/;

function isPassing(error: unknown): boolean {
  const code = codeOf(error);
  // Without a SQLSTATE it was the connection that failed.
  return code === undefined ? error instanceof Error && !(error instanceof TypeError) : PASSING.test(code);
}

function explained(error: unknown): unknown {
  if (!(error instanceof Error)) return error;
  const code = codeOf(error);
  if (code === '55P03') {
    return new InProgressError('an earlier attempt is in the middle of its transaction', { cause: error });
  }
  if (code === '3F000' || code === '42883' || code === '42P01') {
    return new TypeError(
      `the database has no records of once, or older ones: call installRecords(pool) (${error.message})`,
      {
        cause: error,
      },
    );
  }
  return isPassing(error)
    ? new UnavailableError(`the database cannot say what is recorded: ${error.message}`, { cause: error })
    : error;
}

function codeOf(error: unknown): string | undefined {
  for (let inner = error, depth = 0; inner instanceof Error && depth < 5; inner = inner.cause, depth += 1) {
    if ('code' in inner && /^(?!E)[0-9A-Z]{5}$/.test(String(inner.code))) return String(inner.code);
  }
  return undefined;
}
