import assert from 'node:assert/strict';
import type { SeededRandom } from './seeded-random.js';

interface WorldEvent {
  readonly atMs: number;
  readonly order: number;
  run(): void;
}

/** One line of a run, for the replay of a seed. */
export interface TraceLine {
  readonly atMs: number;
  readonly who: string;
  readonly what: string;
  /** The affected resource. `undefined`: all. */
  readonly about: string | undefined;
}

/** A process with callbacks for the end of the event loop turn. */
export interface TurnTaker {
  endTurn(): void;
}

/** A cancellable timer. */
export class Alarm {
  live = true;

  cancel(): void {
    this.live = false;
  }
}

class Ringing extends Alarm implements WorldEvent {
  constructor(
    readonly atMs: number,
    readonly order: number,
    private readonly callback: () => void,
  ) {
    super();
  }

  run(): void {
    if (this.live) this.callback();
  }
}

/** The number of simulation steps per turn of Node's event loop. A call to a real store wastes the rest of a turn. */
const STEPS_AT_A_TIME = 16;

/** A deterministic discrete-event scheduler that owns true time. Each event's promises settle before the next event. */
export class World {
  readonly trace: TraceLine[] = [];
  nowMs = 0;
  /** The work of a real store, which must end before the next step. */
  blocking: Promise<void> | undefined;
  #order = 0;
  readonly #events: WorldEvent[] = [];
  #turnTakers: TurnTaker[] = [];

  constructor(
    readonly random: SeededRandom,
    /** Enables verbose tracing. */
    readonly isReplay = false,
  ) {}

  at(atMs: number, run: () => void): void {
    this.#order += 1;
    this.#put({ atMs: Math.max(atMs, this.nowMs), order: this.#order, run });
  }

  /** Ends a process's turn after the current event has settled. */
  atTurnEnd(taker: TurnTaker): void {
    this.#turnTakers.push(taker);
  }

  note(who: string, what: string, about?: string): void {
    this.trace.push({ atMs: this.nowMs, who, what, about });
  }

  /** Sets a timer in true time, for parts outside any process such as the network. */
  after(delayMs: number, callback: () => void): Alarm {
    this.#order += 1;
    const alarm = new Ringing(this.nowMs + Math.max(0, delayMs), this.#order, callback);
    this.#put(alarm);
    return alarm;
  }

  /** Stops the time while a real store works. */
  block(work: Promise<void>): void {
    assert.equal(this.blocking, undefined, 'a step may call a real store only once');
    this.blocking = work.finally(() => {
      this.blocking = undefined;
    });
  }

  /** Runs events until `untilMs`, or until `isOver` returns true. */
  runUntil(untilMs: number, isOver: () => boolean = () => false): Promise<void> {
    return new Promise((resolve, reject) => {
      let planned = 0;
      let done = false;
      const take = (): void => {
        planned -= 1;
        if (done) return;
        try {
          done = this.blocking === undefined && !this.step(untilMs, isOver);
        } catch (error) {
          done = true;
          reject(error);
        }
        if (done) resolve();
        else if (planned === 0) Promise.resolve(this.blocking).then(plan, reject);
      };
      // Node settles all promises, and reports unhandled rejections, between two immediates.
      const plan = (): void => {
        while (planned < STEPS_AT_A_TIME) {
          planned += 1;
          setImmediate(take);
        }
      };
      plan();
    });
  }

  /** Runs one event or the end of a turn. Returns false when done. */
  step(untilMs: number, isOver: () => boolean): boolean {
    if (this.#turnTakers.length > 0) {
      const takers = this.#turnTakers;
      this.#turnTakers = [];
      for (const taker of takers) taker.endTurn();
      return true;
    }
    const [first] = this.#events;
    if (isOver()) return false;
    if (first === undefined || first.atMs > untilMs) {
      this.nowMs = Math.max(this.nowMs, untilMs);
      return false;
    }
    this.#pop();
    this.nowMs = first.atMs;
    first.run();
    return true;
  }

  #put(event: WorldEvent): void {
    let index = this.#events.length;
    this.#events.push(event);
    while (index > 0) {
      const parent = (index - 1) >> 1;
      const above = this.#events[parent];
      if (above === undefined || !isBefore(event, above)) break;
      this.#events[index] = above;
      index = parent;
    }
    this.#events[index] = event;
  }

  #pop(): void {
    const last = this.#events.pop();
    if (last === undefined || this.#events.length === 0) return;
    let index = 0;
    for (;;) {
      const left = this.#events[2 * index + 1];
      const right = this.#events[2 * index + 2];
      if (left === undefined) break;
      const child = right !== undefined && isBefore(right, left) ? right : left;
      if (!isBefore(child, last)) break;
      this.#events[index] = child;
      index = child === left ? 2 * index + 1 : 2 * index + 2;
    }
    this.#events[index] = last;
  }
}

function isBefore(left: WorldEvent, right: WorldEvent): boolean {
  return left.atMs < right.atMs || (left.atMs === right.atMs && left.order < right.order);
}
