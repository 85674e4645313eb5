import type { Scheduler } from '../acquire/scheduler.js';
import type { Finish } from '../admission.js';
import { type CoreContext, storeUnavailable } from '../core-context.js';
import { type Failure, KEY_IN_USE, KEY_RETIRED } from '../failure.js';
import type { LeaseEnds } from '../leases/lease-ends.js';
import { EXCLUSIVE, isSameUse } from '../model/lock-kind.js';
import { isPending } from '../model/request-state.js';
import type { SessionId } from '../names.js';
import type { WaitQueues } from '../queues/wait-queues.js';
import { draining } from '../sessions/stream-failures.js';
import { Deadline } from '../structures/timer-queue.js';
import { EXPECTED_MS } from '../time/timing.js';
import { type CallEnd, KeyCall } from './key-call.js';
import { heldLock, type KeyExtensions } from './key-extensions.js';
import type { KeyOwner } from './key-owner.js';
import type { KeyOwners } from './key-owners.js';
import { held, LOST, nameConflict, otherUse } from './lock-failures.js';
import type { OwnGrants } from './own-grants.js';
import { PausedWaits, type Wait } from './paused-waits.js';
import { QueuedAcquisitions } from './queued-acquisitions.js';
import type { ReleasedKeys } from './released-keys.js';
import type { Search, StoredLocks } from './stored-locks.js';
import {
  type AcquireTerms,
  type HeldLock,
  hashesOf,
  type Outcome,
  type StillWaiting,
  type UnaryLock,
  type WaitingCall,
} from './unary-lock.js';

/** Proxies and load balancers usually end a request after 60 s. */
const LONGEST_CALL_MS = 55_000;
/** Validity counts from the start of a call, less clock drift. A call ends before drift takes this share of the TTL. */
const MAX_DRIFT_SHARE = 0.5;
/** The pause before a key whose records another server is still changing is tried again. */
const RETRY_MS = 100;

type Result = Outcome<HeldLock | StillWaiting>;

/** One call that has passed the admission queue. */
interface StartedCall {
  readonly call: WaitingCall;
  /** The start and end of the whole wait, which may span several calls. `deadlineMs` ends only this call. */
  readonly wait: Wait;
  readonly deadlineMs: number;
  /** Gives up the call's place in the admission queue's limit on running calls. */
  readonly finish: Finish;
}

export interface AcquisitionParts {
  readonly owners: KeyOwners;
  readonly stored: StoredLocks;
  readonly extensions: KeyExtensions;
  readonly grants: OwnGrants;
  readonly released: ReleasedKeys;
  readonly scheduler: Scheduler;
  readonly waiting: WaitQueues;
  readonly leaseEnds: LeaseEnds;
}

/**
 * Serves the `Acquire` calls of unary locks, which have no session: the caller chooses a random lock key, and sends it
 * with every call. A call has a time limit, so a long wait takes several calls, and the key's request stays queued in
 * between. Any call may reach any server, so on a shared store this class checks whether the key already holds the lock
 * before it refuses a call.
 */
export class KeyAcquisitions {
  readonly paused: PausedWaits;
  readonly queued: QueuedAcquisitions;
  readonly #isShared: boolean;

  constructor(
    private readonly ctx: CoreContext,
    private readonly parts: AcquisitionParts,
  ) {
    this.#isShared = ctx.ports.store.capabilities.severalServers;
    this.paused = new PausedWaits(ctx, (id, wait, hasCall) => this.#onCallElsewhere(id, wait, hasCall));
    this.queued = new QueuedAcquisitions(ctx);
  }

  /** Acquires the lock, or extends it if the key already holds it. */
  async acquire(lock: UnaryLock, terms: AcquireTerms, call: WaitingCall): Promise<Result> {
    const { ctx } = this;
    const { clockRateDrift, limits } = ctx.settings;
    const driftLimitMs = ((terms.ttlMs ?? limits.defaultTtlMs) * MAX_DRIFT_SHARE) / clockRateDrift;
    const startMs = ctx.nowMs();
    const deadlineMs = startMs + Math.min(call.withinMs, LONGEST_CALL_MS, driftLimitMs);
    // A wait is paused between two calls of its key, and continues with its original start and end.
    const earlier = this.paused.get(lock.id);
    const wait = {
      sinceMs: Math.min(earlier?.sinceMs ?? Infinity, startMs - (terms.waitedMs ?? 0)),
      untilMs: Math.min(earlier?.untilMs ?? Infinity, startMs + terms.waitMs),
    };
    if (earlier !== undefined || wait.sinceMs < startMs) this.paused.resume(lock.id, wait);
    const finish = this.#isKnown(lock)
      ? ignore
      : (ctx.admission.queues.acquire.tryStart() ??
        (await this.queued.wait(lock, terms, call, wait.sinceMs, deadlineMs)));
    // The call never started: it was refused (a failure), or it timed out or was cancelled (`undefined`).
    if (typeof finish !== 'function') {
      // The caller's next call keeps the age of this one.
      if (finish === undefined || (earlier !== undefined && finish !== KEY_RETIRED)) this.paused.pause(lock.id, wait);
      return finish === undefined ? { position: 0 } : { failure: finish };
    }
    try {
      return await this.#serve(lock, terms, { call, wait, deadlineMs, finish });
    } finally {
      finish();
    }
  }

  /**
   * Whether the key holds, waits or was released here. Its calls then skip the admission queue, which limits new work.
   */
  #isKnown({ id }: UnaryLock): boolean {
    const { owners, released } = this.parts;
    return owners.get(id) !== undefined || released.has(id) || this.ctx.ports.store.sessions?.earlier(id) !== undefined;
  }

  /** Repeats `#try` until it has a result. If time runs out, position 0 tells the caller to repeat its call. */
  async #serve(lock: UnaryLock, terms: AcquireTerms, started: StartedCall): Promise<Result> {
    const { ctx } = this;
    const { deadlineMs, wait } = started;
    for (let round = 0; ; round += 1) {
      const result = await this.#try(lock, terms, started);
      if (result !== undefined) return result;
      if (round > 0) await this.#sleepUntil(Math.min(deadlineMs, ctx.nowMs() + RETRY_MS));
      // Even a call that does not wait gets three attempts.
      if (ctx.nowMs() < deadlineMs && (round < 2 || ctx.nowMs() < wait.untilMs)) continue;
      this.paused.pause(lock.id, wait);
      return { position: 0 };
    }
  }

  /**
   * Extends the lease if the key already has one. Otherwise joins or creates the key's request, and waits for the
   * scheduler's answer. Returns `undefined` if the key's records changed meanwhile, so that the call has to start over.
   */
  async #try(lock: UnaryLock, terms: AcquireTerms, started: StartedCall): Promise<Result | undefined> {
    const { deadlineMs, wait } = started;
    const { extensions, grants, owners, released } = this.parts;
    if (released.has(lock.id)) return { failure: KEY_RETIRED };
    const known = owners.get(lock.id);
    // `earlier` finds a key that had a lease in the embedded store before the server restarted.
    const mayHold = known ? !isPending(known.request) : this.ctx.ports.store.sessions?.earlier(lock.id) !== undefined;
    if (mayHold) {
      const extended = await extensions.extend(lock, terms, 'acquire');
      if (!isLost(extended)) return extended;
      if (known !== undefined) grants.removeLost(known);
      if (released.has(lock.id) || owners.get(lock.id) !== undefined) return undefined;
    }
    if (this.ctx.draining) return { failure: draining() };
    if (this.ctx.nowMs() >= deadlineMs) return undefined;
    const owner = this.#requestOf(lock, terms, wait);
    if ('failure' in owner) {
      // The refusal may be due to local records of leases that were released at other servers.
      if (await grants.removeEnded(lock, owner.failure)) return undefined;
      // A key that holds its lock through another server needs no admission.
      return await this.#unlessHeld(lock, terms, owner.failure, owner.failure);
    }
    const joinedAtMs = this.ctx.nowMs();
    return await this.#resultOf(owner, terms, joinedAtMs, await this.#listen(owner, started));
  }

  /** Returns the key's pending request, or a new one that is not queued yet. */
  #requestOf(lock: UnaryLock, terms: AcquireTerms, { sinceMs, untilMs }: Wait): Outcome<KeyOwner> {
    const known = this.parts.owners.get(lock.id);
    if (known !== undefined) {
      if (!isSameUse(known.request.use, lock.use)) return { failure: otherUse(lock, known.request.use) };
      if (nameConflict(terms, known.terms) === undefined) return known;
      // Another client chose the same key. The caller must not be granted the lock on that client's terms.
      this.#withdraw(known);
    }
    const nowMs = this.ctx.nowMs();
    const times = { waitMs: Math.max(0, untilMs - nowMs), waitedMs: nowMs - sinceMs };
    const admitted = this.parts.owners.admit(lock, { ...terms, ...times });
    if ('failure' in admitted) {
      this.ctx.telemetry.failed(admitted.failure.reason);
      this.ctx.recent.failed(admitted.failure);
    }
    return admitted;
  }

  /** Attaches the call to the key's request, queues the request if necessary, and resolves when the call ends. */
  #listen(owner: KeyOwner, { call, deadlineMs, finish, wait }: StartedCall): Promise<CallEnd> {
    const { scheduler, stored } = this.parts;
    const { lock, request } = owner;
    const calledAtMs = this.ctx.nowMs();
    // No search is needed if this server has granted the lock to another request since the call began.
    const wasPassedOn = (): boolean => {
      const { holder } = request.resource;
      return holder?.use === EXCLUSIVE && holder !== request && (holder.lease?.grantedAtMs ?? 0) > calledAtMs;
    };
    const search = this.#isShared
      ? async (): Promise<Search> => (wasPassedOn() ? { kind: 'none' } : await stored.findGrant(lock))
      : undefined;
    const open = new KeyCall(this.ctx, owner, call, deadlineMs, search, (end) => this.#onUnanswered(owner, end));
    // A new request is in no queue yet. A queued one takes over this call's earlier start or end of the wait.
    if (request.places[0]?.inQueue.list === undefined) scheduler.enqueue(request);
    else {
      if (request.waitMs > 0 && wait.untilMs < request.waitUntilMs)
        scheduler.resumeWait(request, wait.untilMs - this.ctx.nowMs());
      scheduler.backdate(request, wait.sinceMs);
      this.ctx.marks.addAll(request);
    }
    if (request.state === 'waiting') open.watch();
    // Give up the call's place in the admission limit as soon as it waits for a holder rather than for the store.
    if (request.state === 'acquiring' && owner.onStoreAnswer === undefined) owner.onStoreAnswer = finish;
    else finish();
    return open.end;
  }

  /** After a key's last open call has ended unanswered, keeps its request queued if the caller may call again. */
  #onUnanswered(owner: KeyOwner, { kind }: CallEnd): void {
    const { request } = owner;
    if (owner.calls.size > 0) return;
    if (request.waitMs === 0 || (kind !== 'paused' && kind !== 'gone')) {
      this.#withdraw(owner);
      return;
    }
    const { ctx } = this;
    this.paused.pause(owner.id, { sinceMs: request.queuedSinceMs, untilMs: request.waitUntilMs });
    const nowMs = ctx.nowMs();
    owner.expectedUntilMs = kind === 'paused' ? nowMs + EXPECTED_MS : nowMs;
    owner.absence ??= new Deadline(owner, (absent) => this.#onAbsent(absent));
    ctx.timers.set(owner.absence, owner.expectedUntilMs);
  }

  /** Lets the queue pass a caller that has not returned, and drops its request after the grace period. */
  #onAbsent(owner: KeyOwner): void {
    const { absence, calls, expectedUntilMs, request } = owner;
    if (calls.size > 0 || !isPending(request) || absence === undefined) return;
    const dropAtMs = expectedUntilMs + this.ctx.settings.limits.graceMs;
    if (this.ctx.nowMs() >= dropAtMs) {
      // The caller of a draining server was sent elsewhere.
      if (!this.ctx.draining) request.gaveUpAtMs = expectedUntilMs;
      this.#withdraw(owner);
      return;
    }
    this.ctx.timers.set(absence, dropAtMs);
    this.ctx.marks.addAll(request);
  }

  /** Handles another server's report that the key has a call there (`hasCall`), or that such a call has ended. */
  #onCallElsewhere(id: SessionId, wait: Wait, hasCall: boolean): void {
    const owner = this.parts.owners.get(id);
    if (owner === undefined || !isPending(owner.request)) return;
    const { request } = owner;
    if (owner.calls.size === 0) {
      this.#withdraw(owner);
      return;
    }
    // The caller's next call arrived here before the other server's message about the previous call.
    this.parts.scheduler.backdate(request, wait.sinceMs);
    if (hasCall) return;
    if (request.waitMs > 0 && wait.untilMs < request.waitUntilMs)
      this.parts.scheduler.resumeWait(request, wait.untilMs - this.ctx.nowMs());
    this.paused.resume(id, { sinceMs: request.queuedSinceMs, untilMs: request.waitUntilMs });
  }

  /** Cancels a key's request. Unlike a release, this lets the key acquire again. */
  #withdraw(owner: KeyOwner): void {
    this.parts.owners.forget(owner);
    for (const call of [...owner.calls]) call.answer({ kind: 'failed', failure: KEY_IN_USE });
    this.parts.scheduler.cancel(owner.request);
  }

  async #resultOf(owner: KeyOwner, terms: AcquireTerms, joinedAtMs: number, end: CallEnd): Promise<Result | undefined> {
    const { lock, request } = owner;
    switch (end.kind) {
      case 'granted': {
        if (!this.#isShared || end.timing.fromMs >= joinedAtMs) return heldLock(request, end.timing);
        // The grant predates this call, perhaps by a whole suspend of the machine. Extend it for a safe deadline (S3).
        const extended = await this.parts.extensions.extend(lock, terms, 'acquire');
        return isLost(extended) ? undefined : extended;
      }
      case 'found':
      case 'other': {
        // The store shows that the key already has a lease, of this kind (`found`) or of another (`other`).
        const extended = await this.parts.extensions.extendFound(lock, terms, 'acquire', end);
        return isLost(extended) ? undefined : extended;
      }
      case 'denied': {
        if (end.reason === 'cancelled') return { failure: KEY_RETIRED };
        const failure = end.storeProblem ? storeUnavailable(end.storeProblem) : held(lock, end.holder);
        return await this.#unlessHeld(lock, terms, failure);
      }
      case 'failed':
        return end.failure === KEY_IN_USE ? await this.#unlessHeld(lock, terms, undefined) : { failure: end.failure };
      default:
        return { position: isPending(request) ? this.parts.waiting.positions.of(request) : 0 };
    }
  }

  /**
   * Refuses a call, unless the store shows that its key holds the lock. `ifUnknown` is the answer if the store cannot
   * tell; by default, that it is unavailable.
   */
  async #unlessHeld(
    lock: UnaryLock,
    terms: AcquireTerms,
    failure: Failure | undefined,
    ifUnknown?: Failure,
  ): Promise<Result | undefined> {
    if (!this.#isShared) return failure && { failure };
    const found = await this.parts.stored.findGrant(lock);
    if (found.kind === 'unknown' && ifUnknown !== undefined) return { failure: ifUnknown };
    if (found.kind !== 'none') {
      const extended = await this.parts.extensions.extendFound(lock, terms, 'acquire', found);
      if (!isLost(extended)) return extended;
    } else if (found.orphanToken !== undefined && lock.ownerKey !== undefined) {
      // A permit's slot is gone, but its `ownerKey` record remains, and would keep the key from getting another permit.
      this.parts.leaseEnds.freeStored({ resource: lock.ownerKey, hashes: hashesOf(lock), token: found.orphanToken });
    }
    return failure && { failure };
  }

  #sleepUntil(atMs: number): Promise<void> {
    return new Promise((resolve) => this.ctx.timers.set(new Deadline(undefined, resolve), atMs));
  }
}

function ignore(): void {
  // A call that was not queued has nothing to finish.
}

function isLost(outcome: Outcome<HeldLock>): boolean {
  return 'failure' in outcome && outcome.failure === LOST;
}
