import type { SessionContext } from './context.js';
import { Timeout } from './timeout.js';

/**
 * Tracks how long the session has been disconnected. Calls that need a server, such as `tryAcquire`, give up only once
 * such a timer has expired, so that they survive a brief server restart or a stall of this process.
 */
export class DisconnectTimer {
  readonly #timeout: Timeout;
  #isRunning = false;
  #hasExpired = false;

  constructor(
    ctx: SessionContext,
    private readonly limitMs: number,
    onExpired: () => void,
  ) {
    this.#timeout = new Timeout(ctx.alarms, ctx.clock, () => {
      this.#hasExpired = true;
      onExpired();
    });
  }

  /** Whether the session has been disconnected for `limitMs`. */
  get hasExpired(): boolean {
    return this.#hasExpired;
  }

  /** Starts the timer, unless it is already running. */
  begin(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#timeout.start(this.limitMs);
  }

  /** Resets the timer after a connection is established. */
  end(): void {
    this.#isRunning = false;
    this.#hasExpired = false;
    this.#timeout.stop();
  }
}
