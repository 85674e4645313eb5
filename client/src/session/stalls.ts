import type { Clock } from './ports.js';

/** A timer that is less late than this shows only ordinary load. */
export const MIN_STALL_MS = 50;
const MAX_KEPT = 16;
/** A stall below this share of the TTL does not endanger a lease. */
const HARMFUL_SHARE = 0.1;

/** Measures stalls of this process by how late one recurring timer runs, so that a lost lease can name that cause. */
export class Stalls {
  /** When the timer should run next; `Infinity` while it is not set. */
  dueMs = Number.POSITIVE_INFINITY;
  /** Oldest first. Each is longer than all later ones. */
  #past: readonly { readonly endMs: number; readonly forMs: number }[] = [];

  constructor(private readonly clock: Pick<Clock, 'nowMs'>) {}

  /** Records that the timer has run. */
  onTimer(): void {
    const endMs = this.clock.nowMs();
    const forMs = endMs - this.dueMs;
    this.dueMs = Number.POSITIVE_INFINITY;
    if (forMs < MIN_STALL_MS) return;
    this.#past = [...this.#past.filter((stall) => stall.forMs > forMs), { endMs, forMs }].slice(-MAX_KEPT);
  }

  /** Returns the longest stall that ended after `sinceMs` or is still going on, or 0 if it is short for this TTL. */
  longestMs(sinceMs: number, ttlMs: number): number {
    const pastMs = this.#past.find(({ endMs }) => endMs > sinceMs)?.forMs ?? 0;
    const forMs = Math.max(pastMs, this.clock.nowMs() - this.dueMs);
    return forMs < ttlMs * HARMFUL_SHARE ? 0 : forMs;
  }

  /** Describes the longest stall of the last TTL, if it explains a loss. */
  explainLoss(ttlMs: number): string | undefined {
    const forMs = this.longestMs(this.clock.nowMs() - ttlMs, ttlMs);
    if (forMs === 0) return undefined;
    const remedy = 'shorten synchronous steps, or raise the TTL';
    return `the event loop was blocked, or the process paused, for at least ${Math.floor(forMs)} ms; ${remedy}`;
  }
}
