import type { CoreContext } from '../core-context.js';
import type { LeaseRequest, Place, Resource } from '../model/lease-request.js';
import type { ServiceOrder } from './service-order.js';

/** Position changes are collected for this long before they are sent. */
const POSITION_UPDATE_DELAY_MS = 100;

/** Tells waiters their positions among the waiters of all servers. */
export class QueuePositions {
  constructor(
    private readonly ctx: CoreContext,
    private readonly order: ServiceOrder,
  ) {}

  /** Returns a waiter's position among the waiters of all servers, in the longest of its queues. */
  of(request: LeaseRequest): number {
    const positions = request.places.map(({ inQueue, resource }) => {
      let position = 1 + this.order.countAhead(resource, request);
      for (let link = inQueue.before; link !== undefined; link = link.before) position += 1;
      return position;
    });
    return Math.max(...positions);
  }

  /** Schedules position updates. The delay saves the message for waiters that are served quickly. */
  scheduleUpdates(resource: Resource, sinceMs: number = this.ctx.nowMs()): void {
    if (resource.positionTimer.isPending) return;
    this.ctx.timers.set(resource.positionTimer, sinceMs + POSITION_UPDATE_DELAY_MS);
  }

  /** Sends their position to the waiters that have moved far enough. */
  send(resource: Resource): void {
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

  #sendPosition({ request, resource }: Place, position: number): void {
    request.sentPosition = position;
    const holder = resource.describeHolder(this.ctx.nowMs());
    request.owner.notify(request, { kind: 'queued', position, holder });
  }
}
