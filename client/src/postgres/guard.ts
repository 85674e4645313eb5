import { InvalidArgumentError } from '../errors.js';
import { CALL, type Database, run, runFenced } from './database.js';
import { GUARD_SCHEMA } from './guard-schema.js';
import { textLiteral } from './sql-text.js';
import { inTransaction, type Pool, type PooledClient, settings, type TransactionOptions } from './transaction.js';

/** Names and their fencing tokens: a lease, or what was told of one. */
export type Fence = GuardingLease | ReadonlyMap<string, bigint>;

/** What the guard looks at of a lease. */
export interface GuardingLease {
  readonly tokens: ReadonlyMap<string, bigint>;
  readonly mode?: 'exclusive' | 'shared';
  readonly slot?: number | undefined;
}

export interface GuardOptions extends TransactionOptions {
  /** The namespace of the names. Default: `default`. */
  readonly namespace?: string | undefined;
}

/**
 * Guards the transaction that `database` is in: from here to its end nobody else's goes past the same names, and with a token
 * below the highest seen it fails, so that it cannot be committed. Call it before you read what you are going to change.
 *
 * @throws LeaseLostError when somebody with a greater token has been here.
 */
export async function guard(database: Database, fence: Fence, options: GuardOptions = {}): Promise<void> {
  // Two statements, because only in a transaction does the second one see what the first has set.
  await run(database, settings(options));
  await runFenced(database, `${CALL}${passCall(fence, options)}`);
}

function passCall(fence: Fence, { namespace = 'default' }: GuardOptions): string {
  const entries = 'tokens' in fence ? entriesOf(fence) : [...fence];
  const names = entries.map(([name]) => textLiteral(name)).join(', ');
  const tokens = entries.map(([, token]) => BigInt(token)).join(', ');
  return `holdfast_guard.pass(array[${names}]::text[], array[${tokens}]::bigint[], ${textLiteral(namespace)})`;
}

/** The tokens of each permit rise by themselves, and so each has a name of its own here. */
function entriesOf({ mode, slot, tokens }: GuardingLease): readonly (readonly [string, bigint])[] {
  if (mode === 'shared') {
    throw new InvalidArgumentError(
      'a shared lease guards no writes, for others have it as well: write under an exclusive one',
    );
  }
  return slot === undefined ? [...tokens] : [...tokens].map(([name, token]) => [`${name} (permit ${slot})`, token]);
}

/**
 * Runs `work` in a guarded transaction of its own, on a connection from the pool, and commits it. When anything fails, nothing
 * of it has happened.
 *
 * @throws LeaseLostError when somebody with a greater token has been here; and what `work` throws.
 */
export async function guardedTransaction<Client extends PooledClient, Result>(
  pool: Pool<Client>,
  fence: Fence,
  work: (client: Client) => PromiseLike<Result> | Result,
  options: GuardOptions = {},
): Promise<Result> {
  return await inTransaction(pool, options, () => [`select ${passCall(fence, options)}`], work);
}

/** Makes or renews what the guard needs in a database, in the schema `holdfast_guard`. */
export async function installGuard(database: Database): Promise<void> {
  await run(database, GUARD_SCHEMA);
}
