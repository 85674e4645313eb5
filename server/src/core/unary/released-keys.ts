import type { SessionId } from '../names.js';
import { RETIRED_MS } from '../ports/store.js';

/** A shared store remembers the keys too, so a smaller table is enough: it only avoids grants that would be undone. */
const MAX_KEYS = { shared: 100_000, alone: 1_000_000 };
const SWEEP_MS = 1_000;

/**
 * Remembers the keys of recently released unary (sessionless) locks. A key is the random secret that a caller chooses
 * for one lock, and `id`, which takes the place of a session's id, is derived from it. Without this table, an `Acquire`
 * that arrives after its own `Release` would take a lock that nobody uses or releases.
 */
export class ReleasedKeys {
  /** The expiry of each entry, oldest first. */
  readonly #untilMs = new Map<SessionId, number>();
  readonly #maxKeys: number;
  #sweepAtMs = 0;

  constructor(
    private readonly nowMs: () => number,
    storeIsShared: boolean,
  ) {
    this.#maxKeys = storeIsShared ? MAX_KEYS.shared : MAX_KEYS.alone;
  }

  add(id: SessionId): void {
    const nowMs = this.nowMs();
    this.#untilMs.delete(id);
    if (nowMs >= this.#sweepAtMs || this.#untilMs.size >= this.#maxKeys) this.#sweep(nowMs);
    this.#untilMs.set(id, nowMs + RETIRED_MS);
  }

  has(id: SessionId): boolean {
    return (this.#untilMs.get(id) ?? 0) > this.nowMs();
  }

  /** Drops entries in bulk, because finding the oldest entry of a map skips all the deleted ones before it. */
  #sweep(nowMs: number): void {
    this.#sweepAtMs = nowMs + SWEEP_MS;
    for (const [oldest, untilMs] of this.#untilMs) {
      // Shrinking to 90% keeps a full table from being swept at every `add`.
      if (untilMs > nowMs && this.#untilMs.size <= 0.9 * this.#maxKeys) break;
      this.#untilMs.delete(oldest);
    }
  }
}
