import type { Clock } from '../ports/index.js';

/** Shorter pauses, such as a check of the clocks, are part of normal operation. */
const SHORTEST_MS = 1_000;
const MAX_OUTAGES = 20;

export interface PastOutage {
  /** The problem early in the outage, followed by the last one if that differs, as the pause after a failover does. */
  readonly problem: string;
  readonly lengthMs: number;
  /** The time since the outage ended. */
  readonly agoMs: number;
}

/** Remembers when a store has failed. The time before it first worked is no outage, because a new store needs some. */
export class OutageHistory {
  #hasWorked = false;
  #current: { readonly sinceMs: number; problem: string; last: string } | undefined;
  #ended: readonly (Omit<PastOutage, 'agoMs'> & { readonly endMs: number })[] = [];

  constructor(
    private readonly clock: Pick<Clock, 'nowMs'>,
    private readonly keepMs: number,
  ) {}

  get isOngoing(): boolean {
    return this.#current !== undefined;
  }

  recordFailure(problem: string, sinceMs: number = this.clock.nowMs()): void {
    if (!this.#hasWorked) return;
    this.#current ??= { sinceMs, problem, last: problem };
    this.#current.last = problem;
    // At first, the server may know only that it has to check the store.
    if (this.clock.nowMs() - this.#current.sinceMs <= SHORTEST_MS) this.#current.problem = problem;
  }

  recordSuccess(): void {
    const [current, endMs] = [this.#current, this.clock.nowMs()];
    this.#hasWorked = true;
    this.#current = undefined;
    if (current === undefined || endMs - current.sinceMs < SHORTEST_MS) return;
    // A countdown is one problem.
    const isSame = current.last.replace(/\d+/g, '') === current.problem.replace(/\d+/g, '');
    const problem = isSame ? current.problem : `${current.problem}; at its end: ${current.last}`;
    this.#ended = [{ problem, lengthMs: endMs - current.sinceMs, endMs }, ...this.#ended]
      .filter((outage) => endMs - outage.endMs <= this.keepMs)
      .sort((one, other) => other.lengthMs - one.lengthMs)
      .slice(0, MAX_OUTAGES);
  }

  /** Returns the longest of the outages that have ended within `keepMs`. */
  past(): readonly PastOutage[] {
    return this.#ended
      .map(({ endMs, ...outage }) => ({ ...outage, agoMs: this.clock.nowMs() - endMs }))
      .filter(({ agoMs }) => agoMs <= this.keepMs);
  }
}
