import nodeTimers from 'node:timers';
import type { Clock, Timer } from '../core/ports/index.js';

/** Captured at load time, so that an application's fake timers do not affect a server in the same process. */
const { clearTimeout, setImmediate, setTimeout } = nodeTimers;
const wallNow = Date.now;
const monotonicNow = performance.now.bind(performance);
const nextTick = process.nextTick.bind(process);

/** Cheaper than `queueMicrotask`, which allocates an async resource per call. */
const SETTLED = Promise.resolve();

/** Node fires a timer immediately if its delay overflows 32 bits, so longer waits use several timers. */
const MAX_TIMER_MS = 2 ** 31 - 1;

/**
 * Runs callbacks at the end of an event loop turn, in two rounds: the queued callbacks, then those that their
 * microtasks queue. A response that needs no I/O is therefore sent in the same turn as its request.
 */
class TurnEnds {
  #due: (() => void)[] = [];
  #round: 'none' | 'first' | 'second' = 'none';

  add(callback: () => void): void {
    this.#due.push(callback);
    // The first callback in the queue schedules a run, except during the first round, which the second one follows.
    if (this.#due.length === 1 && this.#round !== 'first') setImmediate(this.#first);
  }

  readonly #first = (): void => {
    this.#round = 'first';
    // A tick scheduled from a microtask runs after the microtask queue drains, including the callbacks' microtasks.
    void SETTLED.then(() => nextTick(this.#second));
    this.#run();
  };

  readonly #second = (): void => {
    this.#round = 'second';
    this.#run();
    this.#round = 'none';
  };

  #run(): void {
    const due = this.#due;
    this.#due = [];
    for (const callback of due) callback();
  }
}

const turnEnds = new TurnEnds();

/** The real clock. */
export const systemClock: Clock = {
  nowMs: monotonicNow,
  wallMs: wallNow,
  after: (delayMs, callback) => new SystemTimer(monotonicNow() + delayMs, callback),
  atTurnEnd: (callback) => turnEnds.add(callback),
};

class SystemTimer implements Timer {
  readonly #dueMs: number;
  readonly #callback: () => void;
  #handle: NodeJS.Timeout;

  constructor(dueMs: number, callback: () => void) {
    this.#dueMs = dueMs;
    this.#callback = callback;
    this.#handle = this.#arm();
  }

  cancel(): void {
    clearTimeout(this.#handle);
  }

  #arm(): NodeJS.Timeout {
    const delayMs = Math.ceil(this.#dueMs - monotonicNow());
    return setTimeout(() => this.#fire(), Math.min(Math.max(delayMs, 1), MAX_TIMER_MS));
  }

  /** Re-arms a timer that fired early. Node rounds to whole milliseconds and can be early by one. */
  #fire(): void {
    if (monotonicNow() < this.#dueMs) this.#handle = this.#arm();
    else this.#callback();
  }
}

/** Waits until the promise settles or `limitMs` elapses. Leaves no timer running. */
export async function settledWithin(
  clock: Pick<Clock, 'after'>,
  limitMs: number,
  done: Promise<unknown>,
): Promise<void> {
  let timer: Timer | undefined;
  const over = new Promise<void>((resolve) => {
    timer = clock.after(limitMs, resolve);
  });
  await Promise.race([done, over]).finally(() => timer?.cancel());
}
