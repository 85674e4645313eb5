import type { World } from '#support/world.js';

/** Tracks the active faults and heals each after its duration. */
export class ActiveFaults {
  readonly #remedies = new Map<string, () => void>();
  /** The fault phase has ended. */
  over = false;

  constructor(private readonly world: World) {}

  has(what: string): boolean {
    return this.#remedies.has(what);
  }

  /** Starts a temporary fault. Returns false if it is already active. */
  during(what: string, forMs: number, begin: () => void, end: () => void): boolean {
    const { world } = this;
    if (this.has(what)) return false;
    world.note('world', `${what}: begins`);
    begin();
    this.#remedies.set(what, end);
    world.at(world.nowMs + forMs, () => {
      if (this.#remedies.get(what) === end) this.end(what);
    });
    return true;
  }

  end(what: string): void {
    const end = this.#remedies.get(what);
    if (end === undefined) return;
    this.#remedies.delete(what);
    this.world.note('world', `${what}: ends`);
    end();
  }

  endAll(): void {
    for (const what of [...this.#remedies.keys()]) this.end(what);
  }
}
