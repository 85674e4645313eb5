import type { DatabaseIds } from '../core/peers/topics.js';
import type { Intent, IntentAttempt, IntentId, IntentOutcome } from './intent.js';
import type { JobDeclaration, JobEntry } from './job-entry.js';

/**
 * Stores intents: for each idempotency key, a record of the latest attempt at its operation and of the outcome, so that
 * a retry gets that outcome instead of repeating the work. `intent-rules.ts` defines the transitions, and a contract
 * suite checks every store against them. Each call is atomic and idempotent, and resolves once it is durable. A call
 * rejects with `IntentsUnavailableError` if its outcome is unknown.
 *
 * A finished record expires after its own `keepMs` or else the store's, and its key then counts as unused.
 */
export interface IntentStore {
  readonly keepMs: number;
  readonly jobs: JobStore;
  find(id: IntentId): Promise<Intent | undefined>;
  begin(attempt: IntentAttempt, beginning: BeginOptions): Promise<BeginResult>;
  /** Records an attempt's outcome, or deletes the record if there is none. Returns whether that was applied. */
  finish(attempt: IntentAttempt, outcome: IntentOutcome | undefined): Promise<boolean>;
  /** Like `finish`, but on behalf of an earlier attempt that never finished. Also see the rule `settle`. */
  settle(attempt: IntentAttempt, outcome: IntentOutcome | undefined): Promise<Settled>;
  /** Makes a failed record the attempt's own, unfinished one, if its latest attempt is still `failedLeaseId`. */
  reopen(attempt: IntentAttempt, clientName: string, failedLeaseId: string): Promise<void>;
  /** Adds a record from another store, with its original times. Never overwrites. */
  insert(intent: Intent): Promise<Inserted>;
  /** Lists records. Of their outcomes, only the kind and a result's leading `exitCode` are reliable. */
  list(query: IntentQuery): Promise<IntentPage>;
  /** Identifies the database, so that replicas can check that they share it. Absent for a single-server store. */
  place?(): Promise<DatabaseIds>;
  /** Rejects unless a record could be written now. Absent if the records fail only together with the leases. */
  probe?(): Promise<void>;
  /** Waits for pending calls, then closes the store. */
  close(): Promise<void>;
}

/** Keeps one entry for each job. A call rejects with `IntentsUnavailableError` if its outcome is unknown. */
export interface JobStore {
  /**
   * Creates or replaces an entry, which expires after `lifeMs`. Returns false if a new one would exceed a limit. A new
   * schedule counts as first declared at `fromMs`, if that is past.
   */
  declare(declaration: JobDeclaration, lifeMs: number, fromMs?: number): Promise<boolean>;
  /** Deletes an entry, and returns whether there was one. */
  retire(id: IntentId): Promise<boolean>;
  /** Lists entries in the order of records. Returns fewer than `limit` only at the end. */
  list(query: IntentQuery): Promise<readonly JobEntry[]>;
  /** Lists the jobs that have records, and any other keys with the prefix. Returns fewer than `limit` only at the end. */
  newestRecords(query: IntentQuery): Promise<readonly NewestRecords[]>;
  /** Reads the store's clock. */
  now(): Promise<number>;
}

/** The first two records of a job, without any that have expired. `key` is the `pastJob` of theirs. */
export interface NewestRecords extends IntentId {
  readonly records: readonly Intent[];
}

/** The options of `begin`. */
export interface BeginOptions {
  /** Identifies the operation's parameters, so that a key reused with other parameters can be recognised. */
  readonly fingerprint: string;
  readonly clientName: string;
  /** Whether to take over from an earlier, unfinished attempt. */
  readonly takeOver: boolean;
  /** The record's own retention period. A takeover without one leaves that of the earlier attempt. */
  readonly keepMs?: number | undefined;
}

/**
 * The state in which an attempt finds its record:
 * - `new`: the attempt may do the work.
 * - `in_progress`: a later attempt has begun.
 * - `unknown`: an earlier attempt began and never reported its outcome.
 * - `finished`: an outcome is recorded.
 */
export type BeginState = 'new' | 'in_progress' | 'unknown' | 'finished';

/** The label of `holdfast_intents_total`: the state in which an attempt found its intent, or how the intent ended. */
export type IntentEvent = BeginState | 'done' | 'failed' | 'undone' | 'stale' | 'settled';

export interface BeginResult {
  readonly state: BeginState;
  /** The record after the call. */
  readonly intent: Intent;
}

export interface Settled {
  /** False when there was nothing to settle. */
  readonly settled: boolean;
  /** The record before the call. */
  readonly before: Intent | undefined;
}

/** The result of an insert. `expired`: the record is older than the retention period, and was not added. */
export type Inserted = 'imported' | 'expired' | { readonly existing: Intent };

export interface IntentQuery {
  /** Empty for all. */
  readonly namespace: string;
  /** Empty for all. */
  readonly keyPrefix: string;
  /** Lists only the records without an outcome. */
  readonly unfinished: boolean;
  /** Exclusive start. */
  readonly after: IntentId | undefined;
  readonly limit: number;
}

export interface IntentPage {
  /** Ordered bytewise by namespace and key. */
  readonly intents: readonly Intent[];
  /** The exclusive start of the next page; `undefined` on the last page. */
  readonly next: IntentId | undefined;
}

/** The intent store is unavailable. A write that fails with this error may still have been applied. */
export class IntentsUnavailableError extends Error {
  override readonly name = 'IntentsUnavailableError';
}
