import { DeadlineHeap, type HeapEntry } from '@holdfast/protocol/internal';
import type { Clock, Timer } from './ports.js';
import { Stalls } from './stalls.js';

/** A callback that `Alarms` can schedule. It has one due time, `atMs`, so scheduling it again moves that time. */
export interface Schedulable extends HeapEntry {
  ring(): void;
}

/** A reusable scheduled callback. `index` is its position in the heap, or -1 while it is not scheduled. */
export class Alarm implements Schedulable {
  atMs = 0;
  index = -1;

  constructor(readonly ring: () => void) {}
}

/** Runs all of a session's timeouts on one timer, so that a short acquire never creates a timer of its own. */
export class Alarms {
  readonly #heap = new DeadlineHeap<Schedulable>();
  #timer: Timer | undefined;
  readonly stalls: Stalls;
  /** When the timer fires: at or before the earliest alarm. */
  #wakesMs = Number.POSITIVE_INFINITY;
  #ringing = false;

  constructor(private readonly clock: Clock) {
    this.stalls = new Stalls(clock);
  }

  get size(): number {
    return this.#heap.size;
  }

  /** Schedules or reschedules an alarm. */
  set(alarm: Schedulable, atMs: number): void {
    this.#heap.set(alarm, atMs);
    this.#arm();
  }

  clear(alarm: Schedulable): void {
    this.#heap.delete(alarm);
  }

  /** Cancels every alarm. */
  stop(): void {
    this.#heap.clear();
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#wakesMs = Number.POSITIVE_INFINITY;
  }

  #arm(): void {
    const next = this.#heap.first;
    if (next === undefined || this.#ringing || this.#wakesMs <= next.atMs) return;
    this.#timer?.cancel();
    this.#wakesMs = next.atMs;
    const nowMs = this.clock.nowMs();
    this.stalls.dueMs = Math.max(next.atMs, nowMs);
    this.#timer = this.clock.after(Math.max(0, next.atMs - nowMs), () => this.#wake());
  }

  #wake(): void {
    this.stalls.onTimer();
    this.#timer = undefined;
    this.#wakesMs = Number.POSITIVE_INFINITY;
    this.#ringing = true;
    try {
      const nowMs = this.clock.nowMs();
      for (let next = this.#heap.first; next !== undefined && next.atMs <= nowMs; next = this.#heap.first) {
        this.#heap.delete(next);
        next.ring();
      }
    } finally {
      this.#ringing = false;
      this.#arm();
    }
  }
}
