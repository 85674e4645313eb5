import { DeadlineHeap, type HeapEntry } from '@holdfast/protocol/internal';
import type { Clock, Timer } from '../ports/index.js';

interface Pending extends HeapEntry {
  due(): void;
}

/** A reusable timer. Takes an owner and a shared handler, to save a closure. */
export class Deadline<Owner> implements Pending {
  index = -1;
  atMs = 0;
  readonly #owner: Owner;
  readonly #onDue: (owner: Owner) => void;

  constructor(owner: Owner, onDue: (owner: Owner) => void) {
    this.#owner = owner;
    this.#onDue = onDue;
  }

  /** Whether the timer is set, and has neither fired nor been cancelled. */
  get isPending(): boolean {
    return this.index >= 0;
  }

  due(): void {
    this.#onDue(this.#owner);
  }
}

/** How long due deadlines run before input gets a turn. */
const SLICE_MS = 10;

/**
 * Every deadline of the core in one binary heap over one timer of the clock.
 *
 * Deadlines are removed when they are cancelled, not left to lapse: with 100,000 leases granted and released a second
 * and a TTL of 30 s, three million dead entries would otherwise pile up.
 *
 * Deadlines that are due together run in slices, so that the end of many leases does not delay the renewal of others.
 */
export class TimerQueue {
  readonly #clock: Clock;
  readonly #heap = new DeadlineHeap<Pending>();
  #wake: { readonly timer: Timer; readonly atMs: number } | undefined;
  /** When the last slice ended, if it left due deadlines behind. */
  #pausedAtMs: number | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get size(): number {
    return this.#heap.size;
  }

  /** Whether a deadline has passed and not run yet. */
  get hasDue(): boolean {
    const { first } = this.#heap;
    return first !== undefined && first.atMs <= this.#clock.nowMs();
  }

  /** Sets or moves a deadline. */
  set(deadline: Pending, atMs: number): void {
    this.#heap.set(deadline, atMs);
    this.#arm();
  }

  /** Cancels a deadline; nothing happens if it is not pending. */
  cancel(deadline: Pending): void {
    this.#heap.delete(deadline);
  }

  /** Sets the clock's timer for the earliest deadline, unless the timer already fires by then. */
  #arm(): void {
    const first = this.#heap.first;
    if (first === undefined) return;
    if (this.#wake !== undefined) {
      if (this.#wake.atMs <= first.atMs) return;
      this.#wake.timer.cancel();
    }
    const timer = this.#clock.after(first.atMs - this.#clock.nowMs(), () => this.#run());
    this.#wake = { timer, atMs: first.atMs };
  }

  /**
   * Runs due deadlines. Call this before handling input, which after a stall may be read before the clock's timer
   * fires. The deadlines of the requests that the input `concerns` always run; others may be left to a later slice.
   */
  runDue(concerns: Iterable<{ readonly deadline: Pending }>): void {
    if (!this.hasDue) return;
    if (this.#pausedAtMs === undefined) this.#runSlice();
    // A slice sets `#pausedAtMs` if it leaves due deadlines to a later one.
    if (this.#pausedAtMs === undefined) return;
    const nowMs = this.#clock.nowMs();
    for (const { deadline } of concerns) {
      // A deadline that fires may set itself again, to a time that is also past.
      while (deadline.index >= 0 && deadline.atMs <= nowMs) this.#fire(deadline);
    }
  }

  #run(): void {
    this.#wake = undefined;
    this.#runSlice();
  }

  /** A slice may last as long as the pause before it, so that deadlines keep up with any load. */
  #runSlice(): void {
    const nowMs = this.#clock.nowMs();
    const endMs = nowMs + Math.max(SLICE_MS, nowMs - (this.#pausedAtMs ?? nowMs));
    this.#pausedAtMs = undefined;
    for (let first = this.#heap.first; first !== undefined && first.atMs <= nowMs; first = this.#heap.first) {
      if (this.#clock.nowMs() > endMs) {
        this.#pausedAtMs = this.#clock.nowMs();
        break;
      }
      this.#fire(first);
    }
    this.#arm();
  }

  #fire(deadline: Pending): void {
    this.cancel(deadline);
    deadline.due();
  }
}
