import type { Database } from '../sql/database.js';
import type { OutageWait } from './outage-wait.js';

/**
 * The port between `client.once` and a record store: the application's database or the server.
 *
 * `once` holds the key's lease from before `begin` until after `complete` or `fail`, and each attempt has its lease's
 * fencing token. An unfinished attempt with a lower token has therefore crashed or lost its lease.
 *
 * Every method is idempotent. A store retries transient failures for a while, then rejects with `UnavailableError`.
 */
export interface IntentRecords {
  /** The maximum result size in bytes of UTF-8. `once` records a larger result as missing. */
  readonly maxResultBytes: number;

  /**
   * Reads a record without a lease. Returns `undefined` if there is none or it has expired. A store that pauses between
   * retries does so through `wait`, so that the caller can extend or cancel them.
   */
  find(key: IntentKey, wait?: OutageWait): Promise<IntentRecord | undefined>;

  /** Tells the store that the record from `find` has another fingerprint than the caller's. Never rejects. @internal */
  reportReuse?(key: IntentKey): Promise<void>;

  /**
   * Records that an attempt is about to act, in one atomic step:
   *
   * | recorded | answer | changes |
   * |---|---|---|
   * | nothing, or it has expired | `new` | the record is this attempt's |
   * | this attempt, unfinished | `new` | nothing |
   * | finished | `done`, `failed` | nothing |
   * | unfinished, its token is not lower | `in_progress`: this attempt is the late one | nothing |
   * | unfinished, its token is lower | `unknown` | nothing |
   * | the same, and `takeOver` is set, and the fingerprint is the same | `new` | the record is this attempt's |
   *
   * The first fingerprint and the time of the first beginning stay. Fingerprints are compared by `once`.
   */
  begin(attempt: IntentAttempt, options: BeginOptions): Promise<IntentRecord>;

  /** Records success. Returns false, changing nothing, if a later attempt took over or an operator settled the key. */
  complete(attempt: IntentAttempt, result: IntentResult, wait?: OutageWait): Promise<boolean>;

  /**
   * Records a final failure. Without `failure`, deletes the record so that the work can run again. Returns false as
   * `complete` does.
   */
  fail(attempt: IntentAttempt, failure: IntentFailure | undefined, wait?: OutageWait): Promise<boolean>;

  /**
   * Makes one try to delete the attempt's unfinished record. Absent if the store must not be called in the background.
   * A try that a caller of `once` awaits must not queue behind the others.
   *
   * @internal
   */
  readonly withdraw?: ((attempt: IntentAttempt, isAwaited?: boolean) => Promise<unknown>) | undefined;
}

/** A record store in the database that the work changes. By default, unfinished work runs again. */
export interface TransactionalRecords extends IntentRecords {
  /**
   * Records success in the caller's transaction. If the attempt no longer owns the record, this call or the commit
   * rejects. Resolves to a function that tells whether the transaction is known to have committed.
   */
  completeWithin(transaction: Database, attempt: IntentAttempt, result: IntentResult): Promise<() => boolean>;
}

/** Identifies an intent: the operation behind one idempotency key. Each namespace has its own keys. */
export interface IntentKey {
  readonly namespace: string;
  /** 1 to 256 bytes of UTF-8 without control characters. */
  readonly key: string;
}

/** One attempt at an intent. */
export interface IntentAttempt extends IntentKey {
  /** A UUID: the id of the lease it is made under. */
  readonly attemptId: string;
  /** The fencing token of that lease. */
  readonly token: bigint;
}

/** Options for beginning an attempt in `IntentRecords`. */
export interface BeginOptions {
  /** Identifies the request in at most 2 KiB; `''` if the caller gave no fingerprint. */
  readonly fingerprint: string;
  /** The name of the client, for operators. */
  readonly clientName: string;
  /** Whether to take over from an unfinished earlier attempt. */
  readonly takeOver: boolean;
  /** The finished record's own retention period. Only the server's store gets this. */
  readonly keepMs?: number | undefined;
  /** Whether the work may run again, so that the record need not be on disk before the work starts. */
  readonly repeatable?: boolean;
  /** Whether all effects commit together with the completion. Only then may the unfinished record expire. */
  readonly transactional?: boolean;
}

/** The record of an intent. `find` reports every unfinished one as `in_progress`. */
export type IntentRecord = {
  /** The fingerprint of the first attempt. */
  readonly fingerprint: string;
  /** When the first attempt began. */
  readonly begunAt: Date;
  /** The latest attempt. */
  readonly attemptId: string;
} & (
  | { readonly state: 'new' | 'in_progress' | 'unknown'; readonly transactional?: boolean }
  | { readonly state: 'done'; readonly finishedAt: Date; readonly result: IntentResult }
  | { readonly state: 'failed'; readonly finishedAt: Date; readonly failure: IntentFailure }
);

/** The result that retries receive. */
export type IntentResult =
  /** JSON text; `undefined` when there was nothing to return. `hasBigint` is not stored. */
  | { readonly json: string | undefined; readonly hasBigint?: true }
  /** Done, but the result could not be kept, and why. */
  | { readonly missing: string };

/** A final failure. */
export interface IntentFailure {
  readonly message: string;
  /** The error's data as JSON text. */
  readonly json: string | undefined;
}
