import type { Clock } from '../core/ports/index.js';

/** How many frames all sources together may handle in a round. */
const FRAMES_PER_ROUND = 256;
/** The smallest share of a stream, so that its replies still leave in batches. */
const MIN_SHARE = 16;

/** The unhandled input of a session stream, or the new calls of a connection. */
export interface FrameSource {
  readonly hasInput: boolean;
  /** Handles up to `maxFrames`. Returns the cost in frames, which is higher if a large message had to be decoded. */
  handle(maxFrames: number): number;
}

/**
 * Limits the frames that an event loop turn handles, so that a flood on some session streams delays neither the
 * heartbeats of others nor new connections (guarantee L7). Input is handled at once while the round's budget lasts.
 * After that the streams take turns, in the rounds that begin at the end of each event loop turn.
 */
export class ReadRounds {
  /** The source whose turn is next comes first. */
  readonly #waiting = new Set<FrameSource>();
  #budget = FRAMES_PER_ROUND;
  #isScheduled = false;

  constructor(private readonly clock: Pick<Clock, 'atTurnEnd'>) {}

  get isBehind(): boolean {
    return this.#waiting.size > 0;
  }

  /** Has a source's input handled, now or in later rounds. */
  add(source: FrameSource): void {
    // Sources wait only while the budget is used up, so this one overtakes nobody.
    if (this.#budget > 0) this.#serve(source, this.#budget);
    else this.#waiting.add(source);
  }

  #serve(source: FrameSource, maxFrames: number): void {
    this.#budget -= source.handle(maxFrames);
    if (source.hasInput) this.#waiting.add(source);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.clock.atTurnEnd(this.#round);
  }

  readonly #round = (): void => {
    this.#isScheduled = false;
    // Later rounds pay for a large message, so that a long turn is followed by short ones.
    this.#budget = Math.min(this.#budget, 0) + FRAMES_PER_ROUND;
    if (this.#budget < FRAMES_PER_ROUND) this.#schedule();
    const share = Math.max(MIN_SHARE, Math.ceil(FRAMES_PER_ROUND / this.#waiting.size));
    for (const source of this.#waiting) {
      if (this.#budget <= 0) return;
      this.#waiting.delete(source);
      this.#serve(source, Math.min(share, this.#budget));
    }
  };
}
