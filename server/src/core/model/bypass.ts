import type { Clock } from '../ports.js';

/** The limit on consecutive local hand-offs while another server waits. */
const MAX_CONSECUTIVE = 8;
/** The time limit on such a series of hand-offs. */
const MAX_BYPASS_MS = 250;
/** How long this server then yields at most. Covers the longest back-off of the other servers. */
const YIELD_MS = 200;

/**
 * Takes turns with competitors that announce no ages: servers before 0.4.0, servers whose messages are lost, other
 * Redlock libraries, and multi-resource requests. After too many local hand-offs, or too long, this server releases the
 * resource and yields.
 */
export class Bypass {
  #consecutive = 0;
  #sinceMs = 0;
  #yieldUntilMs = 0;

  constructor(private readonly clock: Pick<Clock, 'nowMs'>) {}

  /** Records a hand-off. `wanted`: another server waits for the resource. */
  handedOff(wanted: boolean): void {
    if (!wanted) {
      this.#consecutive = 0;
      return;
    }
    if (this.#consecutive === 0) this.#sinceMs = this.clock.nowMs();
    this.#consecutive += 1;
  }

  /** Whether the resource has to be released for others instead of being handed off. */
  get mustYield(): boolean {
    if (this.isYielding) return true;
    return (
      this.#consecutive >= MAX_CONSECUTIVE ||
      (this.#consecutive > 0 && this.clock.nowMs() - this.#sinceMs >= MAX_BYPASS_MS)
    );
  }

  /** Starts yielding, after the resource was released for other servers. */
  startYielding(): void {
    this.#consecutive = 0;
    this.#yieldUntilMs = this.clock.nowMs() + YIELD_MS;
  }

  /** Stops yielding early, because the other servers have had their turn. */
  stopYielding(): void {
    this.#yieldUntilMs = 0;
  }

  /** When this server may try to acquire the resource again. */
  get yieldUntilMs(): number {
    return this.#yieldUntilMs;
  }

  /** Whether this server currently leaves the resource to other servers. */
  get isYielding(): boolean {
    return this.clock.nowMs() < this.#yieldUntilMs;
  }
}
