import type { Timer } from '../session/ports.js';
import type { Runtime } from './ports.js';

/** The most overlapping calls in a burst. Behind a balancer, a dozen tries in a row may reach one frozen replica. */
const CAPACITY = 16;
/** How many overlapping calls an answer restores if it was not overdue. */
const PER_PROMPT_ANSWER = 2;
/** Time alone restores one overlapping call in this interval. */
const INTERVAL_MS = 3_000;

interface Waiter {
  readonly isWanted: () => boolean;
  readonly start: () => void;
}

/**
 * A token bucket for hedged requests: it decides when a lock's extension may be sent again while an earlier try is
 * unanswered. The budget stays full while some server answers in time, so a client quickly leaves one frozen server. It
 * runs out when no server does, so clients do not add to an overload. The Python and Go SDKs follow the same rule.
 */
export class OverlapBudget {
  /** When time alone will have restored the whole budget. */
  #fullAtMs = Number.NEGATIVE_INFINITY;
  readonly #waiters = new Set<Waiter>();
  #timer: Timer | undefined;

  constructor(private readonly clock: Pick<Runtime, 'nowMs' | 'after'>) {}

  /** Returns whether one more overlapping call may start. */
  take(): boolean {
    const nowMs = this.clock.nowMs();
    // The budget is kept as time: each overlapping call moves `#fullAtMs` one interval further away.
    const missingMs = Math.max(this.#fullAtMs - nowMs, 0) + INTERVAL_MS;
    if (missingMs > CAPACITY * INTERVAL_MS) return false;
    this.#fullAtMs = nowMs + missingMs;
    return true;
  }

  /**
   * Resolves when one more overlapping call may start, and never if `signal` aborts or the call is no longer wanted.
   * Each prompt answer starts two waiting calls at once, so the rate at which locks leave a frozen server doubles with
   * every round trip.
   */
  wait(isWanted: () => boolean, signal: AbortSignal): Promise<void> {
    return new Promise((start) => {
      const waiter = { isWanted, start };
      signal.addEventListener('abort', () => this.#waiters.delete(waiter));
      this.#waiters.add(waiter);
      this.#startWaiters();
    });
  }

  notePromptAnswer(): void {
    this.#fullAtMs -= PER_PROMPT_ANSWER * INTERVAL_MS;
    this.#startWaiters();
  }

  #startWaiters(): void {
    this.#timer?.cancel();
    for (const waiter of this.#waiters) {
      if (waiter.isWanted()) {
        if (!this.take()) break;
        waiter.start();
      }
      this.#waiters.delete(waiter);
    }
    if (this.#waiters.size === 0) return;
    const restoredInMs = this.#fullAtMs - (CAPACITY - 1) * INTERVAL_MS - this.clock.nowMs();
    this.#timer = this.clock.after(Math.max(1, restoredInMs), () => this.#startWaiters());
  }
}
