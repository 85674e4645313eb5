import { checkBoolean, invalid } from '../arguments/validation.js';
import { InvalidArgumentError } from '../errors.js';
import type { Lease } from '../locks/lease.js';
import type { AsJson } from './as-json.js';
import { type Attempt, isTransactional } from './attempt.js';
import type { IntentRecords } from './records.js';

const MIN_KEEP_MS = 1_000;
/** A thousand years, the longest period that a server accepts. */
const MAX_KEEP_MS = 365_000 * 86_400_000;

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
  /**
   * Where keys and outcomes are recorded: `postgresRecords(pool)` for your own PostgreSQL. Default: at the server.
   * Needs either `ifUnknown` or `requireCompletion`.
   */
  readonly records?: IntentRecords | undefined;
  /**
   * Identifies the request: a JSON value, which may contain bytes and `bigint`s. Property order does not matter.
   * Reusing the key with another fingerprint is refused. Default: none.
   */
  readonly fingerprint?: unknown;
  /**
   * What to do if the outcome of an earlier attempt is unknown: `fail` with `OutcomeUnknownError`, `retry`, or call a
   * function that checks. Default: `fail`. With `records`, set it for work that has any effect outside its transaction.
   */
  readonly ifUnknown?:
    | 'fail'
    | 'retry'
    | ((attempt: Attempt) => Verdict<Result> | PromiseLike<Verdict<Result>>)
    | undefined;
  /**
   * Declares that all effects of the work are in the transaction of `attempt.complete` or `attempt.transaction`, so that
   * an interrupted attempt can run again. A success without one of them is an error, also for every retry. Needs
   * `records`, and no `ifUnknown`.
   */
  readonly requireCompletion?: boolean | undefined;
  /**
   * How long the server replays the finished record, in milliseconds, after which the key counts as new: at least 1,000,
   * or `Infinity` for a key that names a business fact. Default: the server's `--intents-keep`. With `records`, give
   * `keepMs` to `postgresRecords` instead.
   */
  readonly keepMs?: number | undefined;
  /** How long to wait before the work, for a running attempt or through an outage, in milliseconds. Default: 30,000. */
  readonly waitMs?: number | undefined;
}

/** Makes a call with `records` say whether its work is purely transactional, which Holdfast cannot see. @internal */
export function checkKindOfWork({ ifUnknown, records, requireCompletion = false }: OnceOptions<unknown>): void {
  checkBoolean('requireCompletion', requireCompletion);
  const mustComplete = ifUnknown === undefined && isTransactional(Object(records));
  if (requireCompletion === mustComplete) return;
  if (requireCompletion)
    throw invalid('requireCompletion', true, 'set only with `records: postgresRecords(…)`, and without `ifUnknown`');
  throw new InvalidArgumentError(
    "records needs ifUnknown or requireCompletion: set `ifUnknown: 'fail'` if the work has any effect outside its " +
      'transaction, such as a call to a bank. Set `requireCompletion: true` only if it has none',
    { reason: 'FIELD_INVALID', field: 'ifUnknown' },
  );
}

/** Validates `keepMs`, and returns the period to send to the server. @internal */
export function checkKeep({ keepMs, records }: OnceOptions<unknown>): number | undefined {
  if (keepMs === undefined) return undefined;
  if (records !== undefined)
    throw invalid('keepMs', keepMs, 'left out with `records`; write `postgresRecords(pool, { keepMs })`');
  if (keepMs !== Infinity && !(Number.isInteger(keepMs) && keepMs >= MIN_KEEP_MS))
    throw invalid('keepMs', keepMs, `a whole number of at least ${MIN_KEEP_MS}, or Infinity to keep the key for ever`);
  return Math.min(keepMs, MAX_KEEP_MS);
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
