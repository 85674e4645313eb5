import { IdTable } from '@holdfast/protocol/internal';
import { busiestClients, OVERLOAD_MS, type Overload, type QueueStatus, type ReportedQueue } from '../admission.js';
import type { CoreContext } from '../core-context.js';
import type { AcquireFrame, Denial } from '../frames.js';
import type { Session } from '../model/lease-request.js';
import type { RequestId } from '../names.js';
import { Link, LinkedList } from '../structures/linked-list.js';
import { Deadline } from '../structures/timer-queue.js';
import type { RequestFactory } from './request-factory.js';
import type { Scheduler } from './scheduler.js';

/** How many acquires may await their first answer from the store. */
const MAX_IN_FLIGHT = 1_024;
/** Beyond this, each new entry pushes one out, to meet the limits of its name and of the store. That bounds memory. */
const MAX_ENTRIES = 40_000;
/** How many acquires may start between two batches of store calls while the backlog is empty. */
const BURST = 256;
/** How many acquires leave the backlog per batch. */
const PER_ROUND = 64;
/**
 * While frames are unread, the backlog skips this many rounds for each that it runs. Otherwise the excess waits in the
 * streams, where it delays releases and cancellations, and where the server cannot see it expire.
 */
const SKIPPED_ROUNDS = 31;
/** An acquire is late in the second half of its wait, but for no longer than this. */
const MAX_LATE_MS = 2_000;
/** No acquire is late or expired sooner, so that a short wait does not miss a free resource in a mere burst. */
const MIN_STAY_MS = 100;

const CANCELLED: Denial = { reason: 'cancelled', holder: undefined, position: 0 };
/** The `storeProblem` keeps a client from concluding that another client holds the resource. */
const EXPIRED: Denial = {
  reason: 'wait_expired',
  holder: undefined,
  position: 0,
  storeProblem: 'the wait ended behind other requests, before the server could ask the store',
};

class Entry {
  readonly link = new Link<Entry>(this);
  readonly deadline: Deadline<Entry>;

  constructor(
    readonly session: Session,
    readonly frame: AcquireFrame,
    readonly arrivedAtMs: number,
    onExpired: (entry: Entry) => void,
  ) {
    this.deadline = new Deadline<Entry>(this, onExpired);
  }

  /** Whether a grant might reach the client only after it has given up. */
  isLate(nowMs: number): boolean {
    const { waitMs } = this.frame.request;
    return waitMs > 0 && nowMs - this.arrivedAtMs > Math.max(MIN_STAY_MS, waitMs / 2, waitMs - MAX_LATE_MS);
  }
}

/**
 * Starts the acquires of sessions, and holds them back while the server or its store is busy (guarantee L7). Without
 * it, a rush fills the store's queues with requests whose clients give up before the answer.
 *
 * An entry is only a frame, with no request or resource yet, so that one that expires costs little. The oldest entry
 * starts first, except that late ones give way to all others. See ../README.md.
 */
export class Backlog implements ReportedQueue {
  readonly #timely = new LinkedList<Entry>();
  readonly #late = new LinkedList<Entry>();
  readonly #bySession = new Map<Session, IdTable<Entry>>();
  #startedInRound = 0;
  #skippedRounds = 0;

  constructor(
    private readonly ctx: CoreContext,
    private readonly requests: RequestFactory,
    private readonly scheduler: Scheduler,
  ) {}

  /** Starts a valid acquire, now or later. */
  add(session: Session, frame: AcquireFrame): void {
    const { ctx } = this;
    if (this.#size === 0 && this.#hasRoom(BURST)) {
      this.#start(session, frame);
      return;
    }
    const entries = this.#bySession.get(session) ?? new IdTable<Entry>();
    const failure = this.requests.checkSessionLimit(session, entries.size) ?? session.quota.refusal('leases');
    if (failure !== undefined) {
      ctx.fail(session, frame.id, failure);
      return;
    }
    const entry = new Entry(session, frame, ctx.nowMs(), this.#expire);
    entries.set(frame.id, entry);
    this.#bySession.set(session, entries);
    this.#timely.append(entry.link);
    session.quota.leases += 1;
    ctx.store.schedule();
    const { waitMs } = frame.request;
    if (waitMs > 0) ctx.timers.set(entry.deadline, entry.arrivedAtMs + Math.max(MIN_STAY_MS, waitMs));
    if (this.#size > MAX_ENTRIES) this.#startNext();
  }

  /** Starts the next acquires. Runs before each batch of store calls, which every answer to an acquire leads to. */
  runRound(): void {
    const skips = this.ctx.admission.hasUnreadFrames() && this.#skippedRounds < SKIPPED_ROUNDS;
    this.#skippedRounds = skips ? this.#skippedRounds + 1 : 0;
    while (!skips && this.#size > 0 && this.#hasRoom(PER_ROUND)) this.#startNext();
    this.#startedInRound = 0;
    if (this.#size > 0 && this.#hasRoom(PER_ROUND)) this.ctx.store.schedule();
  }

  /** Denies an acquire as cancelled. Returns false if it is not in the backlog. */
  cancel(session: Session, id: RequestId): boolean {
    const entry = this.#bySession.get(session)?.get(id);
    if (entry !== undefined) this.#deny(entry, CANCELLED);
    return entry !== undefined;
  }

  cancelAll(session: Session): void {
    for (const entry of this.#bySession.get(session)?.values() ?? []) this.#deny(entry, CANCELLED);
  }

  /** Drops the acquires of a stream that has ended, like its unread frames. The client lists them when it resumes. */
  forget(session: Session): void {
    for (const entry of this.#bySession.get(session)?.values() ?? []) this.#remove(entry);
  }

  status(): QueueStatus {
    const nowMs = this.ctx.nowMs();
    const oldest = this.#late.first ?? this.#timely.first;
    return { queue: 'session', calls: this.#size, delayMs: nowMs - (oldest?.arrivedAtMs ?? nowMs) };
  }

  /** Reports an overload only while it lasts. */
  lastOverload(): Overload | undefined {
    const status = this.status();
    if (status.delayMs < OVERLOAD_MS) return undefined;
    const busiest = busiestClients(Array.from(this.#bySession, ([{ clientName }, { size }]) => [clientName, size]));
    return { ...status, atMs: this.ctx.nowMs(), busiest };
  }

  get #size(): number {
    return this.#timely.size + this.#late.size;
  }

  #hasRoom(perRound: number): boolean {
    return this.#startedInRound < perRound && this.scheduler.firstCallsInFlight < MAX_IN_FLIGHT;
  }

  #startNext(): void {
    const nowMs = this.ctx.nowMs();
    const entry = this.#next(nowMs) as Entry;
    // After a stall, the entry's timer may not have fired yet.
    if (entry.deadline.isPending && entry.deadline.atMs <= nowMs) this.#expire(entry);
    else {
      this.#remove(entry);
      this.#start(entry.session, entry.frame, entry.arrivedAtMs);
    }
  }

  #next(nowMs: number): Entry | undefined {
    for (let entry = this.#timely.first; entry?.isLate(nowMs); entry = this.#timely.first) {
      this.#timely.remove(entry.link);
      this.#late.append(entry.link);
    }
    // The oldest late entry is always about to expire, so in that order no grant would arrive in time.
    return this.#timely.first ?? this.#late.last;
  }

  /** With `sinceMs`, the time in the backlog counts towards the wait, and towards the place among the waiters. */
  #start(session: Session, { id, request }: AcquireFrame, sinceMs?: number): void {
    this.#startedInRound += 1;
    const admitted = this.requests.admitToSession(session, id, request);
    if ('failure' in admitted) {
      this.ctx.fail(session, id, admitted.failure);
      return;
    }
    if (sinceMs !== undefined && request.waitMs > 0) {
      admitted.queuedSinceMs = sinceMs - (request.waitedMs ?? 0);
      admitted.waitUntilMs = Math.max(sinceMs + request.waitMs, admitted.arrivedAtMs + 1);
    }
    this.scheduler.enqueue(admitted);
  }

  readonly #expire = (entry: Entry): void => this.#deny(entry, EXPIRED);

  #deny(entry: Entry, denial: Denial): void {
    this.#remove(entry);
    const waitedMs = this.ctx.nowMs() - entry.arrivedAtMs;
    this.ctx.telemetry.acquireEnded(denial.reason, waitedMs);
    // Even a tick that times out here counts as a timeout: overload has caused it.
    const group = this.ctx.ports.groupOf?.(this.requests.resourceKeys(entry.session, entry.frame.request));
    group?.acquireEnded(denial.reason, waitedMs);
    if (denial === EXPIRED) this.ctx.waitProblems.count('timed_out', group);
    entry.session.send({ kind: 'denied', id: entry.frame.id, ...denial });
  }

  #remove({ deadline, frame, link, session }: Entry): void {
    this.ctx.timers.cancel(deadline);
    link.list?.remove(link);
    session.quota.leases -= 1;
    const entries = this.#bySession.get(session);
    entries?.delete(frame.id);
    if (entries?.size === 0) this.#bySession.delete(session);
  }
}
