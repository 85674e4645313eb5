import { SeededRandom } from '#support/seeded-random.js';
import { SimProcess } from '#support/sim-process.js';
import { World } from '#support/world.js';
import { Allowance } from './allowance.js';

/**
 * What can happen to a message:
 *
 * - `reset`: its connection breaks, and the message is lost.
 * - `delay`: it arrives after the messages that are under way, and before any timeout.
 * - `slow`: it arrives after a client's call has timed out, and before the deadline of a database call.
 * - `hold`: it arrives after the next grant or extension, at a `flush`, or just before a TTL has passed.
 * - `stray`: its connection breaks for the sender, and it arrives like a held message.
 * - `last`: it arrives together with the end of its connection.
 */
export type Fault = 'reset' | 'delay' | 'slow' | 'hold' | 'stray' | 'last';
export const REQUEST_FAULTS: readonly Fault[] = ['reset', 'delay', 'slow', 'hold', 'stray'];
export const ANSWER_FAULTS: readonly Fault[] = ['reset', 'delay', 'slow', 'hold'];

/** The faults and events of one run, by the index of the point at which each happens. */
export type Schedule = ReadonlyMap<number, string>;

/** A moment at which a run can deviate. */
export interface Point {
  readonly label: string;
  readonly options: readonly string[];
  readonly isBackground: boolean;
}

/** One direction of a connection. A late or lost message holds back those behind it. */
export type Pipe = (deliver: () => void, fault?: Fault) => void;

const DELAYS_MS = { delay: 20, slow: 700 };
/** The longest backoff of a client before it reconnects. */
export const RETRY_MS = 200;
/** The faults of logins, heartbeats and polls have names of their own, so that a sweep can choose them separately. */
const BACKGROUND: Readonly<Record<string, Fault>> = { 'bg-lost': 'reset', 'bg-late': 'slow', 'bg-stuck': 'hold' };
/** How often a repeated message, such as a poll, is a point between two deviations. */
const REPEATS = 2;
/** A loop of calls must not stop the time. */
const MESSAGES_PER_MS = 500;
const MAX_STEPS = 200_000;

/** Plays one schedule in virtual time. Messages take no time, so that runs repeat the calls that `Memo` knows. */
export class Run {
  readonly world = new World(new SeededRandom(1));
  readonly points: Point[] = [];
  /** The events that can happen at the next point. Each happens at most twice. */
  readonly events = new Map<string, () => unknown>();
  /** When holders may lose their leases. */
  readonly losses = new Allowance(this.world);
  /** When a name that no client holds need not be granted. */
  readonly pauses = new Allowance(this.world);
  /** When a client holds each lock, by its first name. */
  readonly holds = new Map<string, Allowance>();
  /** The first violation, which ends the run. */
  violation: string | undefined;
  /** False while the deployment starts, when nothing deviates. */
  isArmed = false;
  /** When a deviation last began or ended. */
  disturbedMs = 0;
  /** How long each message on a slow path takes. */
  lagMs = 0;
  /** The turns of the real event loop after each step. Each of a client's nested public calls rejects in the next. */
  turnsPerStep = 0;
  #lagsOnly: 'calls' | 'answers' | undefined;
  #outagesMs = 0;
  readonly #happened = new Set<string>();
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
      const choice = this.pass({ label, options, isBackground: false });
      if (choice === undefined) break;
      const event = choice === 'flush' ? () => this.flush() : this.events.get(choice);
      if (event === undefined) return this.#allowFor(choice as Fault);
      if (this.#happened.has(choice)) this.events.delete(choice);
      this.#happened.add(choice);
      this.send(event);
    }
    return undefined;
  }

  /** Passes the point of a message that no client has caused. No event happens there. */
  chooseBackground(label: string, faults: readonly Fault[]): Fault | undefined {
    if (!this.isArmed || this.#count(label) > REPEATS) return undefined;
    this.note(label);
    const options = Object.keys(BACKGROUND).filter((name) => faults.includes(BACKGROUND[name] as Fault));
    const fault = BACKGROUND[this.pass({ label, options, isBackground: true }) ?? ''];
    return fault && this.#allowFor(fault);
  }

  /** Returns the option that the schedule has at a point, without acting on it. */
  pass(point: Point): string | undefined {
    const choice = this.schedule.get(this.points.push(point) - 1);
    if (choice === undefined || !point.options.includes(choice)) return undefined;
    this.note(`  ^ ${choice}`);
    this.disturbedMs = Math.max(this.disturbedMs, this.world.nowMs);
    this.#seen.clear();
    return choice;
  }

  #allowFor(fault: Fault): Fault {
    this.allowOutage(fault === 'delay' || fault === 'slow' ? DELAYS_MS[fault] : RETRY_MS);
    return fault;
  }

  /**
   * Allows for calls that fail or wait for that long, and so can leave a lease behind. Holders must outlast outages that
   * add up to a third of the TTL.
   */
  allowOutage(forMs: number): void {
    this.pauses.allow(forMs + this.ttlMs);
    this.#outagesMs += forMs;
    if (this.#outagesMs > this.ttlMs / 3) this.losses.allow(forMs + RETRY_MS);
  }

  /** Slows down the pipes that lag, for two TTLs. */
  slowDown(lagMs: number, only?: 'calls' | 'answers'): void {
    this.#lagsOnly = only;
    this.lagMs = lagMs;
    this.allowOutage(2 * lagMs);
    this.disturbedMs = this.world.nowMs + 2 * this.ttlMs;
    this.pauses.allow(2 * this.ttlMs + 2 * lagMs);
    this.world.after(2 * this.ttlMs, () => {
      this.lagMs = 0;
    });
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
    const [sinceMs, endLosses, endPause] = [this.world.nowMs, this.losses.open(), this.pauses.open()];
    const end = (): void => {
      if (!this.#held.delete(end)) return;
      this.disturbedMs = Math.max(this.disturbedMs, this.world.nowMs);
      this.#outagesMs += this.world.nowMs - sinceMs;
      endLosses(RETRY_MS);
      endPause(this.ttlMs);
      release();
    };
    this.#held.add(end);
    this.world.after(0.9 * this.ttlMs, end);
  }

  flush(): void {
    for (const end of [...this.#held]) end();
  }

  /** Messages wait while the process `to` is paused. A pipe that `lags` is part of the path to the store. */
  newPipe({ lags, to }: { readonly lags?: boolean; readonly to?: SimProcess } = {}): Pipe {
    const queue: { readonly deliver: () => void; isDue: boolean }[] = [];
    let sent = 0;
    const receive = (): void => {
      sent -= 1;
      queue.shift()?.deliver();
    };
    return (deliver, fault) => {
      const message = { deliver, isDue: false };
      queue.push(message);
      const arrive = (): void => {
        message.isDue = true;
        for (; queue[sent]?.isDue; sent += 1) this.send(to ? () => to.take(queue, receive) : receive);
      };
      const isSlow = lags && this.#lagsOnly !== (to ? 'calls' : 'answers');
      const delayMs = (fault === 'delay' || fault === 'slow' ? DELAYS_MS[fault] : 0) + (isSlow ? this.lagMs : 0);
      if (fault === 'reset') return;
      if (fault === 'hold' || fault === 'stray') this.hold(arrive);
      else if (delayMs > 0) this.world.after(delayMs, arrive);
      else arrive();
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
    await new Promise(afterPromises);
    for (let steps = 0; !isDone && this.violation === undefined; steps += 1) {
      if (steps === MAX_STEPS) this.fail('the run does not end');
      this.world.step(Infinity, never);
      if (this.world.blocking !== undefined) await this.world.blocking;
      await new Promise(afterPromises);
      for (let turn = 0; turn < this.turnsPerStep; turn += 1) await new Promise(setImmediate);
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
