import nodeTimers from 'node:timers';
import type { Clock, Timer } from '@holdfast/client/in-process';

/** Captured at load time, because fake timers would otherwise block this clock forever. */
const { clearImmediate, setImmediate } = nodeTimers;
const wallNow = Date.now;

/** The number of idle event loop turns after which promises count as settled. */
const IDLE_TURNS = 2;

interface Due {
  readonly atMs: number;
  readonly callback: () => void;
}

/** A clock that moves only on `advance`. Callbacks without a delay run on the next event loop turn. */
export class VirtualClock implements Clock {
  #nowMs = 0;
  readonly #wallOffsetMs: number;
  readonly #timers = new Set<Due>();
  /** The number of scheduled immediate callbacks. */
  #pending = 0;
  #moving: Promise<void> = Promise.resolve();

  /** Starts the wall clock at `startMs`, in milliseconds since 1970. */
  constructor(startMs: number = wallNow()) {
    this.#wallOffsetMs = startMs;
  }

  nowMs(): number {
    return this.#nowMs;
  }

  wallMs(): number {
    return this.#nowMs + this.#wallOffsetMs;
  }

  after(delayMs: number, callback: () => void): Timer {
    if (delayMs <= 0) return this.#soon(callback);
    const due = { atMs: this.#nowMs + delayMs, callback };
    this.#timers.add(due);
    return { cancel: () => void this.#timers.delete(due) };
  }

  atTurnEnd(callback: () => void): void {
    this.#soon(callback);
  }

  /** Advances the clock and runs each timer at its due time. Concurrent calls run in sequence. */
  advance(byMs: number): Promise<void> {
    this.#moving = this.#moving.then(() => this.#advance(byMs));
    return this.#moving;
  }

  /** Resolves once no immediate callbacks remain. */
  async settle(): Promise<void> {
    for (let idle = 0; idle < IDLE_TURNS; idle = this.#pending > 0 ? 0 : idle + 1) {
      await new Promise<void>((resolve) => setImmediate(resolve));
    }
  }

  async #advance(byMs: number): Promise<void> {
    const untilMs = this.#nowMs + byMs;
    await this.settle();
    for (let next = this.#first(untilMs); next !== undefined; next = this.#first(untilMs)) {
      this.#timers.delete(next);
      this.#nowMs = next.atMs;
      next.callback();
      await this.settle();
    }
    this.#nowMs = untilMs;
  }

  /** Returns the earliest timer due by `untilMs`. Ties go to the one set first. */
  #first(untilMs: number): Due | undefined {
    let first: Due | undefined;
    for (const due of this.#timers) {
      if (due.atMs <= untilMs && (first === undefined || due.atMs < first.atMs)) first = due;
    }
    return first;
  }

  #soon(callback: () => void): Timer {
    this.#pending += 1;
    const immediate = setImmediate(() => {
      this.#pending -= 1;
      isWaiting = false;
      callback();
    });
    let isWaiting = true;
    return {
      cancel: () => {
        if (!isWaiting) return;
        isWaiting = false;
        this.#pending -= 1;
        clearImmediate(immediate);
      },
    };
  }
}
