import { TURN_MS } from '../time/timing.js';

/** The limit on the hand-offs in one turn. */
const MAX_HAND_OFFS = 8;

/**
 * Limits how long this server passes a lock among its own waiters while a competitor waits for an unknown time: a
 * server whose messages are lost, another Redlock library, or a multi-resource request. When the turn is over, this
 * server releases the lock and stays away briefly, so that the competitor does not starve.
 */
export class Turn {
  #handOffs = 0;

  constructor(private readonly sinceMs: number) {}

  countHandOff(): void {
    this.#handOffs += 1;
  }

  isOver(nowMs: number): boolean {
    return this.#handOffs >= MAX_HAND_OFFS || nowMs - this.sinceMs >= TURN_MS;
  }
}
