import type { Clock } from '../../core/ports/index.js';

const SEARCHES_PER_SECOND = 20;
const SECOND_MS = 1_000;

/**
 * Limits how often an identity's calls search for the limit with which their key took a permit. Only a call that names
 * a wrong limit searches, but that takes a thousand hashes, so one batch of them would stall the server for a second.
 * Beyond the budget, such a call must be repeated.
 */
export class SearchBudget {
  readonly #used = new Map<string, number>();
  #resetAtMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly clock: Pick<Clock, 'nowMs'>) {}

  take(identity: string): boolean {
    const nowMs = this.clock.nowMs();
    if (nowMs >= this.#resetAtMs) {
      this.#used.clear();
      this.#resetAtMs = nowMs + SECOND_MS;
    }
    const used = this.#used.get(identity) ?? 0;
    this.#used.set(identity, used + 1);
    return used < SEARCHES_PER_SECOND;
  }
}
