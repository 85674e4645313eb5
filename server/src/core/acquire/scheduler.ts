import { type CoreContext, storeUnavailable } from '../core-context.js';
import { Deadlocks } from '../deadlocks/deadlocks.js';
import { type Failure, KEY_IN_USE, KEY_RETIRED } from '../failure.js';
import type { DeniedReason } from '../frames.js';
import { MinimumHold } from '../leases/minimum-hold.js';
import type { LeaseRequest, Place, Resource } from '../model/lease-request.js';
import { isPending } from '../model/request-state.js';
import { type ResourceKey, type SessionId, slotOf } from '../names.js';
import { LockPolicies } from '../policies/lock-policies.js';
import type { ReleaseAnswer } from '../ports.js';
import type { WaitQueues } from '../queues/wait-queues.js';
import { GrantCalls } from './grant-calls.js';

/** Pause after the store was unavailable: this long, plus up to as much again at random. */
const STORE_RETRY_MS = 250;
const NO_REQUESTS: readonly LeaseRequest[] = [];

/**
 * Drives requests from arrival to answer: asks the store for the waiters that the lock policies choose, and acts on the
 * result. While a store call may change a resource's holder, no conflicting request is sent. To pump a resource is to
 * serve its queue as far as is possible now.
 */
export class Scheduler {
  readonly #ctx: CoreContext;
  readonly #grantCalls: GrantCalls;
  readonly #waiting: WaitQueues;
  readonly #policies: LockPolicies;
  readonly deadlocks: Deadlocks;
  readonly minimumHold: MinimumHold;

  constructor(ctx: CoreContext, waiting: WaitQueues, displaced: (holder: LeaseRequest, from: Resource) => void) {
    this.#ctx = ctx;
    this.#waiting = waiting;
    this.#policies = new LockPolicies(ctx, waiting, {
      tryGrant: (request) => this.#tryGrant(request),
      pumpKey: (key) => this.#pumpKey(key),
      pumpAll: (request) => this.pumpAll(request),
      waitOrDeny: (request, resource) => this.#waitOrDeny(request, resource),
      retryNow: (request) => this.#retryNow(request),
      onStoreUnavailable: (request, message) => this.#onStoreUnavailable(request, message),
      forbid: (request, failure) => this.forbid(request, failure),
    });
    waiting.order.onLifted = (resource) => this.#onOrderChanged(resource);
    this.deadlocks = new Deadlocks(
      ctx,
      (request, failure) => this.#fail(request, failure),
      (reader) => this.#policies.exemptReader(reader),
    );
    this.minimumHold = new MinimumHold(ctx, (key) => this.onKeyFreed(key));
    this.#grantCalls = new GrantCalls(ctx, waiting, {
      granted: (request) => this.#onGranted(request),
      refused: (request, resource, retryAfterMs) =>
        this.#policies.of(request).onRefused(request, { resource, retryAfterMs }),
      keyInUse: (request) => this.#abandon(request, KEY_IN_USE),
      keyRetired: (request) => this.#abandon(request, KEY_RETIRED),
      unavailable: (request, message) => this.#onStoreUnavailable(request, message),
      displaced,
      tooLate: (request) => this.#onLateGrant(request),
      inconclusive: (request) => this.#requeue(request),
    });
  }

  /** Puts a request in the queues of its resources and serves it if it is its turn. */
  enqueue(request: LeaseRequest): void {
    const refusal = request.isNested ? this.deadlocks.checkNewRequest(request) : undefined;
    if (refusal !== undefined) {
      this.#fail(request, refusal);
      return;
    }
    const policy = this.#policies.of(request);
    for (const { resource } of request.places) this.#waiting.prepareFor(request, resource);
    const taken =
      request.waitMs === 0 ? request.places.find(({ resource }) => policy.isTaken(resource, request)) : undefined;
    if (taken !== undefined) {
      this.#rejectTry(request, taken.resource);
      return;
    }
    this.#waiting.enter(request);
    if (request.isNested) this.deadlocks.track(request);
    if (request.waitMs > 0) this.#ctx.timers.set(request.deadline, request.waitUntilMs);
    if (this.#isUncontended(request)) this.#tryGrant(request);
    else this.pumpAll(request);
    if (request.state !== 'waiting') return;
    for (const { resource } of request.places) this.#waiting.schedulePositionUpdates(resource);
  }

  /** Whether the request is the only waiter for its resources and all of them are free. */
  #isUncontended(request: LeaseRequest): boolean {
    for (const { resource } of request.places) {
      if (resource.waiters.size > 1 || !this.#policies.of(request).isAvailable(resource, request)) return false;
      if (this.#waiting.order.isContended(resource.key) || this.#waiting.order.holdsBack(resource, request))
        return false;
    }
    return this.#waiting.isListening(request);
  }

  /** Asks the store on behalf of the next eligible waiters, unless the resource is known to be busy. */
  pump(resource: Resource): void {
    this.#waiting.order.onChanged(resource);
    if (resource.waiters.size === 0 && resource.bypass === undefined) {
      this.#ctx.dropIfUnused(resource);
      return;
    }
    if (this.#policies.deferPump(resource)) return;
    if (!this.#waiting.mayBeIdle(resource)) {
      this.#handleBusy(resource);
      return;
    }
    if (resource.bypass?.isYielding) {
      this.#ctx.timers.set(resource.retry, resource.bypass.yieldUntilMs);
      this.#handleBusy(resource);
      return;
    }
    this.#policies.serve(resource);
    this.#rejectTries(resource);
    this.#ctx.dropIfUnused(resource);
  }

  /** Pumps every resource of a request. */
  pumpAll({ places }: LeaseRequest): void {
    for (const { resource } of places) this.pump(resource);
  }

  #onOrderChanged(resource: Resource): void {
    const { bypass, key, storeProblem, waiters } = resource;
    if (bypass?.isYielding && this.#waiting.order.isContended(key)) {
      bypass.stopYielding();
      if (storeProblem === undefined) this.#ctx.timers.cancel(resource.retry);
    }
    if (waiters.size > 0) this.#waiting.schedulePositionUpdates(resource);
    this.pump(resource);
  }

  /** Ends the back-off and asks the store again. */
  retry(resource: Resource): void {
    this.#ctx.timers.cancel(resource.retry);
    this.pump(resource);
  }

  /**
   * Handles a hint that the resource may be free: retries now, or as soon as the call in flight is refused. The back-
   * off after a store failure is not shortened.
   */
  onFreed(resource: Resource): void {
    if (resource.callsInFlight > 0) resource.freedMeanwhile = true;
    if (resource.storeProblem === undefined) this.retry(resource);
    else this.pump(resource);
  }

  /** Like `onFreed`, for a store key, which may name a slot or a reader. */
  onKeyFreed(key: ResourceKey): void {
    const resource = this.#ctx.resources.at(key);
    resource?.slots?.freed(slotOf(key));
    if (resource !== undefined) this.onFreed(resource);
  }

  /** Denies a request whose wait has expired. A store call in flight finishes first, and its grant is delivered. */
  expireWait(request: LeaseRequest): void {
    if (request.state === 'waiting') this.deny(request, 'wait_expired');
  }

  /** Restarts the wait of a resumed request and sends its queue position again. */
  resumeWait(request: LeaseRequest, waitMs: number): void {
    this.#waiting.restartWait(request, Math.max(1, waitMs));
    request.sentPosition = 0;
    this.#ctx.timers.set(request.deadline, request.waitUntilMs);
    for (const { resource } of request.places) this.#ctx.timers.set(resource.positionTimer, this.#ctx.nowMs());
  }

  /** Moves a waiter forward in its queues, on learning that it has waited since an earlier time. */
  backdate(request: LeaseRequest, sinceMs: number): void {
    if (!isPending(request) || sinceMs >= request.queuedSinceMs) return;
    this.#waiting.backdate(request, sinceMs);
    this.pumpAll(request);
  }

  /** Moves a request that was nominated before a server restart ahead of those that only reconnected sooner. */
  restorePlace(request: LeaseRequest, token: bigint): void {
    if (request.state !== 'waiting') return;
    request.earlierToken = token;
    for (const place of request.places) {
      const { resource } = place;
      this.#rejectTries(resource);
      resource.lastInFlight = undefined;
      resource.waiters.moveBefore(
        place.inQueue,
        ({ request: { earlierToken } }) => earlierToken === undefined || earlierToken > token,
      );
      this.#waiting.schedulePositionUpdates(resource);
      // The request's own nomination may have caused the back-off.
      this.#ctx.timers.cancel(resource.retry);
    }
  }

  /** Continues after the store has confirmed or rejected a resumed lease. A confirmed lease may close a deadlock. */
  onAdoptionSettled(request: LeaseRequest): void {
    if (request.state === 'held') {
      this.#onGranted(request);
      this.deadlocks.recheckRequest(request);
    } else this.pumpAll(request);
  }

  /** Cancels a request that has no answer yet. */
  cancel(request: LeaseRequest): void {
    if (request.state === 'waiting') this.deny(request, 'cancelled');
    else if (request.state === 'acquiring') request.defer({ isCancelled: true });
  }

  /** Fails a waiting request that is no longer allowed. */
  forbid(request: LeaseRequest, failure: Failure): void {
    if (request.state === 'waiting') this.#fail(request, failure);
    else if (request.state === 'acquiring') request.defer({ refusal: failure });
  }

  /** Cancels many requests, then pumps each affected resource once. */
  cancelAll(requests: readonly LeaseRequest[]): void {
    const resources = new Set<Resource>();
    for (const request of requests) {
      if (request.state === 'waiting') {
        for (const { resource } of request.places) resources.add(resource);
        this.#endDenied(request, 'cancelled');
      } else this.cancel(request);
    }
    for (const resource of resources) this.pump(resource);
  }

  /** Removes a request from its queues and denies it. `taken` is the resource that blocked it. */
  deny(request: LeaseRequest, reason: DeniedReason, taken?: Resource): void {
    this.#endDenied(request, reason, taken);
    this.pumpAll(request);
    request.owner.settle();
  }

  /**
   * Hands each resource of a lease to its next waiter, or releases it. Call this only when the holder has given the
   * lease up. A failure on one resource does not affect the others.
   */
  free(holder: LeaseRequest, done: (answer: ReleaseAnswer) => void): void {
    const keptMs = this.minimumHold.leftMs(holder);
    if (keptMs > 0) {
      this.#keepForMinimumHold(holder, keptMs, done);
      return;
    }
    const { ownerKey, places } = holder;
    // Choose all successors first, so that single-resource waiters do not overtake a multi-resource one.
    const successors = this.#successorsOf(holder);
    holder.transitionTo('releasing');
    this.#ctx.timers.cancel(holder.deadline);
    let left = places.length + (ownerKey === undefined ? 0 : 1);
    let combined: ReleaseAnswer = 'released';
    const oneDone = (answer: ReleaseAnswer): void => {
      left -= 1;
      if (combined !== 'unknown' && answer !== 'released') combined = answer;
      if (left > 0) return;
      done(combined);
      for (const { resource } of places) this.pump(resource);
    };
    let retires = holder.retiresKey ? holder.owner.id : undefined;
    if (ownerKey !== undefined) {
      const { token } = holder.heldLease();
      this.#ctx.store.release({ resource: ownerKey, hashes: holder.allHashes(), token, retires }, oneDone);
      retires = undefined;
    }
    let index = 0;
    for (const place of places) {
      this.#freeOne(holder, place, index === 0 ? retires : undefined, successors[index], oneDone);
      index += 1;
    }
  }

  /** Returns the next waiter for each resource of a lease. */
  #successorsOf(holder: LeaseRequest): readonly (LeaseRequest | undefined)[] {
    const isWanted = holder.state !== 'unadopted' && holder.places.some(({ resource }) => resource.waiters.size > 0);
    if (!isWanted) return NO_REQUESTS;
    const policy = this.#policies.of(holder);
    return holder.places.map(({ resource }) => {
      if (!policy.canChooseSuccessor(resource, holder)) return undefined;
      const next = this.#policies.nextWaiter(resource, undefined, holder);
      return next === undefined || this.#waiting.order.holdsBack(resource, next) ? undefined : next;
    });
  }

  /** Keeps a released lease's resources taken until its minimum hold ends. */
  #keepForMinimumHold(holder: LeaseRequest, forMs: number, done: (answer: ReleaseAnswer) => void): void {
    const { places } = holder;
    holder.transitionTo('releasing');
    this.#ctx.timers.cancel(holder.deadline);
    for (const { resource } of places) {
      resource.forgetUnadopted(holder);
      resource.beginCall(holder);
    }
    this.minimumHold.keep(holder, forMs, (answer) => {
      for (const { resource } of places) this.#vacate(holder, resource);
      done(answer);
      for (const { resource } of places) this.pump(resource);
    });
  }

  #freeOne(
    holder: LeaseRequest,
    place: Place,
    retires: SessionId | undefined,
    successor: LeaseRequest | undefined,
    done: (answer: ReleaseAnswer) => void,
  ): void {
    const { resource } = place;
    const mustYield =
      successor !== undefined && resource.bypass?.mustYield === true && !this.#waiting.order.isContended(resource.key);
    resource.forgetUnadopted(holder);
    resource.beginCall(holder);
    // A revoked lease may be stored under either of two hashes, and a hand-off names only one.
    const canPass = !mustYield && holder.revokedUntilMs === undefined;
    if (successor !== undefined && canPass && this.#canHandOff(holder, successor)) {
      const vacate = (): void => this.#vacate(holder, resource);
      if (this.#grantCalls.handOff(holder, place, retires, successor, vacate, done)) return;
    }
    const entries = place.releaseEntries(holder.allHashes(), holder.heldLease().token);
    this.#ctx.store.releaseAll(
      mustYield || retires
        ? entries.map((entry) => ({ ...entry, retires, ...(mustYield && { waits: true }) }))
        : entries,
      (answer) => {
        this.#vacate(holder, resource);
        if (mustYield) resource.bypass?.startYielding();
        done(answer);
      },
    );
  }

  #vacate(holder: LeaseRequest, resource: Resource): void {
    resource.endCall(holder);
    resource.removeHolder(holder);
    if (resource.callsInFlight > 0) resource.freedMeanwhile = true;
    this.#ctx.timers.cancel(resource.retry);
  }

  #canHandOff(holder: LeaseRequest, successor: LeaseRequest): boolean {
    // The hand-off would keep the nominees behind this successor as candidates for the last holder.
    if (!successor.owner.rules.writesAhead && successor.resource.nominated > 0) return false;
    return successor.ownerKey === undefined && this.#policies.of(successor).acceptsHandOffFrom(holder, successor);
  }

  #tryGrant(request: LeaseRequest): void {
    this.#policies.of(request).beforeGrantCall?.(request);
    this.#grantCalls.acquire(request);
  }

  /** Finishes a granted request and serves the waiters behind it. */
  #onGranted(request: LeaseRequest): void {
    this.#onDequeued(request);
    for (const { resource } of request.places) if (resource.waiters.size > 0) this.#waiting.delayPoll(resource);
    this.pumpAll(request);
  }

  #endDenied(request: LeaseRequest, reason: DeniedReason, taken?: Resource): void {
    const held = taken ?? request.places.find(({ resource }) => resource.holder !== undefined)?.resource;
    const holder = (held ?? request.resource).describeHolder(this.#ctx.nowMs());
    const suspectedDeadlock = reason === 'wait_expired' ? this.deadlocks.suspicions.explanationOf(request) : undefined;
    const storeProblem = reason === 'wait_expired' ? request.resource.storeProblem : undefined;
    const details = { reason, holder, position: request.sentPosition, ...(storeProblem && { storeProblem }) };
    request.owner.notify(request, { kind: 'denied', ...details, ...(suspectedDeadlock && { suspectedDeadlock }) });
    this.#waiting.leave(request);
    this.#onDequeued(request);
    this.#ctx.endRequest(request);
    this.#ctx.acquireAnswered(request, reason);
  }

  /** Answers a non-waiting request that cannot have the resource now. */
  #rejectTry(request: LeaseRequest, resource: Resource): void {
    const { storeProblem } = resource;
    if (storeProblem === undefined || this.#waiting.isHeldForNow(resource)) this.deny(request, 'held', resource);
    else this.#fail(request, storeUnavailable(storeProblem));
  }

  /**
   * Answers the non-waiting requests that were not served, unless a store call in flight may still free the resource.
   */
  #rejectTries(resource: Resource): void {
    if (resource.tries === 0) return;
    for (const request of this.#waiting.tries(resource)) {
      const isDecided = request.places.every((place) => place.resource.callsInFlight === 0);
      if (!isDecided || request.state !== 'waiting' || this.#waiting.order.isUndecided(request)) continue;
      this.#rejectTry(request, resource);
    }
  }

  /** Handles a busy resource: denies non-waiting requests and nominates the first waiters to the store. */
  #handleBusy(resource: Resource): void {
    if (resource.waiters.size === 0) return;
    const mayBeFreeSoon = resource.callsInFlight > 0 && !this.#waiting.isHeldForNow(resource);
    if (!mayBeFreeSoon) {
      for (const request of this.#waiting.tries(resource)) {
        if (request.state === 'waiting') this.#rejectTry(request, resource);
      }
    }
    this.#waiting.nominate(resource);
  }

  /** Handles a store failure: fails a non-waiting request, and retries a waiting one later. */
  #onStoreUnavailable(request: LeaseRequest, message: string): void {
    this.#ctx.recordStoreStatus(message);
    if (request.waitMs === 0 && !request.deferred.isCancelled) {
      this.#fail(request, storeUnavailable(message));
      return;
    }
    const untilMs = this.#ctx.nowMs() + STORE_RETRY_MS * (1 + this.#ctx.ports.random.unit());
    for (const { resource } of request.places) {
      resource.storeProblem = message;
      this.#ctx.timers.set(resource.retry, untilMs);
    }
    this.#keepWaiting(request, request.resource);
  }

  #onDequeued(request: LeaseRequest): void {
    this.#policies.of(request).onDequeued?.(request);
    if (request.isNested) this.deadlocks.untrack(request);
  }

  #fail(request: LeaseRequest, failure: Failure): void {
    this.#waiting.leave(request);
    this.#onDequeued(request);
    this.#ctx.endRequest(request);
    this.#ctx.acquireAnswered(request, 'failed');
    this.#ctx.telemetry.failed(failure.reason);
    request.owner.notify(request, { kind: 'failed', failure });
    this.pumpAll(request);
    request.owner.settle();
  }

  /** Returns a refused request to its queue, unless it does not wait or is the victim of a deadlock. */
  #waitOrDeny(request: LeaseRequest, resource: Resource): void {
    const deadlock = request.isNested ? this.deadlocks.deferredFailure(request) : undefined;
    const waits = request.waitMs > 0 || this.#waiting.order.triesAgain(request);
    if ((waits && deadlock === undefined) || request.deferred.isCancelled) {
      this.#keepWaiting(request, resource);
      return;
    }
    request.transitionTo('waiting');
    if (deadlock === undefined) this.deny(request, 'held', resource);
    else this.#fail(request, deadlock);
    this.#dropIfNobodyWaits(resource);
  }

  /** Gives a refused request another grant call, even if its wait has expired meanwhile. */
  #retryNow(request: LeaseRequest): void {
    this.#waiting.requeue(request);
    if (request.deferred.isCancelled) this.deny(request, 'cancelled');
    else this.pumpAll(request);
    const isOver = request.waitMs > 0 && this.#ctx.nowMs() >= request.waitUntilMs;
    if (isOver) this.expireWait(request);
  }

  /** Fails a request whose store call has ended. */
  #abandon(request: LeaseRequest, failure: Failure): void {
    this.#waiting.requeue(request);
    if (request.deferred.isCancelled) this.deny(request, 'cancelled');
    else this.#fail(request, failure);
  }

  /** Requeues a refused request and sends its queue position. */
  #keepWaiting(request: LeaseRequest, refused: Resource): void {
    this.#requeue(request);
    // The delay gives another server time to report the holder.
    if (refused.storedHolder === undefined) this.#waiting.schedulePositionUpdates(refused, request.arrivedAtMs);
    else this.#waiting.sendPositions(refused);
    for (const { resource } of request.places) this.#dropIfNobodyWaits(resource);
  }

  /** Pumps a resource by key, because it may have been dropped or recreated. */
  #pumpKey(key: ResourceKey): void {
    const resource = this.#ctx.resources.get(key);
    if (resource !== undefined) this.pump(resource);
  }

  #dropIfNobodyWaits(resource: Resource): void {
    if (resource.waiters.size > 0) return;
    this.#ctx.timers.cancel(resource.retry);
    this.#ctx.dropIfUnused(resource);
  }

  /** Handles a grant that arrived with too little validity. A non-waiting request fails instead of retrying forever. */
  #onLateGrant(request: LeaseRequest): void {
    if (request.waitMs === 0 && !request.deferred.isCancelled) {
      this.#fail(
        request,
        storeUnavailable('the grant arrived with too little validity left; retry, or use a longer TTL'),
      );
    } else this.#requeue(request);
  }

  /** Requeues a request after a store call without a grant, unless it was cancelled or its wait has expired. */
  #requeue(request: LeaseRequest): void {
    this.#waiting.requeue(request);
    if (request.deferred.isCancelled) this.deny(request, 'cancelled');
    else if (request.deferred.refusal !== undefined) this.#fail(request, request.deferred.refusal);
    else if (request.waitMs > 0 && this.#ctx.nowMs() >= request.waitUntilMs) this.deny(request, 'wait_expired');
    else this.pumpAll(request);
  }
}
