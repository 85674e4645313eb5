import type { World } from '#support/world.js';

/** The time in which the manual allows a cost, such as lost leases. Lengths come from settings, never from a store. */
export class Allowance {
  /** The latest end that is known so far. */
  endMs = -Infinity;
  readonly #open = new Set<unknown>();

  constructor(private readonly world: World) {}

  allow(forMs = 0): void {
    this.endMs = Math.max(this.endMs, this.world.nowMs + forMs);
  }

  /** Allows the cost until the returned function is called, and then for `moreMs`. */
  open(): (moreMs?: number) => void {
    const end = (moreMs?: number): void => void (this.#open.delete(end) && this.allow(moreMs));
    this.#open.add(end);
    return end;
  }

  appliesSince(atMs: number): boolean {
    return this.#open.size > 0 || this.endMs >= atMs;
  }
}
