import { checkOptions, type OptionKeys } from '../arguments/option-keys.js';
import {
  checkBoolean,
  checkName,
  checkSignal,
  checkWait,
  checkWork,
  invalid,
  throwIfAborted,
} from '../arguments/validation.js';
import { FinalError, InProgressError, KeyReusedError, LeaseLostError, OutcomeUnknownError } from '../errors.js';
import { Intent, isFinished } from '../once/intent.js';
import { markLeaving } from '../once/nothing-done.js';
import type { OnceAnswer, OnceOptions } from '../once/options.js';
import { DEFAULT_WAIT_MS, OutageWait } from '../once/outage-wait.js';
import type { IntentAttempt, IntentFailure, IntentRecord, IntentResult } from '../once/records.js';
import { encodeFailure, encodeResult, RollbackError, resultFormatOf } from '../once/result.js';
import { unwrapLoss } from '../once/suppressed-error.js';
import { unlessAborted } from '../runtime/abort-watch.js';
import { SystemClock } from '../runtime/system-clock.js';
import { randomId } from '../runtime/system-random.js';
import { rowsOf } from '../sql/database.js';
import { isOutage, recordsError } from '../sql/sql-error.js';
import {
  beginStatements,
  inTransaction,
  type ManagedTransaction,
  type Pool,
  type PooledClient,
  type TransactionOptions,
} from '../sql/transaction.js';
import { PostgresRecords, type PostgresRecordsOptions } from './records.js';

/** Options of `postgresOnce`, which apply to all its calls. */
export interface PostgresOnceOptions extends PostgresRecordsOptions, Omit<TransactionOptions, 'signal'> {
  /** The namespace of the keys. It must equal that of any client that uses the same keys. Default: `default`. */
  readonly namespace?: string | undefined;
}

/** Options of one call that `postgresOnce` runs. */
export interface PostgresOnceCallOptions
  extends Pick<OnceOptions<unknown>, 'fingerprint' | 'waitMs' | 'signal'>,
    Omit<TransactionOptions, 'signal'> {
  /** Lets `signal` also cancel the transaction after `work` was called, until the commit is sent. Default: false. */
  readonly rollBackOnAbort?: boolean | undefined;
  /**
   * What to do with an unfinished `client.once` attempt that is not recorded as purely transactional. Use `retry`
   * only if no attempt on these keys has external effects. Default: `fail`.
   */
  readonly ifUnknown?: 'fail' | 'retry' | undefined;
}

/** Runs transactions once per key without a lease server. The HTTP adapters accept it in place of a client. */
export interface PostgresOnce<Client extends PooledClient> {
  /**
   * Runs `work` in a transaction and commits it together with its result, or replays the recorded result. `work` may
   * run more than once, but only one run commits, so it must have no effects outside the transaction.
   */
  once<Result>(
    key: string,
    options: PostgresOnceCallOptions,
    work: (transaction: Client) => Result | PromiseLike<Result>,
  ): Promise<OnceAnswer<Result>>;
}

const OPTIONS: OptionKeys<PostgresOnceOptions> = { namespace: true, keepMs: true, isolation: true, withinMs: true };
const CALL_OPTIONS: OptionKeys<PostgresOnceCallOptions> = {
  fingerprint: true,
  waitMs: true,
  signal: true,
  rollBackOnAbort: true,
  ifUnknown: true,
  isolation: true,
  withinMs: true,
};
const ROUTE_OPTIONS = { ...CALL_OPTIONS, requireCompletion: true } as const;
const FIRST_POLL_MS = 5;
const MAX_POLL_MS = 200;
/** Without access to leases, age is the only sign that a `client.once` attempt has died. It only selects the error. */
const ABANDONED_MS = 600_000;
const CLOCK = new SystemClock();

/**
 * Creates a `once` for work that consists of one transaction on a pg pool. Call `installRecords` first.
 *
 * ```ts
 * const payments = postgresOnce(pool);
 * await payments.once(key, { fingerprint: request }, (tx) => pay(tx, request));
 * ```
 */
export function postgresOnce<Client extends PooledClient>(
  pool: Pool<Client> & Pick<PooledClient, 'query'>,
  defaults: PostgresOnceOptions = {},
): PostgresOnce<Client> {
  if (typeof pool?.connect !== 'function') throw invalid('pool', typeof pool, 'a pg pool', 'the type of pool');
  const namespace = checkName('namespace', checkOptions('postgresOnce', defaults, OPTIONS).namespace ?? 'default');
  const records = new PostgresRecords(pool, defaults);
  return {
    once: async (key, given, work) => {
      // A route passes on its options. It may turn `requireCompletion` off, which has no meaning here.
      const known = Reflect.get(Object(given), 'requireCompletion') ? CALL_OPTIONS : ROUTE_OPTIONS;
      const {
        isolation = defaults.isolation,
        withinMs = defaults.withinMs,
        ifUnknown = 'fail',
      } = checkOptions('once', given, known);
      if (ifUnknown !== 'fail' && ifUnknown !== 'retry') throw invalid('ifUnknown', ifUnknown, "'fail' or 'retry'");
      checkBoolean('rollBackOnAbort', given?.rollBackOnAbort ?? false);
      checkWork('work', work, 'a function that does the work');
      const options = { ...given, isolation, withinMs };
      // Called only to validate the options before anything is sent.
      beginStatements(options);
      try {
        return await new LeaseFreeCall(
          pool,
          records,
          new Intent(records, namespace, key, options),
          options,
          work,
        ).run();
      } catch (error) {
        // The mark keeps an enclosing `once` from applying this call's `NothingDoneError` to its own key.
        throw markLeaving(error);
      }
    },
  };
}

/**
 * One call of `postgresOnce`. Each attempt is a transaction that claims the key with an advisory lock, runs the work,
 * and seals it: writes the key's record just before the commit. The claim only avoids wasted work. The seal decides: if
 * another attempt has the key, the seal fails with `LeaseLostError` and the work rolls back.
 */
class LeaseFreeCall<Client extends PooledClient, Result> {
  /** Whether the work has been called. Until then, the call waits through an outage. */
  #hasStarted = false;

  constructor(
    private readonly pool: Pool<Client>,
    private readonly records: PostgresRecords,
    private readonly intent: Intent,
    private readonly options: PostgresOnceCallOptions,
    private readonly work: (transaction: Client) => Result | PromiseLike<Result>,
  ) {}

  run(): Promise<OnceAnswer<Result>> {
    const { signal, waitMs } = this.options;
    const wait = new OutageWait(CLOCK, checkWait(waitMs ?? DEFAULT_WAIT_MS), checkSignal(signal));
    return wait.retry(
      () => this.#poll(wait),
      (error) => !this.#hasStarted && isOutage(error),
    );
  }

  /** Polls while another attempt has the key, so that waiting duplicates do not occupy connections. */
  async #poll(wait: OutageWait): Promise<OnceAnswer<Result>> {
    const { intent, options } = this;
    let remainingMs = Number.POSITIVE_INFINITY;
    for (let pollMs = FIRST_POLL_MS; ; pollMs = Math.min(2 * pollMs, MAX_POLL_MS)) {
      const record = await unlessAborted(intent.find(), options.signal);
      if (isFinished(record)) return intent.replay(record);
      throwIfAborted(options.signal);
      if (remainingMs <= 0) {
        throw new InProgressError(`${intent.key} is in progress: retry with the same key`, { resource: intent.key });
      }
      // An unfinished record is from `client.once`. If its work is `transactional`, it is safe to compete with it.
      if (record === undefined || record.transactional || options.ifUnknown === 'retry') {
        const answer = await this.#attempt();
        if (answer !== undefined) return answer;
      } else this.#refuseAbandoned(record);
      remainingMs = wait.remainingMs;
      if (remainingMs > 0) await wait.pause(Math.min(pollMs, remainingMs));
    }
  }

  /** Runs one transaction. Returns `undefined` if another attempt has the key. */
  async #attempt(): Promise<OnceAnswer<Result> | undefined> {
    const { intent, options, records } = this;
    // Without a lease there is no fencing token, so the token is 0.
    const id: IntentAttempt = { namespace: intent.namespace, key: intent.key, attemptId: randomId(), token: 0n };
    let started: ManagedTransaction | undefined;
    let answer: (() => OnceAnswer<Result>) | undefined;
    const runIfClaimed = async (client: Client, transaction: ManagedTransaction, reply: unknown): Promise<void> => {
      if (rowsOf<{ claimed: boolean }>(reply)[0]?.claimed === false) return;
      if (!options.rollBackOnAbort) transaction.cancellation.unwatch();
      started = transaction;
      this.#hasStarted = true;
      records.purgeSometimes(id);
      const result = await this.work(client);
      const format = resultFormatOf(options);
      const encoded = format?.encodeBeforeCommit(result) ?? encodeResult(result, records.maxResultBytes);
      if (format?.isServerError(result)) throw new RollbackError(result);
      // `inTransaction` sends these statements together with the commit.
      transaction.completions.push({ statement: this.#seal(id, encoded) });
      answer = () => intent.answer(encoded, result);
    };
    try {
      await inTransaction(this.pool, options, () => [records.claimStatement(id)], runIfClaimed);
      return answer?.();
    } catch (thrown) {
      const error = unwrapLoss(thrown);
      if (started === undefined) {
        throwIfAborted(options.signal);
        throw recordsError(error);
      }
      started.cancellation.throwIfCancelled();
      if (started.commitError instanceof LeaseLostError) return undefined;
      if (error instanceof FinalError) return await this.#fail(id, error);
      // The commit may have succeeded unconfirmed, or a faster attempt's effect may have caused the error.
      const record = await intent.find().catch((lookupError: unknown) => {
        throw lookupError instanceof KeyReusedError ? lookupError : error;
      });
      if (!isFinished(record)) throw error;
      return record.attemptId === id.attemptId ? answer?.() : intent.replay(record);
    }
  }

  /** Records and throws a final error after the rollback, unless another attempt got the key first. */
  async #fail(id: IntentAttempt, error: FinalError): Promise<undefined> {
    const seal = this.#seal(id, encodeFailure(id.key, error, this.records.maxResultBytes));
    try {
      await inTransaction(
        this.pool,
        { isolation: 'read committed' },
        () => [],
        (_, { completions }) => completions.push({ statement: seal }),
      );
    } catch (sealError) {
      if (sealError instanceof LeaseLostError) return undefined;
      throw recordsError(sealError);
    }
    throw error;
  }

  #seal(id: IntentAttempt, outcome: IntentResult | IntentFailure): string {
    return this.records.sealStatement(id, this.intent.fingerprint, outcome, this.options.ifUnknown === 'retry');
  }

  #refuseAbandoned({ begunAt }: IntentRecord): void {
    if (CLOCK.wallMs() - begunAt.getTime() < ABANDONED_MS) return;
    const { key } = this.intent;
    const text =
      `outcome unknown: client.once began ${key} at ${begunAt.toISOString()} and has not finished. ` +
      "Finish it with client.once, or set `ifUnknown: 'retry'` if its work was purely transactional";
    throw new OutcomeUnknownError(text, begunAt, { resource: key });
  }
}
