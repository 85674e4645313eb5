import type { Clock } from '../../core/ports/index.js';
import type { AttemptLeases } from '../../handlers/intents/attempt-leases.js';
import type { IntentAttempt } from '../../idempotency/intent.js';
import type { IntentStore } from '../../idempotency/intent-store.js';
import type { Reading } from '../../telemetry/metric-table.js';

const MAX_KEYS = 1_000;
const RECHECK_MS = 5_000;

/**
 * Provides the metric of blocked idempotency keys. A key is blocked when an attempt to run its operation began but
 * never reported an outcome, so that later attempts are refused. Remembers the attempts that found such a key at this
 * server, because finding the keys in the store would read every record. An attempt may go on to take the record over,
 * so its key counts only if it has given up its lease without that, and until any server has resolved the key.
 */
export class BlockedKeys {
  /** The latest such attempt at each key. */
  readonly #attempts = new Map<string, IntentAttempt>();
  readonly #refused = new Set<string>();
  /** `Infinity` while a check is running. */
  #checkAtMs = 0;

  constructor(
    private readonly store: Pick<IntentStore, 'find'>,
    private readonly leases: Pick<AttemptLeases, 'isHeld'>,
    private readonly clock: Pick<Clock, 'nowMs'>,
  ) {}

  /** Records an attempt that has found an unknown outcome. */
  add(attempt: IntentAttempt): void {
    if (this.#attempts.size < MAX_KEYS) this.#attempts.set(JSON.stringify([attempt.namespace, attempt.key]), attempt);
  }

  /** Returns the last count, and starts a check for the next scrape. */
  readings(): readonly Reading[] {
    if (this.clock.nowMs() >= this.#checkAtMs) void this.#checkAll();
    return [{ metric: 'holdfast_intents_blocked', labels: {}, value: this.#refused.size }];
  }

  async #checkAll(): Promise<void> {
    this.#checkAtMs = Number.POSITIVE_INFINITY;
    // A key stays as it is while the store cannot tell.
    await Promise.allSettled([...this.#attempts].map(([name, attempt]) => this.#check(name, attempt)));
    this.#checkAtMs = this.clock.nowMs() + RECHECK_MS;
  }

  /** Reads the lease before the record. In the other order, a takeover in between would look like a refusal. */
  async #check(name: string, attempt: IntentAttempt): Promise<void> {
    const hasGivenUp = this.#refused.has(name) || !(await this.leases.isHeld(attempt));
    const record = await this.store.find(attempt);
    if (record === undefined || record.end !== undefined || record.token >= attempt.token) {
      this.#refused.delete(name);
      if (this.#attempts.get(name) === attempt) this.#attempts.delete(name);
    } else if (hasGivenUp) this.#refused.add(name);
  }
}
