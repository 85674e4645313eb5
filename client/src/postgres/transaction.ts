import { type Database, runFenced, staleError } from './database.js';

export interface TransactionOptions {
  /**
   * Ends the transaction when one of its statements, or a pause between two, takes longer: `lease.remainingMs()` keeps it from
   * going on for a lease that is over. Default: as the database has it.
   */
  readonly withinMs?: number | undefined;
}

/** What a pool of pg has that a transaction needs. */
export interface Pool<Client extends PooledClient> {
  connect(): Promise<Client>;
}

export interface PooledClient {
  query(text: string): PromiseLike<unknown>;
  release(broken?: boolean): void;
  on?(event: 'error', listener: (error: Error) => void): unknown;
  off?(event: 'error', listener: (error: Error) => void): unknown;
}

/** A transaction that is run here. */
export interface Fate {
  isCommitted: boolean;
  /** Statements that go with the commit, in the same message. */
  readonly last: string[];
}

/** Says the same as `settings`, and needs no plan. */
const MARK = 'set local holdfast.guard=on';

const FATES = new WeakMap<object, Fate>();

/** That of the transaction a client is in, if it is run here. */
export function fateOf(client: Database): Fate | undefined {
  return FATES.get(client);
}

/**
 * Runs `work` in a transaction on a connection from the pool, and commits it. `opening` makes its first statements once there is a
 * connection: a lease may be lost during the wait for one.
 */
export async function inTransaction<Client extends PooledClient, Result>(
  pool: Pool<Client>,
  { withinMs }: TransactionOptions,
  opening: () => readonly string[],
  work: (client: Client) => PromiseLike<Result> | Result,
): Promise<Result> {
  const client = await pool.connect();
  let broken = true;
  // The end of a connection is told by the statement that needs it; unheard, pg's event would end the process.
  const ended = (): void => undefined;
  client.on?.('error', ended);
  const fate: Fate = { isCommitted: false, last: [] };
  try {
    // One message: each is a way to the database and back.
    await runFenced(
      client,
      ['begin', MARK, ...bounds(withinMs).map((bound) => `set local ${bound}`), ...opening()].join('; '),
    );
    FATES.set(client, fate);
    const result = await work(client);
    await commit(client, fate);
    fate.isCommitted = true;
    broken = false;
    return result;
  } catch (error) {
    await client.query('rollback').then(
      () => {
        broken = false;
      },
      () => undefined,
    );
    throw error;
  } finally {
    FATES.delete(client);
    client.release(broken);
    client.off?.('error', ended);
  }
}

async function commit(client: PooledClient, { last }: Fate): Promise<void> {
  let results: unknown;
  try {
    results = await client.query([...last, 'commit'].join('; '));
  } catch (error) {
    if (last.length === 0 || !isAborted(error)) throw staleError(error) ?? error;
  }
  // Of several statements there are several results.
  if (results === undefined || isRolledBack(Array.isArray(results) ? results.at(-1) : results)) {
    throw new Error('the transaction was rolled back, because one of its statements had failed');
  }
}

/** Whether a statement was refused because an earlier one had failed. */
function isAborted(error: unknown): boolean {
  return error instanceof Error && 'code' in error && error.code === '25P02';
}

/** PostgreSQL answers the commit of a transaction in which something has failed so, and not with an error. */
function isRolledBack(result: unknown): boolean {
  return typeof result === 'object' && result !== null && 'command' in result && result.command === 'ROLLBACK';
}

/** One statement that bounds a transaction, and marks it so that our functions can tell it from autocommit. */
export function settings({ withinMs }: TransactionOptions): string {
  return `select ${['holdfast.guard=on', ...bounds(withinMs)].map(localSetting).join(', ')}`;
}

function bounds(withinMs: number | undefined): readonly string[] {
  if (withinMs === undefined) return [];
  const ms = Math.max(1, Math.floor(withinMs));
  return [`statement_timeout=${ms}`, `idle_in_transaction_session_timeout=${ms}`];
}

function localSetting(setting: string): string {
  const [name, value] = setting.split('=');
  return `set_config('${name}', '${value}', true)`;
}
