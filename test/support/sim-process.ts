import { Alarm, type World } from './world.js';

/** The smallest time step, which guarantees progress. */
const LEAST_STEP_MS = 1e-6;
const EPOCH_MS = 1_790_000_000_000;

/** How a process's clock differs from true time. */
export interface ClockFault {
  /** 1 is an exact clock. */
  readonly rate: number;
  /** The initial reading. */
  readonly startMs: number;
}

interface Waiting {
  readonly channel: object | undefined;
  readonly run: () => void;
}

/**
 * A simulated process with its own clocks. Events queue up while it is paused and then run in random order, except
 * that the messages of one connection stay ordered.
 */
export class SimProcess {
  paused = false;
  /** Incremented by each crash. */
  generation = 0;
  #rate: number;
  /** The clock readings at the true time `#sinceMs`. */
  #monotonicMs: number;
  #wallMs: number;
  #sinceMs: number;
  /** The machine is suspended. */
  #asleep = false;
  /** The end of each suspend. */
  readonly #wokenMs: number[] = [];
  #setBackMs = Number.NEGATIVE_INFINITY;
  #backlog: Waiting[] = [];
  #turnEnds: (() => void)[] = [];

  constructor(
    readonly world: World,
    readonly name: string,
    { rate, startMs }: ClockFault,
  ) {
    this.#rate = rate;
    this.#monotonicMs = startMs;
    this.#wallMs = EPOCH_MS + startMs;
    this.#sinceMs = world.nowMs;
  }

  /** Differs for each start, like a server's id. Peers would take a restarted server's messages for duplicates. */
  get runId(): string {
    return `${this.name}/${this.generation}`;
  }

  /** The monotonic clock, which stops during a suspend. */
  nowMs(): number {
    return this.#asleep ? this.#monotonicMs : this.#monotonicMs + this.#passedMs();
  }

  /** The wall clock, which keeps running during a suspend. */
  wallMs(): number {
    return this.#wallMs + this.#passedMs();
  }

  /** The last true time at which the machine was suspended. */
  get sleptMs(): number {
    return this.#asleep ? this.world.nowMs : (this.#wokenMs.at(-1) ?? Number.NEGATIVE_INFINITY);
  }

  /** Counts the suspends since a time, including one in progress then. */
  sleepsSince(atMs: number): number {
    return this.#wokenMs.filter((wokenMs) => wokenMs >= atMs).length + (this.#asleep ? 1 : 0);
  }

  /** The last moment of true time at which its wall clock was set back. */
  get setBackMs(): number {
    return this.#setBackMs;
  }

  get rate(): number {
    return this.#rate;
  }

  /** Changes the rate of both clocks. */
  setRate(rate: number): void {
    this.#keepTime();
    this.#rate = rate;
  }

  stepWall(byMs: number): void {
    this.#wallMs += byMs;
    if (byMs < 0) this.#setBackMs = this.world.nowMs;
  }

  after(delayMs: number, callback: () => void): Alarm {
    const alarm = new Alarm();
    this.#ringAt(this.nowMs() + Math.max(0, delayMs), Math.max(0, delayMs), alarm, callback);
    return alarm;
  }

  atTurnEnd(callback: () => void): void {
    if (this.#turnEnds.length === 0) this.world.atTurnEnd(this);
    this.#turnEnds.push(callback);
  }

  /** Runs what was left for the end of the turn. */
  endTurn(): void {
    const due = this.#turnEnds;
    this.#turnEnds = [];
    for (const callback of due) callback();
  }

  /** Schedules an event at a true time. A pause delays it, and a crash drops it. */
  schedule(atMs: number, channel: object | undefined, run: () => void, generation = this.generation): void {
    this.world.at(atMs, () => this.take(channel, run, generation));
  }

  /** Runs an event now, or queues it during a pause. */
  take(channel: object | undefined, run: () => void, generation = this.generation): void {
    if (generation !== this.generation) return;
    if (this.paused) this.#backlog.push({ channel, run });
    else run();
  }

  /** Pauses the process. `sleep` suspends the machine, which also stops the monotonic clock. */
  pause(how: 'stop' | 'sleep' = 'stop'): void {
    this.paused = true;
    if (how === 'sleep') {
      this.#keepTime();
      this.#asleep = true;
    }
    this.world.note(this.name, how === 'sleep' ? 'suspended' : 'paused');
  }

  resume(): void {
    this.#wake();
    this.paused = false;
    this.world.note(this.name, 'resumed');
    const backlog = this.#backlog;
    this.#backlog = [];
    while (backlog.length > 0) {
      const index = Math.floor(this.world.random.unit() * backlog.length);
      const chosen = backlog[index];
      const first = backlog.findIndex((item) => item === chosen || (item.channel && item.channel === chosen?.channel));
      const [item] = backlog.splice(first, 1);
      if (item !== undefined) this.schedule(this.world.nowMs, item.channel, item.run);
    }
  }

  /** Crashes the process and drops its pending events. */
  kill(): void {
    this.generation += 1;
    this.#backlog = [];
    this.#turnEnds = [];
    this.#wake();
    this.paused = false;
    this.world.note(this.name, 'killed');
  }

  #ringAt(dueMs: number, inMs: number, alarm: Alarm, callback: () => void): void {
    this.schedule(this.world.nowMs + inMs / this.#rate, undefined, () => {
      if (!alarm.live) return;
      const leftMs = dueMs - this.nowMs();
      // A timer never fires early, despite suspends, rate changes and rounding.
      if (leftMs <= 0) callback();
      else this.#ringAt(dueMs, Math.max(leftMs, LEAST_STEP_MS), alarm, callback);
    });
  }

  #passedMs(): number {
    return (this.world.nowMs - this.#sinceMs) * this.#rate;
  }

  #keepTime(): void {
    this.#monotonicMs = this.nowMs();
    this.#wallMs = this.wallMs();
    this.#sinceMs = this.world.nowMs;
  }

  #wake(): void {
    this.#keepTime();
    if (this.#asleep) this.#wokenMs.push(this.world.nowMs);
    this.#asleep = false;
  }
}
