import type { Lease } from '../lease.js';
import { invalid } from '../options.js';
import type { Database } from '../postgres/database.js';
import {
  type Fate,
  fateOf,
  inTransaction,
  type Pool,
  type PooledClient,
  type TransactionOptions,
} from '../postgres/transaction.js';
import type { IntentAttempt, IntentRecords, IntentResult, TransactionalRecords } from './records.js';
import { encodeResult } from './result.js';

/** What an attempt has completed in a transaction. */
interface Completion {
  readonly result: unknown;
  readonly recorded: IntentResult;
  /** Of its transaction, if that is run here. */
  readonly fate: Fate | undefined;
  /** Whether the transaction is known to be committed; if not, only the record knows. */
  readonly isCommitted: () => boolean;
}

/** One try at the work of a key, made under the lease of that key. */
export class Attempt {
  readonly #records: IntentRecords;
  readonly #id: IntentAttempt;
  #completion: Completion | undefined;

  /** Attempts come from `Client.once`. @internal */
  constructor(
    /** The key; what is called on the way can have it as its own idempotency key. */
    readonly key: string,
    /** The lease of the key. */
    readonly lease: Lease,
    id: IntentAttempt,
    records: IntentRecords,
  ) {
    this.#id = id;
    this.#records = records;
  }

  /** Aborts when the lease is lost: another attempt may begin soon. */
  get signal(): AbortSignal {
    return this.lease.signal;
  }

  /**
   * Runs `work` in a transaction on a connection from a pool of pg, and completes this attempt in it with what `work` returns: both are
   * committed, or neither. The completion refuses an attempt that comes too late, so the key needs no guard.
   *
   * @throws LeaseLostError when the lease was lost before, or a later attempt has taken over; and what `work` throws.
   */
  async transaction<Client extends PooledClient, Result>(
    pool: Pool<Client>,
    work: (transaction: Client) => PromiseLike<Result> | Result,
    options: TransactionOptions = {},
  ): Promise<Result> {
    this.#transactional();
    const opening = (): readonly string[] => {
      this.lease.assertHeld();
      return [];
    };
    return await inTransaction(pool, options, opening, async (transaction) => {
      const result = await work(transaction);
      // Work that has completed the attempt by itself has said what the result is.
      return this.#completion?.fate === fateOf(transaction) ? result : await this.complete(transaction, result);
    });
  }

  /**
   * Records that the work is done within the transaction that does it: both are committed, or neither. What `once` resolves to is this
   * result, which is returned. Call it last, and on the very client that runs the transaction.
   *
   * @throws LeaseLostError when a later attempt has taken over, here or where the transaction ends: it cannot be committed.
   */
  async complete<Result = undefined>(transaction: Database, result?: Result): Promise<Result> {
    const records = this.#transactional();
    const recorded = encodeResult(result, records.maxResultBytes);
    const fate = fateOf(transaction);
    // Of several completions only the record knows which one counts.
    const isFirst = this.#completion === undefined;
    this.#completion = { result, recorded, fate, isCommitted: () => false };
    const isCommitted = await records.completeWithin(transaction, this.#id, recorded);
    if (isFirst) this.#completion = { result, recorded, fate, isCommitted };
    return result as Result;
  }

  /** What was completed in a transaction, if anything was. @internal */
  get completion(): Completion | undefined {
    return this.#completion;
  }

  #transactional(): TransactionalRecords {
    const records = this.#records;
    if (!isTransactional(records)) {
      throw invalid(
        'records',
        records,
        'a database of yours, such as postgresRecords(pool), to complete in a transaction',
      );
    }
    return records;
  }
}

export function isTransactional(records: IntentRecords): records is TransactionalRecords {
  return 'completeWithin' in records;
}
