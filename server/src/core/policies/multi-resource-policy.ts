import type { CoreContext } from '../core-context.js';
import type { LeaseRequest, Resource } from '../model/lease-request.js';
import type { WaitQueues } from '../queues/wait-queues.js';
import type { LockPolicy, Refusal, SchedulerActions } from './lock-policy.js';
import { Reservations } from './reservations.js';

/**
 * Multi-resource locks: all resources are acquired at once, and none is held while the request waits. Each resource
 * follows the exclusive or the shared policy. Later waiters may overtake a request that is blocked on another resource.
 * So that it cannot starve, `Reservations` then keeps its free resources idle for part of the time.
 */
export class MultiResourcePolicy implements LockPolicy {
  readonly #reservations: Reservations;
  readonly #sharesStore: boolean;

  constructor(
    private readonly ctx: CoreContext,
    private readonly waiting: WaitQueues,
    private readonly perResource: (request: LeaseRequest) => LockPolicy,
    private readonly scheduler: SchedulerActions,
  ) {
    this.#sharesStore = ctx.ports.store.capabilities.severalServers;
    this.#reservations = new Reservations(ctx, waiting, this);
  }

  isAvailable(resource: Resource, request: LeaseRequest): boolean {
    // `holdsBack`: an older waiter at another server goes first.
    return this.perResource(request).isAvailable(resource, request) && !this.waiting.order.holdsBack(resource, request);
  }

  isTaken(resource: Resource, request: LeaseRequest): boolean {
    return this.perResource(request).isTaken(resource, request);
  }

  canChooseSuccessor(resource: Resource, holder: LeaseRequest): boolean {
    return this.perResource(holder).canChooseSuccessor(resource, holder);
  }

  /** A hand-off covers only one resource. */
  acceptsHandOffFrom(): boolean {
    return false;
  }

  onRefused(request: LeaseRequest, refusal: Refusal): void {
    // On a shared store, a refusal may mean that a request at another server has overtaken this one.
    if (this.#sharesStore) this.#reservations.onRefused(request, refusal.resource);
    this.perResource(request).onRefused(request, refusal);
  }

  onDequeued(request: LeaseRequest): void {
    this.#reservations.end(request);
    this.perResource(request).onDequeued?.(request);
  }

  /** Returns the next waiter of a lock, whose queue may mix single-resource and multi-resource requests. */
  nextWaiter(resource: Resource, except?: ReadonlySet<LeaseRequest>, leaving?: LeaseRequest): LeaseRequest | undefined {
    if (resource.multiResourceWaiters === 0) return this.waiting.firstEligible(resource);
    return this.#reservations.nextFor(resource, except, leaving);
  }

  /**
   * Asks the store for the request if all its resources are available and it is next in all their queues. A waiter that
   * is next instead is served first, recursively. Returns whether any request, this or another, was sent to the store.
   *
   * @param served the resource whose queue is being served, which must be served again when a rival's resources change
   * @param before the requests that are giving way to this one; it does not give way to them, which ends the recursion
   */
  serve(served: Resource, request: LeaseRequest, before: readonly LeaseRequest[] = []): boolean {
    let hasServed = false;
    // Each pass serves one rival: a waiter that is ahead of the request at one of its resources.
    while (request.isMultiResource) {
      if (!request.places.every(({ resource }) => this.isAvailable(resource, request))) return hasServed;
      const first = request.places.map(({ resource }) => this.nextWaiter(resource));
      const rival = first.find((next) => next !== request);
      // One of the resources has no waiter that may be served now.
      if (rival === undefined && first.includes(undefined)) return hasServed;
      if (rival === undefined || before.includes(rival)) break;
      this.ctx.marks.addWith(served, rival);
      if (!this.serve(served, rival, [...before, request])) return hasServed;
      hasServed = true;
    }
    this.scheduler.tryGrant(request);
    return true;
  }
}
