import { refuseGenerator } from '../arguments/generator-work.js';
import { kindsOf, readSequencer, type SequencerOptions } from '../arguments/sequencer.js';
import { checkSignal, throwIfAborted } from '../arguments/validation.js';
import { InvalidArgumentError, LeaseLostError, UnavailableError } from '../errors.js';
import { SystemClock } from '../runtime/system-clock.js';
import { OPTIONAL_CONNECTION_CHECK } from '../sql/connection-check.js';
import { callVerified, type Database, installSchema, run } from '../sql/database.js';
import { succeedsWithin } from '../sql/interrupt.js';
import { sqlState, staleError } from '../sql/sql-error.js';
import { raising, textLiteral } from '../sql/sql-text.js';
import {
  inTransaction,
  managedTransaction,
  markTransaction,
  type Pool,
  type PooledClient,
  type TransactionOptions,
  timeoutStatements,
} from '../sql/transaction.js';
import { GUARD_SCHEMA } from './gen/schemas.js';

/** Names and their fencing tokens: a lease, a lock handle, or a `Map`, of which nothing else is checked. */
export type Fence = GuardingLease | ReadonlyMap<string, bigint>;

/** The part of a lease that the guard reads. */
export interface GuardingLease {
  readonly tokens: ReadonlyMap<string, bigint>;
  readonly namespace?: string;
  readonly mode?: 'exclusive' | 'shared';
  readonly slot?: number | undefined;
  readonly slots?: readonly number[];
  readonly ttlMs?: number;
  /** @internal */
  noteLoss?(): void;
}

/** Options of `fence` and `fencedTransaction`. */
export interface FenceOptions extends TransactionOptions, SequencerOptions {
  /**
   * The only namespace whose rows are checked. Default: `default`, and then also the lease's namespace if it has another.
   * Tokens in a `Map` have no namespace, so pass this with them. A sequencer must have this namespace.
   */
  readonly namespace?: string | undefined;
  /**
   * Ends the transaction when a statement, a pause between two, or a pause in reading rows takes longer. Default: the
   * lease's TTL, and at most a minute for a sequencer. Tokens in a `Map` have no TTL, so pass this with them.
   */
  readonly withinMs?: number | undefined;
}

/** The timeouts that `fence` sets around the check of the tokens. */
interface Limits {
  readonly before: readonly string[];
  readonly after: readonly string[];
  /** The message of the error that ends the wait for an earlier transaction. */
  readonly timedOut: string;
}

/** A frozen predecessor can use up its limit twice: in a statement, and in the pause after it. */
const WAIT_FACTOR = 3;
const FAIL_TRANSACTION = raising('holdfast: lease lost, so this transaction cannot commit', 'true', 'HF001');
const FAIL_WITHIN_MS = 5_000;

/**
 * Checks a lease's fencing token in the transaction that `database` is in. If this client knows that the lease has
 * ended, or a later holder has used a greater token, the transaction fails and cannot commit. Call this before reading
 * the data you are going to change.
 *
 * Other guarded transactions on the same names wait until this one ends. If this process freezes, PostgreSQL ends the
 * transaction after `withinMs`.
 *
 * `lease` may also be the `sequencer` that another service has sent. `lock` or `semaphore` says what it must hold.
 *
 * `signal` cancels a transaction that Holdfast commits, such as that of `postgresOnce`. In your own transaction, it is
 * only checked before and after the wait.
 *
 * @throws InvalidArgumentError before any SQL if a sequencer is malformed, is a reader's or is for another lock.
 * @throws LeaseLostError if the lease has ended, or the guard has seen a greater token.
 * @throws UnavailableError if an earlier transaction outlasts three times the TTL, or `withinMs` if that is longer.
 */
export async function fence(database: Database, lease: Fence | string, options: FenceOptions = {}): Promise<void> {
  try {
    await passFence(database, lease, options);
  } catch (error) {
    // Unless the database has refused the token itself, a caller that catches the error could still commit.
    if (error instanceof LeaseLostError && sqlState(error) !== 'HF001') {
      // A statement that outlasts this wait is still ahead of the commit on its connection.
      await succeedsWithin(FAIL_WITHIN_MS, (async () => await run(database, FAIL_TRANSACTION))());
    }
    throw error;
  }
}

async function passFence(database: Database, lease: Fence | string, options: FenceOptions): Promise<void> {
  const { held, namespace } = resolveFence(lease, options);
  const managed = managedTransaction(database);
  if (managed === undefined) throwIfAborted(options.signal);
  else managed.cancellation.watch(checkSignal(options.signal));
  const limits = limitsOf(held, options);
  const before = managed === undefined ? [...limits.before, OPTIONAL_CONNECTION_CHECK] : limits.before;
  await passGuard(database, held, { ...options, namespace, withinMs: undefined }, { ...limits, before }).finally(() =>
    managed?.cancellation.throwIfCancelled(),
  );
  if (managed === undefined) throwIfAborted(options.signal);
}

/**
 * Runs `work` after `fence` in a transaction on a pooled connection. Commits if it returns and rolls back if it throws.
 * Rejects whenever nothing was committed, also after a `ROLLBACK` of the work.
 */
export async function fencedTransaction<Client extends PooledClient, Result>(
  pool: Pool<Client>,
  lease: Fence | string,
  work: (client: Client) => PromiseLike<Result> | Result,
  options: FenceOptions = {},
): Promise<Result> {
  const { held, namespace } = resolveFence(lease, options);
  return await runGuarded(pool, held, work, { ...options, namespace, withinMs: undefined }, limitsOf(held, options));
}

/** Reads a sequencer as a lease. With a receiver's option, any value counts as one, so that none avoids the check. */
function resolveFence(
  lease: Fence | string,
  options: FenceOptions,
): { readonly held: Fence; readonly namespace: string | undefined } {
  const isReceiver = kindsOf(options).length > 0 || 'name' in options;
  if (typeof lease === 'object' && !isReceiver) return { held: lease, namespace: options.namespace };
  const grant = readSequencer(lease, options);
  return { held: { ...grant, slot: grant.slots[0] }, namespace: grant.namespace };
}

function limitsOf(fence: Fence, { withinMs }: FenceOptions): Limits {
  const names = [...namesOf(fence)];
  if (names.length === 0) throw new InvalidArgumentError('invalid fence: give at least one name');
  const ttlMs = 'tokens' in fence ? fence.ttlMs : undefined;
  const limitMs = withinMs ?? ttlMs;
  if (limitMs === undefined || !(limitMs > 0)) {
    const text = 'invalid withinMs: give more than 0 ms; only a lease or a lock handle has a default, its TTL';
    throw new InvalidArgumentError(text, { field: 'withinMs' });
  }
  const waitMs = WAIT_FACTOR * Math.max(limitMs, ttlMs ?? 0);
  return {
    before: [
      // Only tcp_user_timeout ends a server process that is blocked in sending rows.
      ...timeoutStatements(limitMs, 'idle_in_transaction_session_timeout', 'tcp_user_timeout'),
      ...timeoutStatements(waitMs, 'statement_timeout'),
    ],
    after: timeoutStatements(limitMs, 'statement_timeout'),
    timedOut:
      `guard timed out: an earlier transaction on ${JSON.stringify(names)} outlasted the wait of at most ${waitMs} ms. ` +
      'See "A blocked guard" in the runbook',
  };
}

async function passGuard(database: Database, fence: Fence, options: FenceOptions, limits: Limits): Promise<void> {
  if (options.isolation !== undefined) {
    throw new InvalidArgumentError('guard cannot set isolation: set it where you begin the transaction', {
      field: 'isolation',
    });
  }
  // Sets a transaction-local flag, without which the SQL function refuses to run. This rules out autocommit.
  await markTransaction(database, options, limits.before);
  const endWait = warnIfBlocked(namesOf(fence));
  try {
    for (const call of passCalls(fence, options)) await callVerified(database, call);
  } catch (error) {
    throw guardError(error, fence, options, limits);
  } finally {
    endWait();
  }
  for (const statement of limits.after) await run(database, statement);
}

function namesOf(fence: Fence): Iterable<string> {
  return 'tokens' in fence ? fence.tokens.keys() : Array.from(fence, ([name]) => name);
}

function guardError(error: unknown, fence: Fence, { namespace }: FenceOptions, { timedOut }: Limits): unknown {
  // 55P03 comes from the database's own lock_timeout.
  if (['57014', '55P03'].includes(sqlState(error) ?? '')) {
    return new UnavailableError(timedOut, { cause: error });
  }
  if (sqlState(error) === 'HF005') {
    const text = `namespace missing: a token of ${JSON.stringify([...namesOf(fence)])} was recorded outside "default"`;
    const remedy = 'Pass the `namespace` of the lock together with its tokens';
    return new InvalidArgumentError(`${text}. ${remedy}`, { field: 'namespace', cause: error });
  }
  const hint = "; if this name is used in several namespaces, pass the guard's `namespace` option";
  const stale = staleError(error, namespace === undefined ? hint : '');
  if (stale !== undefined && 'tokens' in fence) fence.noteLoss?.();
  return stale ?? error;
}

/**
 * Builds the SQL calls that check the tokens. Without a `namespace` option, it checks both `default` and the lease's
 * namespace: a writer that has only tokens records them under the first, and the other SDKs under the second.
 * Checking only one would let a stale holder overwrite a successor that uses the other.
 */
function passCalls(fence: Fence, { namespace }: FenceOptions): readonly string[] {
  const [entries, own] = 'tokens' in fence ? [entriesOf(fence), fence.namespace] : [[...fence]];
  const names = entries.map(([name]) => textLiteral(name)).join(', ');
  const tokens = entries.map(([, token]) => BigInt(token)).join(', ');
  const call = (last: string): string =>
    `holdfast_guard.pass(array[${names}]::text[], array[${tokens}]::bigint[]${last})`;
  if (namespace !== undefined) return [call(`, ${textLiteral(namespace)}`)];
  // Without a namespace, the database uses `default`, and refuses a name that it knows from another one.
  if (own === undefined) return [call('')];
  return [...new Set(['default', own])].map((each) => call(`, ${textLiteral(each)}`));
}

/** Each semaphore permit has its own token sequence, and therefore its own row. */
function entriesOf({ mode, slot, slots, tokens }: GuardingLease): readonly (readonly [string, bigint])[] {
  if (mode === 'shared') {
    throw new InvalidArgumentError(
      'a shared lease guards no writes: other clients hold it too; use an exclusive lease',
    );
  }
  if (slot === undefined) return [...tokens];
  return [...tokens].flatMap(([name, token]) =>
    (slots ?? [slot]).map((each) => [`${name} (permit ${each})`, token] as const),
  );
}

async function runGuarded<Client extends PooledClient, Result>(
  pool: Pool<Client>,
  fence: Fence,
  work: (client: Client) => PromiseLike<Result> | Result,
  options: FenceOptions,
  limits: Limits,
): Promise<Result> {
  refuseGenerator('work', work);
  // Only an error from before the work started can be the guard's.
  let hasPassed = false;
  let endWait: (() => void) | undefined;
  const opening = (): readonly string[] => {
    endWait = warnIfBlocked(namesOf(fence));
    return [...limits.before, ...passCalls(fence, options).map((call) => `select ${call}`), ...limits.after];
  };
  const guarded = (client: Client): PromiseLike<Result> | Result => {
    hasPassed = true;
    endWait?.();
    return work(client);
  };
  try {
    return await inTransaction(pool, options, opening, guarded);
  } catch (error) {
    endWait?.();
    throw hasPassed ? error : guardError(error, fence, options, limits);
  }
}

/** Creates or upgrades the schema `holdfast_guard`. Replicas may call this concurrently. */
export async function installGuard(database: Database): Promise<void> {
  await installSchema(database, GUARD_SCHEMA);
}

const WARN_AFTER_MS = 10_000;
const CLOCK = new SystemClock();
const BLOCKED_REMEDY = 'To end that transaction now, see "A blocked guard" in the runbook.';

/** Warns once that the guard of these names is blocked, unless the returned function is called in time. */
function warnIfBlocked(names: Iterable<string>): () => void {
  let isWaiting = true;
  const warn = (): void => {
    if (!isWaiting) return;
    const text =
      `guard blocked: waited ${WARN_AFTER_MS / 1_000} s for ${JSON.stringify([...names])}, ` +
      'probably because an earlier holder is frozen inside its transaction';
    process.emitWarning(text, { code: 'HOLDFAST_GUARD_BLOCKED', detail: BLOCKED_REMEDY });
  };
  // If this process was frozen itself, the timer runs before the database's answer is read.
  const timer = CLOCK.after(WARN_AFTER_MS, () => CLOCK.atTurnEnd(warn));
  return () => {
    isWaiting = false;
    timer.cancel();
  };
}
