import type { Clock, Timer } from '../../core/ports/index.js';

/** The time after a start in which nothing is granted, because clients may rely on leases that the log lacks. */
export class GrantPause {
  readonly #untilMs: number;
  readonly #listeners: (() => void)[] = [];
  readonly #timer: Timer;
  #isOver = false;

  constructor(
    private readonly clock: Pick<Clock, 'nowMs' | 'after'>,
    readonly durationMs: number,
    /** Says which leases these are, as a phrase that follows "the leases". */
    private readonly leases: string,
  ) {
    this.#untilMs = clock.nowMs() + durationMs;
    this.#timer = clock.after(durationMs, () => {
      this.#isOver = true;
      for (const listener of this.#listeners) listener();
    });
  }

  /** Returns why nothing is granted, or `undefined` once the pause is over. */
  reason(): string | undefined {
    if (this.#isOver) return undefined;
    const seconds = Math.max(1, Math.ceil((this.#untilMs - this.clock.nowMs()) / 1_000));
    return `grants are paused for ${seconds} s more, until the leases ${this.leases} have expired`;
  }

  /** Registers a callback for the end of the pause. */
  onEnd(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** Keeps the pause from ending. */
  cancel(): void {
    this.#timer.cancel();
  }
}
