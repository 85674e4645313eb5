import { SeededRandom } from '#support/seeded-random.js';
import { SimProcess } from '#support/sim-process.js';
import { World } from '#support/world.js';

/**
 * What can happen to a message:
 *
 * - `reset`: its connection breaks, and the message is lost.
 * - `delay`: it arrives after the messages that are under way, and before any timeout.
 * - `slow`: it arrives after a client's call has timed out, and before the deadline of a database call.
 * - `hold`: it arrives after the next grant or extension, at a `flush`, or just before a TTL has passed.
 * - `stray`: its connection breaks for the sender, and it arrives like a held message.
 */
export type Fault = 'reset' | 'delay' | 'slow' | 'hold' | 'stray';
export const REQUEST_FAULTS: readonly Fault[] = ['reset', 'delay', 'slow', 'hold', 'stray'];
export const ANSWER_FAULTS: readonly Fault[] = ['reset', 'delay', 'slow', 'hold'];

/** The faults and events of one run, by the index of the point at which each happens. */
export type Schedule = ReadonlyMap<number, string>;

/** A moment at which a run can deviate. */
export interface Point {
  readonly label: string;
  readonly options: readonly string[];
}

/** One direction of a connection. A late or lost message holds back those behind it. */
export type Pipe = (deliver: () => void, fault?: Fault) => void;

const DELAYS_MS = { delay: 20, slow: 700 };
/** How often a repeated message, such as a poll, is a point between two deviations. */
const REPEATS = 2;
/** A loop of calls must not stop the time. */
const MESSAGES_PER_MS = 500;
const MAX_STEPS = 200_000;

/** Plays one schedule in virtual time. Messages take no time, so that runs repeat the calls that `Memo` knows. */
export class Run {
  readonly world = new World(new SeededRandom(1));
  readonly points: Point[] = [];
  /** The events that can happen at the next point. Each happens at most once. */
  readonly events = new Map<string, () => unknown>();
  /** The first violation, which ends the run. */
  violation: string | undefined;
  /** False while the deployment starts, when nothing deviates. */
  isArmed = false;
  /** When a deviation last began or ended. */
  disturbedMs = 0;
  readonly #seen = new Map<string, number>();
  readonly #held = new Set<() => void>();
  #burst = { atMs: 0, messages: 0 };

  constructor(
    readonly schedule: Schedule,
    readonly ttlMs: number,
  ) {}

  newProcess(name: string): SimProcess {
    return new SimProcess(this.world, name, { rate: 1, startMs: this.world.nowMs });
  }

  note(what: string): void {
    if (this.isArmed) this.world.note('', what);
  }

  fail(violation: string): void {
    this.violation ??= violation;
  }

  /** Passes a point. Starts the events that the schedule has there, and returns its fault for the message. */
  choose(label: string, faults: readonly Fault[] = []): Fault | undefined {
    if (!this.isArmed) return undefined;
    const times = this.#count(label);
    // Events need no point at a repeated message, or at its copies for other Redis nodes.
    const isNew = this.#count(`${label.replace(/\bn\d/, '')}!`) === 1;
    this.note(label);
    while (times <= REPEATS) {
      const options = [...faults, ...(isNew ? this.events.keys() : []), ...(this.#held.size > 0 ? ['flush'] : [])];
      const choice = this.schedule.get(this.points.push({ label, options }) - 1);
      if (choice === undefined || !options.includes(choice)) break;
      this.note(`  ^ ${choice}`);
      this.disturbedMs = this.world.nowMs;
      this.#seen.clear();
      const event = choice === 'flush' ? () => this.flush() : this.events.get(choice);
      if (event === undefined) return choice as Fault;
      this.events.delete(choice);
      this.send(event);
    }
    return undefined;
  }

  #count(label: string): number {
    const times = (this.#seen.get(label) ?? 0) + 1;
    this.#seen.set(label, times);
    return times;
  }

  /** Runs a callback as a step of its own, after those that were sent before. */
  send(deliver: () => void): void {
    const { nowMs } = this.world;
    if (this.#burst.atMs < nowMs) this.#burst = { atMs: nowMs, messages: 0 };
    if (++this.#burst.messages > MESSAGES_PER_MS) this.#burst = { atMs: nowMs + 1, messages: 0 };
    this.world.at(this.#burst.atMs, deliver);
  }

  /** Calls back once, when a held message would arrive. */
  hold(release: () => void): void {
    const end = (): void => {
      if (!this.#held.delete(end)) return;
      this.disturbedMs = this.world.nowMs;
      release();
    };
    this.#held.add(end);
    this.world.after(0.9 * this.ttlMs, end);
  }

  flush(): void {
    for (const end of [...this.#held]) end();
  }

  newPipe(): Pipe {
    const queue: { readonly deliver: () => void; isDue: boolean }[] = [];
    return (deliver, fault) => {
      const message = { deliver, isDue: false };
      queue.push(message);
      const arrive = (): void => {
        message.isDue = true;
        for (; queue[0]?.isDue; queue.shift()) this.send(queue[0].deliver);
      };
      if (fault === undefined) arrive();
      else if (fault === 'delay' || fault === 'slow') this.world.after(DELAYS_MS[fault], arrive);
      else if (fault !== 'reset') this.hold(arrive);
    };
  }

  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => void this.world.after(delayMs, resolve));
  }

  /** Takes steps until `work` has ended or something is violated. Calls `check` after each. */
  async complete(work: Promise<unknown>, check: () => void): Promise<void> {
    let isDone = false;
    void work.then(() => {
      isDone = true;
    });
    // Outside a promise, the first tick would come before the promises of the first step.
    await Promise.resolve();
    for (let steps = 0; !isDone && this.violation === undefined; steps += 1) {
      if (steps === MAX_STEPS) this.fail('the run does not end');
      this.world.step(Infinity, never);
      if (this.world.blocking !== undefined) await this.world.blocking;
      await new Promise(afterPromises);
      check();
    }
  }
}

/** Whether the sender of a message with this fault sees its connection break. */
export function breaks(fault: Fault | undefined): boolean {
  return fault === 'reset' || fault === 'stray';
}

export function ignore(): undefined {
  return undefined;
}

function never(): boolean {
  return false;
}

/** A tick that a promise has queued runs after all other promises have settled. */
function afterPromises(resolve: (value?: unknown) => void): void {
  process.nextTick(resolve);
}
