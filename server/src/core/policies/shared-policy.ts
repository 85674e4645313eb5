import type { CoreContext } from '../core-context.js';
import type { LeaseRequest, Resource } from '../model/lease-request.js';
import type { WaitQueues } from '../queues/wait-queues.js';
import type { ExclusivePolicy } from './exclusive-policy.js';
import type { LockPolicy, Refusal, SchedulerActions } from './lock-policy.js';

/**
 * Tells the scheduler when to ask the store for a shared (read) lock: when no local writer holds the resource or has a
 * store call in flight (`isNonExclusive`), and neither a pause nor another server's reservation keeps the request back.
 * A reader does not overtake an earlier writer, but that rule is not here: `LockPolicies` serves the
 * queue in order, and `waiting.order` holds readers back behind the writers at other servers.
 */
export class SharedPolicy implements LockPolicy {
  constructor(
    private readonly ctx: CoreContext,
    private readonly waiting: WaitQueues,
    private readonly exclusive: Pick<ExclusivePolicy, 'onRefused' | 'isTaken'>,
    private readonly scheduler: SchedulerActions,
  ) {}

  isAvailable(resource: Resource, request: LeaseRequest): boolean {
    if (this.waiting.availability.isPausedOrReserved(resource, request)) return false;
    return this.waiting.availability.hasNoHolderOrCall(resource) || resource.isNonExclusive;
  }

  isTaken(resource: Resource, request: LeaseRequest): boolean {
    if (!resource.isNonExclusive) return this.exclusive.isTaken(resource);
    // Readers with a store call in flight do not block this request.
    return this.waiting.hasRival(resource, ({ state }) => state === 'waiting') || !this.isAvailable(resource, request);
  }

  /** Other readers may still hold the resource. */
  canChooseSuccessor(): boolean {
    return false;
  }

  acceptsHandOffFrom(): boolean {
    return false;
  }

  onRefused(request: LeaseRequest, refusal: Refusal): void {
    this.exclusive.onRefused(request, refusal);
  }

  onDequeued(request: LeaseRequest): void {
    this.waiting.order.forget(request);
  }

  /** Lets a reader pass the writers at other servers. Deadlock detection calls this if one of them waits for it. */
  exempt(reader: LeaseRequest): void {
    if (this.waiting.order.exempt(reader)) this.ctx.marks.addAll(reader);
  }

  /** Serves exempt readers out of order, past the readers that are held back. */
  serveExemptReaders(resource: Resource): void {
    for (const reader of this.waiting.order.exemptReaders(resource)) {
      const isFree = reader.places.every((place) => this.isAvailable(place.resource, reader));
      if (isFree && this.waiting.isListening(reader)) this.scheduler.tryGrant(reader);
    }
  }
}
