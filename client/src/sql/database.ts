import { sqlState } from './sql-error.js';
import { raising } from './sql-text.js';

/** Runs a statement without parameters: a pg client, or an adapter function that calls another library. */
export type Database = { query(text: string): PromiseLike<unknown> } | ((text: string) => PromiseLike<unknown>);

const PROBE = raising(
  'Holdfast is testing a query adapter; return the query result from the adapter to skip this test',
);
const INSTALL_LOCK = "pg_advisory_xact_lock(hashtextextended('holdfast install', 2))";
/** Duplicate object, deadlock and "tuple concurrently updated". */
const INSTALL_CONFLICT = /^(23505|42P0[67]|42710|42723|40|XX000)/;
const INSTALL_RETRIES = 5;

/** Refuses a library's own object in place of an adapter. */
export function checkDatabase(database: Database): void {
  // The objects of Prisma 8 have a `query` method, but it takes no text.
  if (typeof database === 'object' && database !== null && 'orm' in database && 'raw' in database) {
    throw new TypeError('query adapter missing: for Prisma 8, pass prismaAdapter(db) or prismaAdapter(tx)');
  }
  // The objects of Knex and postgres.js are functions, which would take a statement for the name of a table.
  const isValid =
    typeof database === 'function'
      ? !('raw' in database || 'unsafe' in database)
      : typeof database?.query === 'function';
  if (isValid) return;
  throw new TypeError(
    'query adapter missing: for a library other than pg, pass a function that runs a statement, ' +
      'such as (text) => db.execute(sql.raw(text))',
  );
}

/** Whether statements are known to run outside any transaction. A `query` method proves nothing: ORMs have one too. */
export function isPgPool(database: Database): boolean {
  return 'totalCount' in database && 'idleCount' in database;
}

export function run(database: Database, text: string): PromiseLike<unknown> {
  checkDatabase(database);
  return typeof database === 'function' ? database(text) : database.query(text);
}

/** Extracts the rows from a library's query result. */
export function rowsOf<Row>(result: unknown): readonly Row[] {
  const rows = typeof result === 'object' && result !== null && 'rows' in result ? result.rows : result;
  return Array.isArray(rows) ? rows : [];
}

/**
 * Calls a SQL function in the application's transaction and verifies that the adapter executed it. Query builders are
 * lazy, so an adapter can return without having sent anything.
 */
export async function callVerified(transaction: Database, call: string): Promise<void> {
  // Some libraries cannot decode a column of type void.
  const pending = run(transaction, `select 1 from ${call}`);
  const result = await pending;
  // The statement yields one row. An adapter may return the rows, or just the number 1, such as a row count.
  if (result === 1 || rowsOf(result).length > 0) return;
  // Awaiting a plain value gives that same value. An adapter that returned no promise cannot have waited for the
  // statement. One that returned a promise may just discard results, which `reportsErrors` tests.
  const isPromise = pending !== result;
  if (isPromise && (await reportsErrors(transaction))) return;
  throw new TypeError(
    'query adapter did not run the statement: execute it and return the result, as in (text) => trx.raw(text)',
  );
}

/** Tests an adapter that discards results: it must reject a statement that always fails. */
async function reportsErrors(transaction: Database): Promise<boolean> {
  await run(transaction, 'savepoint holdfast_probe');
  try {
    await run(transaction, PROBE);
    return false;
  } catch {
    await run(transaction, 'rollback to savepoint holdfast_probe');
    await run(transaction, 'release savepoint holdfast_probe');
    return true;
  }
}

const INSTALL_ROLE =
  'run installGuard and installRecords as the role of your migrations, which needs CREATE on the database and must ' +
  'own their schemas, and grant other roles access: see "The schema" in docs/guides/fencing.md';

/** Applies a schema under an advisory lock. Retries conflicts with migrations, which do not lock. */
export async function installSchema(database: Database, schema: string): Promise<void> {
  // Prisma accepts only one statement per query.
  const block = `do $install$ begin perform ${INSTALL_LOCK}; execute $schema$${schema}$schema$; end $install$`;
  for (let retries = 0; ; retries += 1) {
    try {
      await run(database, block);
      return;
    } catch (error) {
      // The driver's error keeps its class and code, on which programs may rely.
      if (sqlState(error) === '42501' && error instanceof Error) {
        const message = `${error.message}; ${INSTALL_ROLE}`;
        Object.assign(error, { stack: error.stack?.replace(error.message, () => message), message });
      }
      if (retries === INSTALL_RETRIES || !INSTALL_CONFLICT.test(sqlState(error) ?? '')) throw error;
    }
  }
}
