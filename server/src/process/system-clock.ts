import nodeTimers from 'node:timers';
import type { Clock, Timer } from '../core/ports.js';

/**
 * The clocks and timers as they are when this is loaded. Test suites put others in their place, and a server in their process does not
 * wait for those.
 */
const { clearTimeout, setImmediate, setTimeout } = nodeTimers;
const wallNow = Date.now;
const monotonicNow = performance.now.bind(performance);
const nextTick = process.nextTick.bind(process);

/** Cheaper than `queueMicrotask`, which makes an asynchronous resource each time. */
const SETTLED = Promise.resolve();

/** Node's timers take 32 bits; a longer delay fires at once. Longer waits are made of several. */
const MAX_TIMER_MS = 2 ** 31 - 1;

/**
 * What is left for the end of a turn, in two rounds: what was gathered, and what that set off by promises that were
 * settled already. So an answer that needs no disk leaves in the turn of its question, not in the one after.
 */
class TurnEnds {
  #due: (() => void)[] = [];
  #round: 'none' | 'first' | 'second' = 'none';

  add(callback: () => void): void {
    this.#due.push(callback);
    if (this.#due.length === 1 && this.#round !== 'first') setImmediate(this.#first);
  }

  readonly #first = (): void => {
    this.#round = 'first';
    // Node runs ticks when all promises are settled; asked for by a promise, this one comes after those of the callbacks.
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

/** The process's own clock. */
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

  /** Node counts in whole milliseconds, beginning with the one that has already begun: it may be early by one. */
  #fire(): void {
    if (monotonicNow() < this.#dueMs) this.#handle = this.#arm();
    else this.#callback();
  }
}

/** Resolves when the time has passed. */
export function elapsed(clock: Pick<Clock, 'after'>, delayMs: number): Promise<void> {
  return new Promise((resolve) => void clock.after(delayMs, resolve));
}

/** Waits for a promise, but no longer than this. No timer is left. */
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
