import type { CoreContext } from '../core-context.js';
import { invariant } from '../invariant.js';
import type { LeaseRequest, Place, Resource } from '../model/lease-request.js';
import { EXCLUSIVE } from '../model/lock-kind.js';
import { FIRST_POLL_MS } from '../time/timing.js';
import { goesBefore } from './seniority.js';
import { ServiceOrder } from './service-order.js';

/**
 * How many waiters are nominated: enough for their commit to finish before their turn. More would be wasteful, because
 * every commit writes all nominations of its resource.
 */
const NOMINATE_UP_TO = 16;
/** Nominations are made when fewer than this are left, so that one commit carries several. */
const NOMINATE_BELOW = 8;
/** Position changes are collected for this long before they are sent. */
const POSITION_UPDATE_DELAY_MS = 100;

const MATCH_ALL = (): boolean => true;

/** Updates the counters that spare a resource from scanning its queue. */
function countWaiter({ request: { isMultiResource, use, waitMs }, resource }: Place, change: 1 | -1): void {
  if (isMultiResource) resource.multiResourceWaiters += change;
  if (use === EXCLUSIVE) resource.exclusiveWaiters += change;
  if (use.kind === 'permit') resource.permits.countWaiter(use.of, use.weight, change);
  if (waitMs === 0) resource.tries += change;
}

function isBehindYounger({ inQueue: { before }, request }: Place): boolean {
  return before !== undefined && goesBefore(request.queuedSinceMs, before.owner.request.queuedSinceMs, 'exact');
}

/** Whether hand-offs from and to the request may be written to disk in advance: only for a session's exclusive lock. */
function mayWriteAhead({ owner, use }: LeaseRequest): boolean {
  return owner.rules.writesAhead && use === EXCLUSIVE;
}

/**
 * Maintains each resource's wait queue at this server: who is next, whether the resource is available, and the
 * positions that clients are told. Also nominates the first waiters: names them to the store, so that the embedded
 * store can write their hand-offs to disk in advance. Grants nothing. A "try" is a request that does not wait.
 */
export class WaitQueues {
  /** The order between this server's waiters and those of others. */
  readonly order: ServiceOrder;

  constructor(private readonly ctx: CoreContext) {
    this.order = new ServiceOrder(ctx, (resource) => {
      if (resource.waiters.size > 0) this.schedulePositionUpdates(resource);
      ctx.marks.add(resource);
    });
  }

  /** Puts a request into the queue of each of its resources, behind those that have waited longer. */
  enter(request: LeaseRequest): void {
    const { places } = request;
    request.owner.quota.waiters += 1;
    this.ctx.resources.counts.waiters += places.length;
    for (const place of places) {
      invariant(place.inQueue.list === undefined, 'S5', 'a request entered a queue twice');
      place.resource.waiters.append(place.inQueue);
      countWaiter(place, 1);
    }
    // The request may have waited already: at another server, in an earlier call or in the backlog.
    const { arrivedAtMs, queuedSinceMs } = request;
    if (queuedSinceMs < arrivedAtMs && places.some(isBehindYounger)) this.backdate(request, queuedSinceMs);
  }

  /** Moves a waiter ahead of those that began to wait after `sinceMs`. */
  backdate(request: LeaseRequest, sinceMs: number): void {
    request.queuedSinceMs = sinceMs;
    for (const { inQueue, resource } of request.places) {
      resource.lastInFlight = undefined;
      resource.waiters.moveBefore(inQueue, (other) => goesBefore(sinceMs, other.request.queuedSinceMs, 'exact'));
      this.schedulePositionUpdates(resource);
    }
  }

  /**
   * Adjusts the resource's back-off for an arriving request. A unary (sessionless) lock may have been released at any
   * server, so a request that does not wait must ask the store instead of being denied for an earlier refusal.
   */
  prepareFor({ waitMs }: LeaseRequest, resource: Resource): void {
    if (!this.ctx.peers.isShared || resource.storeProblem !== undefined) return;
    if (waitMs > 0) {
      if (resource.waiters.size === 0) this.delayPoll(resource);
    } else if (resource.mode !== 'yielding' && !this.hasRival(resource)) {
      this.ctx.changeMode(resource, 'reset');
      resource.slots?.forgetTaken();
    }
  }

  /** Delays asking the store while a unary lock granted here holds the resource. Its release will be announced. */
  delayPoll(resource: Resource): void {
    const { holder } = resource;
    // The event `refused` starts a back-off.
    if (!holder?.isUnaryOnSharedStore || holder.state !== 'held' || holder.use !== EXCLUSIVE) return;
    this.ctx.changeMode(resource, 'refused', this.ctx.nowMs() + FIRST_POLL_MS);
  }

  /** Whether a waiter that satisfies the condition keeps a non-waiting request from the resource. */
  hasRival(resource: Resource, matches: (request: LeaseRequest) => boolean = MATCH_ALL): boolean {
    const nowMs = this.ctx.nowMs();
    // A unary waiter without an open call does not count: it may have been granted and released at other servers.
    const isRival = ({ request }: Place): boolean =>
      (!request.owner.rules.isUnary || request.owner.presence(nowMs) !== 'absent') && matches(request);
    return resource.waiters.find(isRival) !== undefined;
  }

  /** Takes a request out of its queues. */
  leave(request: LeaseRequest): void {
    const [first] = request.places;
    if (first?.inQueue.list !== undefined) request.owner.quota.waiters -= 1;
    for (const place of request.places) {
      const { resource } = place;
      if (place.inQueue.list === undefined) continue;
      // Searches of the queue start behind `lastInFlight`, so that link must stay in the queue.
      if (resource.lastInFlight === place.inQueue) resource.lastInFlight = place.inQueue.before;
      resource.waiters.remove(place.inQueue);
      this.ctx.resources.counts.waiters -= 1;
      countWaiter(place, -1);
      this.#endNomination(place);
      if (resource.waiters.size > 0) this.schedulePositionUpdates(resource);
    }
  }

  /** Makes a request wait again, in its old position, after a store call that granted nothing. */
  requeue(request: LeaseRequest): void {
    request.transitionTo('waiting');
    request.leaveSlots();
    request.clearDeferred('isOutdated');
    for (const { resource } of request.places) resource.lastInFlight = undefined;
  }

  /** Restarts a request's wait, also if it was non-waiting before. */
  restartWait(request: LeaseRequest, waitMs: number): void {
    if (request.waitMs === 0 && waitMs > 0) {
      for (const { inQueue, resource } of request.places) if (inQueue.list !== undefined) resource.tries -= 1;
    }
    request.waitMs = waitMs;
    request.waitUntilMs = this.ctx.nowMs() + waitMs;
  }

  /** Whether the resource has a local holder that cannot have moved to another server. */
  isHeld(resource: Resource): boolean {
    return resource.hasHolder(this.isStillLocal);
  }

  /** Whether no local request can get the resource until something changes. */
  isHeldForNow(resource: Resource): boolean {
    // This server is leaving the resource to other servers, or the store is confirming a resumed lease on it.
    if (resource.mode === 'yielding' || resource.adopter !== undefined) return true;
    return this.isHeld(resource) && resource.holder?.state !== 'releasing';
  }

  /** Whether a pause or a reservation at another server keeps the request from trying a lock now. */
  isHeldBack(resource: Resource, request: LeaseRequest): boolean {
    return resource.isPaused || this.order.isReserved(resource.key, request);
  }

  /** Whether the resource has neither a local holder nor a store call in flight. */
  isVacant(resource: Resource): boolean {
    return resource.callsInFlight === 0 && !this.isHeld(resource);
  }

  /** A cheap test for whether any waiter could be served. */
  mayBeIdle(resource: Resource): boolean {
    return (resource.waiters.size > 0 && resource.isNonExclusive) || this.isVacant(resource);
  }

  /**
   * Returns the first matching waiter whose client can receive a grant, and that no reservation at another server holds
   * back. The queue is served again when a skipped client returns. A unary caller between two calls (`expected`) keeps
   * its turn: if it is first, the result is `undefined`, and nobody is served.
   */
  firstEligible(resource: Resource, matches: (request: LeaseRequest) => boolean = MATCH_ALL): LeaseRequest | undefined {
    if (resource.waiters.size === 0) return undefined;
    const nowMs = this.ctx.nowMs();
    const first = resource.findWaiting((request) => {
      const listening = this.isListening(request, nowMs);
      // The waiters behind a client may pass it when it falls silent, and must let it go first when it is back.
      if (!listening) request.owner.skippedAt.add(resource);
      else if (resource.waiters.size > 1 && request.owner.silentAtMs > nowMs)
        this.ctx.marks.addAt(resource, request.owner.silentAtMs);
      const isPresent = listening || request.owner.presence(nowMs) === 'expected';
      return isPresent && !this.order.isReserved(resource.key, request) && matches(request);
    });
    return first !== undefined && this.isListening(first, nowMs) ? first : undefined;
  }

  /** Whether the request's client can receive a grant. */
  isListening({ owner, waitMs }: LeaseRequest, nowMs: number = this.ctx.nowMs()): boolean {
    const presence = owner.presence(nowMs);
    // A non-waiting request has no deadline that would answer it, so it counts even if its client is silent.
    return presence === 'listening' || (presence === 'silent' && waitMs === 0);
  }

  /** Returns a waiter's position among the waiters of all servers, in the longest of its queues. */
  positionOf(request: LeaseRequest): number {
    const positions = request.places.map(({ inQueue, resource }) => {
      let position = 1 + this.order.countAhead(resource, request);
      for (let link = inQueue.before; link !== undefined; link = link.before) position += 1;
      return position;
    });
    return Math.max(...positions);
  }

  /** Lists the non-waiting requests whose clients can receive an answer. */
  tries(resource: Resource): readonly LeaseRequest[] {
    const tries: LeaseRequest[] = [];
    let left = resource.tries;
    if (left === 0) return tries;
    const nowMs = this.ctx.nowMs();
    resource.findWaiting((request) => {
      if (request.waitMs > 0) return false;
      if (this.isListening(request, nowMs)) tries.push(request);
      left -= 1;
      return left === 0;
    });
    return tries;
  }

  /** Schedules position updates. The delay saves the message for waiters that are served quickly. */
  schedulePositionUpdates(resource: Resource, sinceMs: number = this.ctx.nowMs()): void {
    if (resource.positionTimer.isPending) return;
    this.ctx.timers.set(resource.positionTimer, sinceMs + POSITION_UPDATE_DELAY_MS);
  }

  /** Sends their position to the waiters that have moved far enough. */
  sendPositions(resource: Resource): void {
    let local = 0;
    for (const place of resource.waiters.owners()) {
      const { request } = place;
      local += 1;
      const position = local + this.order.countAhead(resource, request);
      place.position = position;
      const overall = request.isMultiResource ? Math.max(...request.places.map((each) => each.position)) : position;
      const sent = request.sentPosition;
      // Send the first position, every change among the first eight, and otherwise only an advance by an eighth.
      const moved = overall !== sent && (sent === 0 || overall <= 8 || overall <= (sent * 7) / 8);
      if (moved && request.waitMs > 0) this.#sendPosition(place, overall);
    }
  }

  /** Nominates the first waiters to the store while the resource is busy. */
  nominate(resource: Resource): void {
    if (resource.waiters.size === resource.multiResourceWaiters || resource.nominated > NOMINATE_BELOW) return;
    // Nominations follow the store's holder, which may be the request of a call in flight. That holder must not be a
    // unary lock: after a crash, its caller has no token to tell its lease from those of the nominees.
    const { adopter, callsInFlight, holder, waiters } = resource;
    const acquirer = callsInFlight > 0 ? waiters.find(({ request }) => request.state === 'acquiring') : undefined;
    if ([holder, adopter, acquirer?.request].some((each) => each !== undefined && !mayWriteAhead(each))) return;
    for (const place of resource.waiters.owners()) {
      const { request } = place;
      if (!mayWriteAhead(request)) return;
      // Only single-resource requests receive hand-offs.
      if (!place.nominated && request.state === 'waiting' && !request.isMultiResource) {
        place.nominated = true;
        resource.nominated += 1;
        this.ctx.store.nominate({ resource: resource.key, to: request.grantee() });
      }
      if (resource.nominated >= NOMINATE_UP_TO) return;
    }
  }

  /** Withdraws a resource's nominations. The store would carry them over from an expired holder to the next one. */
  withdrawNominations(resource: Resource): void {
    if (resource.nominated > 0) for (const place of resource.waiters.owners()) this.#endNomination(place);
  }

  #endNomination(place: Place): void {
    if (!place.nominated) return;
    const { request, resource } = place;
    place.nominated = false;
    resource.nominated -= 1;
    // A request that leaves during its store call was granted, so there is nothing to withdraw.
    if (request.state === 'waiting') this.ctx.store.withdraw({ resource: resource.key, to: request.grantee() });
  }

  #sendPosition({ request, resource }: Place, position: number): void {
    request.sentPosition = position;
    const holder = resource.describeHolder(this.ctx.nowMs());
    request.owner.notify(request, { kind: 'queued', position, holder });
  }

  /** Whether this server's record of a holder can be trusted without asking the store. */
  readonly isStillLocal = (user: LeaseRequest): boolean => !this.#mayHaveMoved(user);

  /** A client without a stream here may have extended or released its lease at another server. Only the store knows. */
  #mayHaveMoved({ owner, state }: LeaseRequest): boolean {
    if (!this.ctx.ports.store.capabilities.severalServers) return false;
    return state === 'lapsed' || (state === 'held' && owner.recipient === undefined);
  }
}
