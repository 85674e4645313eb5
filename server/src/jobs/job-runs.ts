import type { Clock } from '../core/ports/index.js';
import type { AttemptLeases } from '../handlers/intents/attempt-leases.js';
import type { IntentAttempt } from '../idempotency/intent.js';
import type { IntentEvent, IntentStore } from '../idempotency/intent-store.js';
import { parseTickKey } from '../idempotency/job-entry.js';
import { CounterFamily } from '../telemetry/instruments.js';
import type { Reading } from '../telemetry/metric-table.js';

const MAX_RUNS = 10_000;
/** How many runs are looked up at once, so that a check does not fill the store's queues. */
const PAGE = 100;
const RECHECK_MS = 5_000;

/**
 * Counts the runs of scheduled jobs by the records of their ticks. An interrupted run reports nothing, so this server
 * follows the runs that began here, and counts one as `unknown` if its lease has ended and its record has no outcome.
 */
export class JobRuns {
  readonly #outcomes = new CounterFamily('holdfast_job_runs_total', 'outcome', ['done', 'failed', 'unknown']);
  /** By lease id, oldest first. */
  readonly #running = new Map<string, IntentAttempt>();
  /** `Infinity` while a check is running. */
  #checkAtMs = 0;

  constructor(
    private readonly store: Pick<IntentStore, 'find'>,
    private readonly leases: Pick<AttemptLeases, 'isHeld'>,
    private readonly clock: Pick<Clock, 'nowMs'>,
    /** Told of each run that has failed or has an unknown outcome. */
    private readonly onFailure?: (attempt: IntentAttempt) => void,
  ) {}

  /** Ignores attempts that are not runs of a job. */
  record(event: IntentEvent, attempt: IntentAttempt): void {
    if (parseTickKey(attempt.key) === undefined) return;
    if (event === 'new') {
      this.#running.set(attempt.leaseId, attempt);
      if (this.#running.size > MAX_RUNS) this.#running.delete(this.#running.keys().next().value ?? '');
    } else if (event === 'done' || event === 'failed') {
      this.#running.delete(attempt.leaseId);
      this.#count(event, attempt);
    }
  }

  /** Returns the counts, and starts a check for the next scrape. */
  readings(): readonly Reading[] {
    if (this.clock.nowMs() >= this.#checkAtMs) void this.#checkAll();
    return this.#outcomes.readings();
  }

  async #checkAll(): Promise<void> {
    this.#checkAtMs = Number.POSITIVE_INFINITY;
    const attempts = [...this.#running.values()];
    // A run stays in the table while the store cannot tell.
    while (attempts.length > 0) await Promise.allSettled(attempts.splice(0, PAGE).map((each) => this.#check(each)));
    this.#checkAtMs = this.clock.nowMs() + RECHECK_MS;
  }

  /** Reads the lease before the record. In the other order, a run that finishes in between would look interrupted. */
  async #check(attempt: IntentAttempt): Promise<void> {
    if (await this.leases.isHeld(attempt)) return;
    const record = await this.store.find(attempt);
    // A record with another token belongs to a retry, which has its own outcome.
    const isUnknown = record?.token === attempt.token && record.end === undefined;
    if (this.#running.delete(attempt.leaseId) && isUnknown) this.#count('unknown', attempt);
  }

  #count(outcome: 'done' | 'failed' | 'unknown', attempt: IntentAttempt): void {
    this.#outcomes.add(outcome);
    if (outcome !== 'done') this.onFailure?.(attempt);
  }
}
