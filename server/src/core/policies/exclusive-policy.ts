import type { CoreContext } from '../core-context.js';
import type { LeaseRequest, Resource } from '../model/lease-request.js';
import { EXCLUSIVE } from '../model/lock-kind.js';
import type { WaitQueues } from '../queues/wait-queues.js';
import { backOffMs } from '../time/backoff.js';
import type { LockPolicy, Refusal, SchedulerActions } from './lock-policy.js';

/**
 * Tells the scheduler when to ask the store for an exclusive (write) lock: when the resource has no local holder and no
 * store call in flight, and neither a pause nor another server's reservation keeps the request back.
 * A refusal by the store starts such a pause. A released lock can pass directly to the next waiter.
 */
export class ExclusivePolicy implements LockPolicy {
  readonly #sharesStore: boolean;

  constructor(
    private readonly ctx: CoreContext,
    private readonly waiting: WaitQueues,
    private readonly scheduler: SchedulerActions,
  ) {
    this.#sharesStore = ctx.ports.store.capabilities.severalServers;
  }

  isAvailable(resource: Resource, request: LeaseRequest): boolean {
    return (
      !this.waiting.availability.isPausedOrReserved(resource, request) &&
      this.waiting.availability.hasNoHolderOrCall(resource)
    );
  }

  isTaken(resource: Resource): boolean {
    // `isPaused`: this server is not asking the store for the resource at present, for example after a refusal.
    if (resource.isPaused || this.waiting.availability.isTaken(resource)) return true;
    // Multi-resource waiters do not count: they may be waiting for another resource. This search can be long.
    return this.waiting.hasRival(resource, ({ isMultiResource }) => !isMultiResource);
  }

  canChooseSuccessor(resource: Resource): boolean {
    return resource.callsInFlight === 0;
  }

  acceptsHandOffFrom(holder: LeaseRequest): boolean {
    return holder.use === EXCLUSIVE;
  }

  /** Schedules the retry. On a shared store it polls, because the notice of another server's release may be lost. */
  onRefused(request: LeaseRequest, { resource, retryAfterMs }: Refusal): void {
    resource.storeProblem = undefined;
    resource.refusals += 1;
    const maxMs = this.#sharesStore ? backOffMs(resource.refusals, this.ctx.ports.random.unit()) : Infinity;
    const untilMs = this.ctx.nowMs() + Math.max(1, Math.min(retryAfterMs, maxMs));
    this.ctx.changeMode(resource, 'refused', untilMs);
    this.scheduler.waitOrDeny(request, resource);
  }
}
