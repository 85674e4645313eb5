import type { CoreContext } from '../core-context.js';
import { invariant } from '../invariant.js';
import type { LeaseRequest, Resource } from '../model/lease-request.js';
import { RESOURCE_RESERVED } from '../peers/topics.js';
import type { WaitQueues } from '../queues/wait-queues.js';
import { Deadline } from '../structures/timer-queue.js';
import { ANNOUNCE_EVERY_MS } from '../time/timing.js';
import type { LockPolicy } from './lock-policy.js';

const NO_REQUESTS: ReadonlySet<LeaseRequest> = new Set();

/** How long a multi-resource request may be overtaken before its resources are first reserved. */
export const FIRST_PHASE_MS = 250;
/** The longest time for which a free resource stays reserved without a break. */
export const MAX_PHASE_MS = 30_000;

interface Reservation {
  readonly sinceMs: number;
  readonly phaseTimer: Deadline<LeaseRequest>;
  /** Changes only when `phaseTimer` fires, so that the resources are marked at every change. */
  isReserved: boolean;
}

/** Returns whether resources are reserved `elapsedMs` after a request was first overtaken, and when that changes. */
export function phaseAt(elapsedMs: number): { readonly isReserved: boolean; readonly leftMs: number } {
  let lengthMs = FIRST_PHASE_MS;
  let offsetMs = Math.max(0, elapsedMs);
  while (offsetMs >= 2 * lengthMs) {
    offsetMs -= 2 * lengthMs;
    lengthMs = Math.min(2 * lengthMs, MAX_PHASE_MS);
  }
  const isReserved = offsetMs >= lengthMs;
  // At least 1 ms: a timer for a floating-point remainder might never advance the clock.
  return { isReserved, leftMs: Math.max(1, (isReserved ? 2 : 1) * lengthMs - offsetMs) };
}

/**
 * Prevents starvation of multi-resource requests, which hold nothing while they wait, by reserving their resources. A
 * reservation locks nothing in the store. It takes effect in `nextFor`, which chooses no later waiter for a reserved
 * resource, so the resource stays idle until the request's other resources are free too. `ReservationAnnouncer`
 * broadcasts the reservation to the other servers, which then hold back their younger waiters as well.
 *
 * Once a request has been overtaken by a later one, it alternates between an open phase, in which others may pass it,
 * and an equally long reserved phase. Each round is twice as long as the last. A free resource is therefore idle at
 * most half of the time, and the request is served at the latest when a reserved phase outlasts the other holders.
 *
 * A resource follows the phases of only the first such request in its queue. Overlapping reservations would leave it
 * idle almost always.
 */
export class Reservations {
  readonly #reservations = new Map<LeaseRequest, Reservation>();
  /** Broadcasts a reservation only while the request's client can receive a grant (`isListening`). */
  readonly #announcer: ReservationAnnouncer;

  constructor(
    private readonly ctx: CoreContext,
    private readonly waiting: WaitQueues,
    private readonly policy: Pick<LockPolicy, 'isAvailable'>,
  ) {
    this.#announcer = new ReservationAnnouncer(
      ctx,
      (request, resource) => this.#isReserving(request) && this.#reserverBefore(request, resource) === undefined,
      (request) => waiting.isListening(request),
    );
  }

  /**
   * Returns the waiter to serve once the resource is free, or `undefined` if none may have it now. Not a pure query:
   * choosing a waiter overtakes the first one that was passed over, which starts that request's phases.
   *
   * A waiter that is blocked on another of its resources is always passed over. In its reserved phase, it also blocks
   * the waiters behind it, except those whose clients hold other leases (`under`): it may be waiting for one of those.
   *
   * @param except waiters that the caller has just failed to serve, which count as blocked
   * @param leaving a holder that is about to release all its resources, which count as free
   */
  nextFor(
    resource: Resource,
    except: ReadonlySet<LeaseRequest> = NO_REQUESTS,
    leaving?: LeaseRequest,
  ): LeaseRequest | undefined {
    // `first` is the first waiter that is passed over, and `reserver` the first such waiter with a reservation.
    let first: LeaseRequest | undefined;
    let reserver: LeaseRequest | undefined;
    let isReserved = false;
    const next = this.waiting.firstEligible(resource, (request) => {
      if (isReserved && request.under.length === 0) return false;
      if (!except.has(request) && this.#areOthersAvailable(request, resource, leaving)) return true;
      first ??= request;
      if (reserver === undefined && this.#reservations.has(request)) {
        reserver = request;
        isReserved = this.#isReserving(request);
      }
      return false;
    });
    if (next !== undefined && first !== undefined) this.#onOvertaken(first);
    return next;
  }

  /**
   * Handles a refusal by the store. The request was overtaken at another server if the holder's grant came after its
   * arrival. If the store does not report the holder's age, that is assumed after `FIRST_PHASE_MS`.
   */
  onRefused(request: LeaseRequest, { storedHolder }: Resource): void {
    const waitedMs = this.ctx.nowMs() - request.arrivedAtMs;
    if ((storedHolder?.holder.heldMs ?? FIRST_PHASE_MS) < waitedMs) this.#onOvertaken(request);
  }

  /** Removes the reservation of a request that has stopped waiting. */
  end(request: LeaseRequest): void {
    const reservation = this.#reservations.get(request);
    if (reservation === undefined) return;
    this.ctx.timers.cancel(reservation.phaseTimer);
    this.#reservations.delete(request);
    for (const { resource } of request.places) this.#announcer.refresh(resource);
  }

  /** Whether the request's other resources are available and not reserved for an earlier request. */
  #areOthersAvailable(request: LeaseRequest, besides: Resource, leaving: LeaseRequest | undefined): boolean {
    const { places, under } = request;
    for (const { resource } of places) {
      const isFree = resource === besides || (leaving !== undefined && resource.holder === leaving);
      if (!isFree && !this.policy.isAvailable(resource, request)) return false;
    }
    if (under.length > 0) return true;
    return places.every(({ resource }) => {
      const reserver = resource === besides ? undefined : this.#reserverBefore(request, resource);
      return reserver === undefined || !this.#isReserving(reserver);
    });
  }

  /**
   * Returns the first waiter with a reservation, if it is ahead of this multi-resource request. Only multi-resource
   * requests have reservations, so the queue needs no search unless it has a second one.
   */
  #reserverBefore(request: LeaseRequest, resource: Resource): LeaseRequest | undefined {
    if (resource.multiResourceWaiters < 2) return undefined;
    const first = resource.waiters.find((place) => place.request === request || this.#reservations.has(place.request));
    return first?.request === request ? undefined : first?.request;
  }

  /** Starts the phases when a request is overtaken for the first time. */
  #onOvertaken(request: LeaseRequest): void {
    if (this.#reservations.has(request)) return;
    const phaseTimer = new Deadline<LeaseRequest>(request, () => this.#startNextPhase(request));
    const sinceMs = this.ctx.nowMs();
    this.#reservations.set(request, { sinceMs, phaseTimer, isReserved: false });
    this.ctx.timers.set(phaseTimer, sinceMs + phaseAt(0).leftMs);
    // Its resources now follow its phases, which ends any reservation of a later request. Marking them makes the
    // scheduler serve their queues again, through `nextFor`, at the end of the event-loop turn.
    this.ctx.marks.addAll(request);
  }

  /** Whether the request's free resources are reserved now. */
  #isReserving(request: LeaseRequest): boolean {
    return this.#reservations.get(request)?.isReserved === true;
  }

  /**
   * Tells the other servers and the scheduler that the phase has changed. `begin` starts a repeated broadcast that the
   * resource is reserved. `refresh` withdraws the broadcast unless a request still reserves the resource.
   */
  #startNextPhase(request: LeaseRequest): void {
    const reservation = this.#reservations.get(request);
    invariant(reservation !== undefined, 'L4', 'the timer of a reservation outlived it');
    const nowMs = this.ctx.nowMs();
    const { isReserved, leftMs } = phaseAt(nowMs - reservation.sinceMs);
    reservation.isReserved = isReserved;
    this.ctx.timers.set(reservation.phaseTimer, nowMs + leftMs);
    for (const { resource } of request.places) {
      if (this.#isReserving(request)) this.#announcer.begin(resource);
      else this.#announcer.refresh(resource);
    }
    this.ctx.marks.addAll(request);
  }
}

/**
 * Tells other servers which resources are reserved here, and how long the reserving request has waited. A request for
 * several resources reserves them once it has been overtaken, so that later requests leave them free and it cannot
 * starve. Announcements expire, so they are repeated.
 */
class ReservationAnnouncer {
  /** The resources that this server announces, each with its repeat timer. */
  readonly #announced = new Map<Resource, Deadline<Resource>>();

  constructor(
    private readonly ctx: CoreContext,
    private readonly reserves: (request: LeaseRequest, resource: Resource) => boolean,
    private readonly isListening: (request: LeaseRequest) => boolean,
  ) {}

  /** Starts announcing the resource's reservation, for as long as there is one. */
  begin(resource: Resource): void {
    if (!this.ctx.peers.isShared || this.#announced.has(resource)) return;
    this.#announced.set(resource, new Deadline<Resource>(resource, (announced) => this.refresh(announced)));
    this.refresh(resource);
  }

  /** Repeats or ends the announcement for a resource, if there is one. */
  refresh(resource: Resource): void {
    const timer = this.#announced.size === 0 ? undefined : this.#announced.get(resource);
    if (timer === undefined) return;
    const { key } = resource;
    const request = resource.waiters.find((place) => this.reserves(place.request, resource))?.request;
    if (request === undefined) {
      this.ctx.timers.cancel(timer);
      this.#announced.delete(resource);
      // `waits: false` withdraws the reservation.
      this.ctx.peers.send(RESOURCE_RESERVED, { key, waits: false, waitedMs: 0 });
      return;
    }
    // A waiter whose client is disconnected is skipped here, so it must not block other servers.
    if (this.isListening(request)) {
      const arrival = request.queuedSinceMs;
      const waitedMs = Math.floor(this.ctx.nowMs() - arrival);
      this.ctx.peers.send(RESOURCE_RESERVED, { key, waits: true, waitedMs, arrival });
    }
    this.ctx.timers.set(timer, this.ctx.nowMs() + ANNOUNCE_EVERY_MS);
  }
}
