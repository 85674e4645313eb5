import nodeTimers from 'node:timers';
import type { Clock, Timer } from '../session/ports.js';
import { inOwnContext } from './async-context.js';

/** The maximum delay of a Node.js timer. */
const MAX_DELAY_MS = 2 ** 31 - 1;
/** How long an idle client retains its unreferenced timer for reuse. */
const KEEP_ALIVE_MS = 1_000;

/** Captured at load time, so that fake timers in tests cannot stop heartbeats while leases expire on the server. */
const { clearTimeout, setImmediate, setTimeout } = nodeTimers;
const wallNow = Date.now;
const monotonicNow = performance.now.bind(performance);

/** The process's clocks and timers. Its timers alone never keep the process alive. */
export class SystemClock implements Clock {
  nowMs(): number {
    return monotonicNow();
  }

  wallMs(): number {
    return wallNow();
  }

  after(delayMs: number, callback: () => void): Timer {
    // Node.js prints a warning for a negative delay.
    const wholeMs = Math.min(Math.max(0, Math.ceil(delayMs)), MAX_DELAY_MS);
    const timer = inOwnContext(() => setTimeout(callback, wholeMs).unref());
    return { cancel: () => clearTimeout(timer) };
  }

  atTurnEnd(callback: () => void): void {
    inOwnContext(() => setImmediate(callback));
  }
}

/** Keeps the process alive during pending work, even without a connection. */
export class KeepAlive {
  /** Reused across short idle periods, to avoid creating and clearing two timers per lock. */
  #timer: NodeJS.Timeout | undefined;

  set(engaged: boolean): void {
    if (!engaged) this.#timer?.unref();
    else if (this.#timer !== undefined) this.#timer.ref();
    else this.#timer = inOwnContext(() => setTimeout(() => this.#due(), KEEP_ALIVE_MS));
  }

  /** Restarts the timer while work is pending, and otherwise drops it. */
  #due(): void {
    if (this.#timer?.hasRef() === true) this.#timer.refresh();
    else this.#timer = undefined;
  }
}
