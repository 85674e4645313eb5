import { throwIfAborted } from '../arguments/validation.js';
import { InvalidArgumentError, UnavailableError } from '../errors.js';
import { SystemClock } from '../runtime/system-clock.js';
import { Cancellation } from './cancellation.js';
import { beginWithConnectionCheck } from './connection-check.js';
import { type Database, run } from './database.js';
import { connectUnlessAborted, interrupt } from './interrupt.js';
import { adapterError, isConnectionLoss, sqlState, staleError } from './sql-error.js';
import { type Step, TransactionScope } from './transaction-scope.js';

const ISOLATION_LEVELS = ['read committed', 'repeatable read', 'serializable'] as const;
/** Lets Holdfast's SQL functions tell a transaction from autocommit. */
const MARK = "set local holdfast.guard = 'on'";
const MAX_TIMEOUT_MS = 2 ** 31 - 1;
const CLOCK = new SystemClock();

/** Options of a transaction that completes an idempotent operation. */
export interface TransactionOptions {
  /**
   * Ends the transaction when a statement, or a pause between two, takes longer. Default: the lease's TTL, or without a
   * lease the database's settings.
   */
  readonly withinMs?: number | undefined;
  /** The isolation level. Default: the database's setting. */
  readonly isolation?: (typeof ISOLATION_LEVELS)[number] | undefined;
  /**
   * Ends the wait for a connection, stops a running statement and rolls the transaction back. The call then rejects
   * with the signal's reason, once its function has settled. An abort is ignored after the commit has been sent.
   */
  readonly signal?: AbortSignal | undefined;
}

/** The part of a pg pool that a transaction needs. */
export interface Pool<Client extends PooledClient> {
  connect(): Promise<Client>;
  /**
   * Never called. TypeScript infers from the last overloads, and the last `connect` of a pg pool takes a callback and
   * returns nothing. A pool with only the first form still fits.
   */
  connect(callback: never): unknown;
}

/** A connection from a `Pool`, such as pg's `PoolClient`. */
export interface PooledClient {
  query(text: string): PromiseLike<unknown>;
  release(broken?: boolean): void;
  on?(event: 'error', listener: (error: Error) => void): unknown;
  off?(event: 'error', listener: (error: Error) => void): unknown;
}

/** The state of a transaction that Holdfast begins and commits. */
export interface ManagedTransaction {
  isCommitted: boolean;
  commitError?: unknown;
  /** Statements that record the work's outcome for its idempotency key. They are sent together with the commit. */
  readonly completions: { readonly statement: string; readonly step?: Step }[];
  readonly cancellation: Cancellation;
  markStep(): Step;
}

const MANAGED = new WeakMap<object, ManagedTransaction>();

/** Returns the transaction of a client, or `undefined` if the application manages it. */
export function managedTransaction(client: Database): ManagedTransaction | undefined {
  return MANAGED.get(client);
}

/**
 * Runs `work` in a transaction on a pooled connection and commits it, for `fencedTransaction` and `once`. `opening`
 * returns the first statements, such as the fencing check. It is called only when a connection is available, because a
 * lease can be lost during that wait. `work` receives the result of the last opening statement.
 */
export async function inTransaction<Client extends PooledClient, Result>(
  pool: Pool<Client>,
  options: TransactionOptions,
  opening: () => readonly string[],
  work: (client: Client, transaction: ManagedTransaction, opened: unknown) => PromiseLike<Result> | Result,
): Promise<Result> {
  const begin = beginStatements(options);
  const client = await takeClient(pool, options.signal);
  const scope = new TransactionScope(client);
  let isBroken = false;
  // The next statement reports a lost connection. Without a listener, pg's event would end the process.
  const onLoss = (error: Error): void => void CLOCK.atTurnEnd(() => scope.cursors.fail(error));
  client.on?.('error', onLoss);
  const release = (isReusable: boolean): void => {
    client.release(!isReusable);
    client.off?.('error', onLoss);
    if (!isReusable) onLoss(new Error('Connection terminated'));
  };
  // A cancellation frees the connection at once, even if the work is waiting for something else.
  const cancellation = new Cancellation(() => {
    scope.cancel();
    interrupt(client).then(release, () => release(false));
  });
  const transaction: ManagedTransaction = {
    isCommitted: false,
    completions: [],
    cancellation,
    markStep: () => scope.markStep(),
  };
  try {
    cancellation.watch(options.signal);
    const opened = await beginWithConnectionCheck(pool, begin, opening(), (statements) => {
      cancellation.throwIfCancelled();
      return runTogether(client, statements);
    });
    cancellation.throwIfCancelled();
    MANAGED.set(scope.client, transaction);
    const result = await work(scope.client, transaction, opened);
    cancellation.throwIfCancelled();
    // From here on, the caller must learn the real outcome.
    cancellation.disable();
    // `close` refuses further queries from the work, and returns false if the work has already rolled back.
    if (!scope.close()) {
      throw new Error(
        `the transaction was rolled back${scope.isMismatched ? ', because a nested one failed' : ' by the work'}`,
      );
    }
    await commit(client, transaction);
    return result;
  } catch (error) {
    cancellation.throwIfCancelled();
    scope.close();
    // The signal can still end this wait, which lasts forever behind a cursor that the work has left open.
    await client.query('rollback').then(undefined, () => {
      isBroken = true;
    });
    throw error;
  } finally {
    cancellation.disable();
    MANAGED.delete(scope.client);
    if (!cancellation.isCancelled) release(!isBroken);
  }
}

/** Takes a connection from the pool. A pg client and a TypeORM data source have a `connect` of another meaning. */
async function takeClient<Client extends PooledClient>(pool: Pool<Client>, signal?: AbortSignal): Promise<Client> {
  throwIfAborted(signal);
  try {
    const client = await connectUnlessAborted<Client>(pool, signal);
    if (typeof client?.release === 'function') return client;
  } catch (error) {
    if (!/already (been connected|established)/.test(String(error))) throw error;
  }
  throw new TypeError('pg pool required: with anything else, call fence or attempt.complete in your own transaction');
}

/** Sends statements in one round trip and returns the last result. */
async function runTogether(client: PooledClient, statements: readonly string[]): Promise<unknown> {
  const results = await client.query(statements.join('; '));
  return Array.isArray(results) ? results.at(-1) : results;
}

async function commit(client: PooledClient, transaction: ManagedTransaction): Promise<void> {
  const completions = transaction.completions.filter(({ step }) => !step?.isUndone).map(({ statement }) => statement);
  // The rest of the work would commit without a record, and a retry would repeat it.
  if (completions.length === 0 && transaction.completions.length > 0)
    throw new Error('the transaction was rolled back, because a nested one failed after attempt.complete');
  try {
    const result = await runTogether(client, [...completions, 'commit']);
    // PostgreSQL answers the commit of a failed transaction with this tag instead of an error.
    transaction.isCommitted = (result as { command?: string } | undefined)?.command !== 'ROLLBACK';
  } catch (error) {
    // 25P02 means that an earlier statement had failed the transaction, which is reported below.
    if (sqlState(error) !== '25P02') {
      transaction.commitError = staleError(error) ?? unconfirmed(error, transaction) ?? error;
      throw transaction.commitError;
    }
  }
  if (!transaction.isCommitted)
    throw new Error('the transaction was rolled back, because one of its statements failed');
}

/** Returns a retryable error for an unanswered commit, but only if an idempotency record makes a retry safe. */
function unconfirmed(cause: unknown, { completions }: ManagedTransaction): Error | undefined {
  if (completions.length === 0 || (sqlState(cause) !== undefined && !isConnectionLoss(cause))) return undefined;
  return new UnavailableError(`commit not confirmed: retry with the same key (${String(cause)})`, { cause });
}

/** Validates the options and builds the statements that start a transaction. */
export function beginStatements(options: TransactionOptions): readonly string[] {
  const { isolation } = options;
  if (isolation !== undefined && !ISOLATION_LEVELS.includes(isolation)) {
    const limit = ISOLATION_LEVELS.join(', ');
    throw new InvalidArgumentError(`invalid isolation: use one of ${limit}`, { field: 'isolation', limit });
  }
  const begin = isolation === undefined ? 'begin' : `begin isolation level ${isolation}`;
  return [begin, ...settings(options)];
}

/**
 * Sends `MARK`, the timeouts and `further` settings in a transaction that the application manages. Each is a query of
 * its own: sent together with a later call, it would form an implicit transaction, and the check against autocommit
 * would pass. `set_config` is avoided because it can pin a connection at a proxy.
 */
export async function markTransaction(
  database: Database,
  options: TransactionOptions,
  further: readonly string[] = [],
): Promise<void> {
  const statements = [...settings(options), ...further];
  try {
    for (const statement of statements) await run(database, statement);
  } catch (error) {
    throw adapterError(error);
  }
}

function settings({ withinMs }: TransactionOptions): readonly string[] {
  if (withinMs === undefined) return [MARK];
  return [MARK, ...timeoutStatements(withinMs, 'statement_timeout', 'idle_in_transaction_session_timeout')];
}

/** Builds the statements that set timeouts for the rest of a transaction. */
export function timeoutStatements(limitMs: number, ...names: readonly string[]): readonly string[] {
  // PostgreSQL would take 0 as no limit.
  const ms = Math.min(Math.max(1, Math.floor(limitMs)), MAX_TIMEOUT_MS);
  if (Number.isNaN(ms)) {
    throw new InvalidArgumentError('invalid withinMs: give a number of milliseconds', { field: 'withinMs' });
  }
  return names.map((name) => `set local ${name} = ${ms}`);
}
