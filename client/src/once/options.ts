import { checkBoolean, invalid } from '../arguments/validation.js';
import type { Lease } from '../locks/lease.js';
import type { AsJson } from './as-json.js';
import { type Attempt, isTransactional } from './attempt.js';
import type { IntentRecords } from './records.js';

/** The options of `Client.once` that apply to acquiring the key's lease. */
export interface KeyLeaseOptions {
  /** The time to live of the key's lease in milliseconds. Default: the server's. */
  readonly ttlMs?: number | undefined;
  /** The maximum hold time of that lease in milliseconds. Default: unlimited. */
  readonly maxHoldMs?: number | undefined;
  /** Cancels the call until its function is called. The call then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /** Leases, or lease ids, that the caller holds until this call settles. Used to detect deadlocks. */
  readonly under?: Lease | string | readonly (Lease | string)[] | undefined;
}

/** The options of `Client.once`. */
export interface OnceOptions<Result> extends KeyLeaseOptions {
  /** Where keys and outcomes are recorded: `postgresRecords(pool)` for your own PostgreSQL. Default: at the server. */
  readonly records?: IntentRecords | undefined;
  /**
   * Identifies the request: a JSON value, which may contain bytes and `bigint`s. Property order does not matter.
   * Reusing the key with another fingerprint is refused. Default: none.
   */
  readonly fingerprint?: unknown;
  /**
   * What to do if the outcome of an earlier attempt is unknown: `fail` with `OutcomeUnknownError`, `retry`, or call a
   * function that checks. Default: `fail`, or `retry` if the completion is part of the transaction.
   */
  readonly ifUnknown?:
    | 'fail'
    | 'retry'
    | ((attempt: Attempt) => Verdict<Result> | PromiseLike<Verdict<Result>>)
    | undefined;
  /**
   * Makes a success without `attempt.complete` or `attempt.transaction` an error, also for every retry, and does not run
   * the work again. Set it with an ORM, whose rollbacks Holdfast cannot see. Needs `records`, and no `ifUnknown`.
   */
  readonly requireCompletion?: boolean | undefined;
  /** How long to wait before the work, for a running attempt or through an outage, in milliseconds. Default: 30,000. */
  readonly waitMs?: number | undefined;
}

/** Refuses `requireCompletion` for work that is not purely transactional. @internal */
export function checkRequireCompletion({ ifUnknown, records, requireCompletion = false }: OnceOptions<unknown>): void {
  checkBoolean('requireCompletion', requireCompletion);
  if (!requireCompletion || (ifUnknown === undefined && isTransactional(Object(records)))) return;
  throw invalid('requireCompletion', true, 'set only with `records: postgresRecords(…)`, and without `ifUnknown`');
}

/** The outcome of an earlier attempt, as `ifUnknown` found it. Any other shape is an error. */
export type Verdict<Result> = { readonly done: false } | { readonly done: true; readonly result: Result };

/** What `once` resolves to. */
export interface OnceAnswer<Result> {
  /**
   * The result as recorded, so that it equals every replay. A number that a double would round is a `bigint`, or a
   * string if it has a fraction or an exponent. A result that contains a `bigint` reaches its first caller unchanged.
   */
  readonly result: AsJson<Result>;
  /** Whether an earlier attempt has done the work. */
  readonly replayed: boolean;
}
