import type { Intent, IntentId } from '../../../idempotency/intent.js';
import type { JobEntry } from '../../../idempotency/job-entry.js';

/** Where the second part of the index of finished intents begins, beyond every real time. */
export const OWN_KEEP_BASE_MS = 2 ** 50;

/**
 * Returns the place of a finished intent in the index by which expired ones are found. The first part is ordered by the
 * end time. Intents with their own retention period follow, ordered by their expiry, where the sweep of a server that
 * knows no such periods never arrives.
 */
export function indexTimeOf(intent: Intent | undefined): number | undefined {
  if (intent?.end === undefined) return undefined;
  return intent.keepMs === undefined ? intent.end.atMs : OWN_KEEP_BASE_MS + Math.floor(intent.end.atMs) + intent.keepMs;
}

/** Writes an intent, or deletes it if `intent` is `undefined`. */
export interface IntentChange {
  readonly id: IntentId;
  readonly intent: Intent | undefined;
  /** The `indexTimeOf` the record being replaced, needed to remove its index entry. */
  readonly endedAtMs: number | undefined;
}

export interface StoredJob extends JobEntry {
  readonly declaredAtMs: number;
  readonly expiresAtMs: number;
}

/** Writes the entry of a job, or deletes it if `entry` is `undefined`. */
export interface JobChange {
  readonly id: IntentId;
  readonly entry: StoredJob | undefined;
}

/** Durable storage for `EmbeddedIntents`. An intent records the latest attempt and outcome of an idempotency key. */
export interface IntentLog {
  /** Reads a committed intent. */
  read(id: IntentId): Intent | undefined;
  /**
   * Yields intents and their stored sizes, ordered by namespace and key, from `start` inclusive. With `unfinished`, may
   * skip the finished ones.
   */
  from(start: IntentId, unfinished?: boolean): Iterable<{ readonly intent: Intent; readonly bytes: number }>;
  /** Yields the index entries from `fromMs` to `atMs`, oldest first. See `indexTimeOf`. */
  finishedBy(atMs: number, fromMs?: number): Iterable<{ readonly id: IntentId; readonly endedAtMs: number }>;
  /** Yields the entries of jobs, ordered by namespace and key. Absent if the log does not keep them. */
  jobs?(): Iterable<StoredJob>;
  /** Resolves when all changes would survive a power cut. Calls must not overlap. A failure is permanent. */
  write(changes: readonly IntentChange[], jobs?: readonly JobChange[]): Promise<void>;
}
