/** Measures the share of time for which a wanted name is held. A name is wanted while a worker awaits or holds it. */
export class Occupancy {
  readonly wanted = new NameTime();
  readonly held = new NameTime();

  /** Starts a measurement. The returned function gives the share since then. */
  start(): () => number {
    const [wantedMs, heldMs] = [this.wanted.totalMs(), this.held.totalMs()];
    return () => (this.held.totalMs() - heldMs) / (this.wanted.totalMs() - wantedMs);
  }
}

/** Adds up, over all names, the time for which a name has at least one user. */
class NameTime {
  readonly #users = new Map<string, number>();
  #totalMs = 0;
  #countedAtMs = 0;

  add(names: readonly string[], change: 1 | -1): void {
    this.totalMs();
    for (const name of names) {
      const users = (this.#users.get(name) ?? 0) + change;
      if (users === 0) this.#users.delete(name);
      else this.#users.set(name, users);
    }
  }

  totalMs(): number {
    const nowMs = performance.now();
    this.#totalMs += this.#users.size * (nowMs - this.#countedAtMs);
    this.#countedAtMs = nowMs;
    return this.#totalMs;
  }
}
