import { abortReason } from '../arguments/validation.js';
import { whenAborted } from '../runtime/abort-watch.js';
import { KeepAlive } from '../runtime/system-clock.js';

/** Declared here, because the session's ports would bring the protocol's types into the public ones. */
interface Clock {
  nowMs(): number;
  after(delayMs: number, callback: () => void): { cancel(): void };
}

/** The default `waitMs` of `once`. */
export const DEFAULT_WAIT_MS = 30_000;
const FIRST_PAUSE_MS = 25;
const MAX_PAUSE_MS = 1_000;

/** A period, starting now, in which calls on idempotency records are repeated after transient failures. */
export class OutageWait {
  readonly #untilMs: number;

  constructor(
    private readonly clock: Clock,
    waitMs: number,
    /** Ends the wait between two calls. A call in flight is awaited, because it may write a record. */
    private readonly signal?: AbortSignal,
    /** Returns an error once waiting is pointless. */
    private readonly refusal?: () => Error | undefined,
  ) {
    this.#untilMs = clock.nowMs() + waitMs;
  }

  get remainingMs(): number {
    return Math.max(0, this.#untilMs - this.clock.nowMs());
  }

  /** Repeats `call` until the period is over, and for at least `leastMs`. Then rejects with the last failure. */
  async retry<Answer>(
    call: () => Promise<Answer>,
    isTransient: (error: unknown) => boolean,
    leastMs = 0,
  ): Promise<Answer> {
    const untilMs = Math.max(this.#untilMs, this.clock.nowMs() + leastMs);
    for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS)) {
      try {
        return await call();
      } catch (error) {
        const leftMs = untilMs - this.clock.nowMs();
        if (!isTransient(error) || leftMs <= 0) throw error;
        await this.pause(Math.min(pauseMs, leftMs));
      }
    }
  }

  /** Sleeps unless the signal aborts. Keeps the process alive, which no connection does during an outage. */
  async pause(ms: number): Promise<void> {
    this.#throwIfEnded();
    const keepAlive = new KeepAlive();
    const cleanups = [() => keepAlive.set(false)];
    keepAlive.set(true);
    await new Promise<void>((resolve) => {
      const timer = this.clock.after(ms, resolve);
      cleanups.push(() => timer.cancel());
      if (this.signal !== undefined) cleanups.push(whenAborted(this.signal, resolve));
    });
    for (const cleanup of cleanups) cleanup();
    this.#throwIfEnded();
  }

  #throwIfEnded(): void {
    if (this.signal?.aborted) throw abortReason(this.signal);
    const refusal = this.refusal?.();
    if (refusal !== undefined) throw refusal;
  }
}
