import type { Clock } from './ports.js';

/** A timer that is less late than this shows only ordinary load. */
const MIN_STALL_MS = 50;
const MAX_KEPT = 16;
/** A stall below this share of the TTL does not explain a loss. */
const BLAMED_SHARE = 0.1;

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

  /** Describes the longest stall of the last TTL, including one that is still going on, if it explains a loss. */
  explainLoss(ttlMs: number): string | undefined {
    const nowMs = this.clock.nowMs();
    const forMs = Math.max(nowMs - this.dueMs, this.#past.find(({ endMs }) => endMs > nowMs - ttlMs)?.forMs ?? 0);
    if (forMs < ttlMs * BLAMED_SHARE) return undefined;
    const remedy = 'keep each synchronous step below a fifth of the TTL';
    return `the event loop was blocked, or the process paused, for at least ${Math.floor(forMs)} ms; ${remedy}`;
  }
}
