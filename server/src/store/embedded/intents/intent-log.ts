import type { Intent, IntentId } from '../../../idempotency/intent.js';
import type { JobEntry } from '../../../jobs/job-entry.js';

/** Writes an intent, or deletes it if `intent` is `undefined`. */
export interface IntentChange {
  readonly id: IntentId;
  readonly intent: Intent | undefined;
  /** The end time of the record being replaced, needed to remove its index entry. */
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
  /** Yields intents and their stored sizes, ordered by namespace and key, from `start` inclusive. */
  from(start: IntentId): Iterable<{ readonly intent: Intent; readonly bytes: number }>;
  /** Yields the intents that had finished by `atMs`, oldest first. */
  finishedBy(atMs: number): Iterable<{ readonly id: IntentId; readonly endedAtMs: number }>;
  /** Yields the entries of jobs, ordered by namespace and key. Absent if the log does not keep them. */
  jobs?(): Iterable<StoredJob>;
  /** Resolves when all changes would survive a power cut. Calls must not overlap. A failure is permanent. */
  write(changes: readonly IntentChange[], jobs?: readonly JobChange[]): Promise<void>;
}
