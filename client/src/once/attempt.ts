import { checkWork, invalid } from '../arguments/validation.js';
import { LeaseLostError } from '../errors.js';
import type { Lease } from '../locks/lease.js';
import { type Database, run } from '../sql/database.js';
import { errorChain, isConnectionLoss } from '../sql/sql-error.js';
import { raising } from '../sql/sql-text.js';
import {
  inTransaction,
  type ManagedTransaction,
  managedTransaction,
  type Pool,
  type PooledClient,
  type TransactionOptions,
  timeoutStatements,
} from '../sql/transaction.js';
import type { Step } from '../sql/transaction-scope.js';
import type { IntentAttempt, IntentRecords, IntentResult, TransactionalRecords } from './records.js';
import { encodeResult, type ResultFormat, RollbackError } from './result.js';

/** One call of `Attempt.complete`. */
interface Completion {
  readonly result: unknown;
  readonly recorded: IntentResult;
  /** The transaction's state if Holdfast commits it; `undefined` if the application does. */
  readonly managed: ManagedTransaction | undefined;
  /** The completion's place in that transaction. */
  readonly step: Step | undefined;
  /** Whether the transaction is known to have committed. Otherwise only the record can tell. */
  isCommitted: () => boolean;
  error?: unknown;
}

/**
 * One attempt at the work of an idempotency key, made while holding that key's lease. `Client.once` passes it to the
 * work function, which can use it to write the key's record (its stored outcome) in the work's own transaction.
 */
export class Attempt {
  readonly #records: IntentRecords;
  readonly #id: IntentAttempt;
  readonly #format: ResultFormat | undefined;
  /** Whether the work has no effects outside its transaction. */
  readonly #isTransactional: boolean;
  /** The signal of the latest transaction. */
  #signal: AbortSignal | undefined;
  readonly #completions: Completion[] = [];
  #rollback: RollbackError | undefined;

  /** Attempts come from `Client.once`. @internal */
  constructor(
    /** The key. Pass it to other services as their idempotency key. */
    readonly key: string,
    /** The lease of the key. */
    readonly lease: Lease,
    id: IntentAttempt,
    records: IntentRecords,
    format: ResultFormat | undefined,
    isTransactional: boolean,
  ) {
    this.#isTransactional = isTransactional;
    this.#id = id;
    this.#records = records;
    this.#format = format;
  }

  /** Aborts when the lease is lost: another attempt may begin soon. */
  get signal(): AbortSignal {
    return this.lease.signal;
  }

  /**
   * Runs `work` in a transaction on a connection from a pg pool and records its result in that transaction. The record
   * refuses a stale attempt, so no separate fencing check is needed. An attempt can commit only one transaction.
   *
   * `withinMs` defaults to the lease's TTL. If `once` was given `ifUnknown`, `signal` is ignored, because the transaction
   * may record finished external work.
   *
   * @throws LeaseLostError if the lease is lost, a later attempt has taken over or this attempt has already committed.
   */
  async transaction<Client extends PooledClient, Result>(
    pool: Pool<Client>,
    work: (transaction: Client) => PromiseLike<Result> | Result,
    options: TransactionOptions = {},
  ): Promise<Result> {
    // Throws early if the record store cannot write in the work's transaction.
    this.#transactional();
    checkWork('work', work, 'a function that does the work');
    const { withinMs = this.lease.ttlMs } = options;
    // Runs once a connection is free, because the lease may be lost during that wait.
    const opening = (): readonly string[] => {
      this.lease.assertHeld();
      return timeoutStatements(withinMs, 'tcp_user_timeout');
    };
    if (this.#isTransactional) this.#signal = options.signal;
    const settings = { ...options, signal: this.#signal, withinMs };
    return await inTransaction(pool, settings, opening, async (transaction, managed) => {
      if (!this.#isTransactional) managed.cancellation.disable();
      const result = await work(transaction);
      const isCompleted = this.#completions.some((each) => each.managed === managed && !each.step?.isUndone);
      return isCompleted ? result : await this.complete(transaction, result);
    });
  }

  /**
   * Records `result` inside the transaction that does the work, and returns it. `once` resolves to this result. Call
   * this last, on the client that runs the transaction.
   *
   * @throws LeaseLostError here or at the commit if a later attempt has taken over. The transaction cannot commit.
   */
  async complete<Result = undefined>(transaction: Database, result?: Result): Promise<Result> {
    const records = this.#transactional();
    const recorded = this.#format?.encodeBeforeCommit(result) ?? encodeResult(result, records.maxResultBytes);
    if (this.#isTransactional && this.#format?.isServerError(result)) {
      this.#rollback = new RollbackError(result);
      // Work that catches the error must not be able to commit.
      await Promise.allSettled([run(transaction, raising(this.#rollback.message))]);
      throw this.#rollback;
    }
    const managed = managedTransaction(transaction);
    const completion: Completion = { result, recorded, managed, step: managed?.markStep(), isCommitted: () => false };
    this.#completions.push(completion);
    try {
      completion.isCommitted = await records.completeWithin(transaction, this.#id, recorded);
    } catch (error) {
      completion.error = error;
      throw error;
    }
    return result as Result;
  }

  /** @internal */
  get completions(): readonly Completion[] {
    return this.#completions;
  }

  /** The error with which a completion refused a server error, even if the work caught it. @internal */
  get rollback(): RollbackError | undefined {
    return this.#rollback;
  }

  /** The error with which the record refused a transaction, even if the work caught it. @internal */
  get refusal(): LeaseLostError | undefined {
    const errors = this.#completions.map(({ error, managed }) => error ?? managed?.commitError);
    return errors.find((error) => error instanceof LeaseLostError);
  }

  /** Whether an error is the cancellation of this attempt's transaction, and no commit was sent. @internal */
  isCancellation(error: unknown): boolean {
    if (!this.#signal?.aborted || error !== this.#signal.reason) return false;
    return this.#completions.every(({ managed }) => managed?.cancellation.isCancelled);
  }

  /** Whether an error means only that the reply to this attempt's one commit was lost. @internal */
  isLostCommitReply(error: unknown): boolean {
    if (this.#completions.length !== 1) return false;
    const managed = this.#completions[0]?.managed;
    return managed === undefined
      ? isConnectionLoss(error)
      : errorChain(error).some((inner) => inner === managed.commitError);
  }

  #transactional(): TransactionalRecords {
    const records = this.#records;
    if (isTransactional(records)) return records;
    throw invalid('records', records, 'your own database, such as postgresRecords(pool), to complete in a transaction');
  }
}

export function isTransactional(records: IntentRecords): records is TransactionalRecords {
  return 'completeWithin' in records;
}
