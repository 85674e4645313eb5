import nodeTimers from 'node:timers';
import { inOwnContext } from './own-context.js';
import type { Clock, Timer } from './session/ports.js';

/** The longest delay Node's timers know. */
const MAX_DELAY_MS = 2 ** 31 - 1;
/** How long the timer of an idle client stays, without keeping anything alive. */
const KEEP_ALIVE_MS = 1_000;

/**
 * The clocks and timers as they are when this is loaded. Test suites put others in their place, for a while and for everything in the
 * process: a server does not wait for those, nor does a lease.
 */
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
    const timer = inOwnContext(() => setTimeout(callback, Math.min(Math.ceil(delayMs), MAX_DELAY_MS)).unref());
    return { cancel: () => clearTimeout(timer) };
  }

  atTurnEnd(callback: () => void): void {
    inOwnContext(() => setImmediate(callback));
  }
}

/** Keeps the process alive while something is under way, also when there is no connection that would. */
export class KeepAlive {
  /** It outlasts short pauses: whoever takes one lock after another would make and clear two timers for each. */
  #timer: NodeJS.Timeout | undefined;

  set(engaged: boolean): void {
    if (!engaged) this.#timer?.unref();
    else if (this.#timer !== undefined) this.#timer.ref();
    else this.#timer = inOwnContext(() => setTimeout(() => this.#due(), KEEP_ALIVE_MS));
  }

  #due(): void {
    if (this.#timer?.hasRef() === true) this.#timer.refresh();
    else this.#timer = undefined;
  }
}
