import type { CoreContext } from '../core-context.js';
import type { LeaseRequest, Resource } from '../model/lease-request.js';
import type { ServiceOrder } from './service-order.js';

/** Tells from this server's own state, without asking the store, whether a resource can be granted. */
export class Availability {
  constructor(
    private readonly ctx: CoreContext,
    private readonly order: ServiceOrder,
  ) {}

  /** Whether the resource has a local holder that cannot have moved to another server. */
  #hasLocalHolder(resource: Resource): boolean {
    return resource.hasHolder(this.isStillLocal);
  }

  /** Whether no local request can get the resource until something changes. */
  isTaken(resource: Resource): boolean {
    // This server is leaving the resource to other servers, or the store is confirming a resumed lease on it.
    if (resource.mode === 'yielding' || resource.adopter !== undefined) return true;
    return this.#hasLocalHolder(resource) && resource.holder?.state !== 'releasing';
  }

  /** Whether a pause or a reservation at another server keeps the request from trying a lock now. */
  isPausedOrReserved(resource: Resource, request: LeaseRequest): boolean {
    return resource.isPaused || this.order.isReserved(resource.key, request);
  }

  /** Whether the resource has neither a local holder nor a store call in flight. */
  hasNoHolderOrCall(resource: Resource): boolean {
    return resource.callsInFlight === 0 && !this.#hasLocalHolder(resource);
  }

  /** A cheap test for whether any waiter could be served. */
  mayServeWaiter(resource: Resource): boolean {
    return (resource.waiters.size > 0 && resource.isNonExclusive) || this.hasNoHolderOrCall(resource);
  }

  /** Whether this server's record of a holder can be trusted without asking the store. */
  readonly isStillLocal = (user: LeaseRequest): boolean => !this.#mayHaveMoved(user);

  /** A client without a stream here may have extended or released its lease at another server. Only the store knows. */
  #mayHaveMoved({ owner, state }: LeaseRequest): boolean {
    if (!this.ctx.ports.store.capabilities.severalServers) return false;
    return state === 'lapsed' || (state === 'held' && owner.recipient === undefined);
  }
}
