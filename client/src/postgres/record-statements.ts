import type { IntentKey } from '../once/records.js';
import { MAX_WITHDRAWALS } from '../once/withdrawals.js';
import { checkDatabase, type Database, isPgPool, rowsOf, run } from '../sql/database.js';
import { adapterError, isTransient, recordsError, sqlState } from '../sql/sql-error.js';
import { jsonLiteral, textLiteral } from '../sql/sql-text.js';
import { CallBatcher } from './call-batcher.js';

/** Statements on neighboring keys can conflict if the database's default isolation is serializable. */
const SERIALIZATION_RETRIES = 30;
/** Precedes each answer, because some libraries parse any text that looks like JSON, and the results inside it too. */
const PREFIX = 'json ';
/** Records objects on the same database share their batches. */
const STATEMENTS = new WeakMap<Database, RecordStatements>();

/** A row of the records table. Times are in ISO 8601. */
export interface Row {
  readonly namespace: string;
  readonly key: string;
  readonly attempt: string;
  readonly token: number | string;
  readonly client?: string;
  readonly fingerprint?: string;
  readonly begun_at?: string;
  readonly state?: 'begun' | 'done' | 'failed';
  readonly finished_at?: string | null;
  readonly expires_at?: string | null;
  readonly result?: string | null;
  readonly message?: string | null;
}

interface Beginning {
  readonly row: Row;
  readonly repeatable: boolean;
}

/** A transaction of the application, with the settings that the schema's functions change. */
export interface OpenTransaction {
  readonly id: string;
  readonly settings: Readonly<Record<string, string>>;
}

/** The record that an insert has made, or else the application's transaction, in which nothing was inserted. */
interface BeginAnswer {
  readonly begun?: Row | undefined;
  readonly open?: OpenTransaction;
}

/** Sends the SQL calls for the idempotency records in one database. */
export abstract class RecordStatements {
  constructor(private readonly database: Database) {}

  static of(database: Database): RecordStatements {
    checkDatabase(database);
    const statements =
      STATEMENTS.get(database) ?? (isPgPool(database) ? new PoolStatements(database) : new AdapterStatements(database));
    STATEMENTS.set(database, statements);
    return statements;
  }

  abstract find(key: IntentKey): Promise<Row | undefined>;

  /** Inserts and commits the record of a new key. If the caller is in a transaction, only reports that transaction. */
  abstract begin(beginning: Beginning): Promise<BeginAnswer>;

  /** Undoes a function's changes to the settings, which would last until the application's commit. */
  async restore({ settings }: OpenTransaction): Promise<void> {
    const calls = Object.entries(settings).map(([name, value]) => `set_config('${name}', ${textLiteral(value)}, true)`);
    await this.select(`json_build_array(${calls.join(', ')})`);
  }

  /** Calls a function of the schema. */
  ask(call: string): Promise<unknown> {
    return this.select(`holdfast_once.${call}`);
  }

  protected async findAll(keys: readonly IntentKey[]): Promise<readonly (Row | undefined)[]> {
    return inOrder(keys, (await this.ask(`find(${jsonLiteral(keys)})`)) as readonly Row[]);
  }

  /** Evaluates an expression as JSON. All are idempotent, so transient failures are retried. */
  protected async select(expression: string): Promise<unknown> {
    let previous: unknown;
    for (let retries = 0; ; retries += 1) {
      try {
        return answerIn(await run(this.database, `select '${PREFIX}' || (${expression})::text as answer`));
      } catch (thrown) {
        // 25P02: the previous error has failed the application's transaction, which only the application can repeat.
        if (sqlState(thrown) === '25P02') throw previous ?? thrown;
        previous = thrown;
        const error = isPgPool(this.database) ? thrown : adapterError(thrown);
        // SQLSTATE 40001 is a serialization failure.
        const limit = sqlState(error) === '40001' ? SERIALIZATION_RETRIES : 1;
        if (retries >= limit || !isTransient(error)) throw recordsError(error);
      }
    }
  }
}

/** A pg pool runs each statement outside any transaction, so concurrent lookups and inserts can share one. */
export class PoolStatements extends RecordStatements {
  readonly #found = new CallBatcher<IntentKey, Row | undefined>((keys) => this.findAll(keys));
  readonly #begun = new CallBatcher<Beginning, Row | undefined>(async (beginnings) => {
    const rows = beginnings.map(({ row }) => row);
    return inOrder(rows, (await this.ask(beginCall(beginnings))) as readonly Row[]);
  });
  /** Background withdrawals share one connection, so that a locked table leaves the others to the application. */
  readonly withdrawals: CallBatcher<Row, void> = new CallBatcher<Row, void>(
    async (rows) => {
      await this.select(`select count(holdfast_once.forget(value)) from json_array_elements(${jsonLiteral(rows)})`);
      return [];
    },
    { inFlight: 1, waiting: MAX_WITHDRAWALS },
  );

  find(key: IntentKey): Promise<Row | undefined> {
    return this.#found.call(key);
  }

  async begin(beginning: Beginning): Promise<BeginAnswer> {
    return { begun: await this.#begun.call(beginning) };
  }
}

/**
 * An empty lookup, which makes a proxy route a statement like every other call of the schema. Pgpool-II would otherwise
 * take the statement for a read and send it to a standby, where `txid_current()` fails.
 */
const ROUTE_TO_PRIMARY = "holdfast_once.find('[]')";
const DESCRIBE_TRANSACTION = `json_build_object('id', txid_current()::text, 'settings', json_build_object(
  'synchronous_commit', current_setting('synchronous_commit'), 'lock_timeout', current_setting('lock_timeout')),
  'routing', ${ROUTE_TO_PRIMARY})`;

/**
 * Any other database may be in the application's transaction: an ORM can find one in the asynchronous context. Calls
 * are not batched, because one caller's rollback would erase the records of a whole batch. Leaving that context is no
 * remedy: if every connection is in such a transaction, a statement would wait forever for another one.
 */
class AdapterStatements extends RecordStatements {
  async find(key: IntentKey): Promise<Row | undefined> {
    return (await this.findAll([key]))[0];
  }

  async begin(beginning: Beginning): Promise<BeginAnswer> {
    // Two statements have the same transaction id only inside an open transaction.
    const first = (await this.select(DESCRIBE_TRANSACTION)) as OpenTransaction;
    const rows = (await this.select(
      `case when txid_current() = ${first.id} then 'null' else holdfast_once.${beginCall([beginning])} end`,
    )) as readonly Row[] | null;
    return rows === null ? { open: first } : { begun: rows[0] };
  }
}

function beginCall(beginnings: readonly Beginning[]): string {
  // The insert must reach the disk first if any of the work is not safe to run again.
  const durable = beginnings.some(({ repeatable }) => !repeatable);
  return `begin(${jsonLiteral(beginnings.map(({ row }) => row))}, ${durable})`;
}

function answerIn(result: unknown): unknown {
  // Sequelize returns [rows, metadata].
  const answer = rowsOf<{ answer?: unknown } | undefined>(result).flat()[0]?.answer;
  if (typeof answer === 'string' && answer.startsWith(PREFIX)) return JSON.parse(answer.slice(PREFIX.length));
  const got = typeof result === 'number' ? 'a row count' : result === undefined ? 'nothing' : 'something else';
  throw new TypeError(
    `query adapter returned no rows: the function given to postgresRecords returned ${got}. It must execute its ` +
      'statement and return the rows as objects, as in (text) => prisma.$queryRawUnsafe(text)',
  );
}

/** Rows come in any order, and not for every key. */
function inOrder(keys: readonly IntentKey[], rows: readonly Row[]): readonly (Row | undefined)[] {
  const name = ({ key, namespace }: IntentKey): string => JSON.stringify([namespace, key]);
  const byKey = new Map(rows.map((row) => [name(row), row]));
  return keys.map((key) => byKey.get(name(key)));
}
