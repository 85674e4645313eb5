import type { CoreContext } from '../core-context.js';
import type { LeaseRequest, Resource } from '../model/lease-request.js';
import type { WaitQueues } from '../queues/wait-queues.js';
import { ExclusivePolicy } from './exclusive-policy.js';
import type { LockPolicy, SchedulerActions } from './lock-policy.js';
import { MultiResourcePolicy } from './multi-resource-policy.js';
import { SemaphorePolicy } from './semaphore-policy.js';
import { SharedPolicy } from './shared-policy.js';

/**
 * Selects the scheduling rules (policy) for each kind of lock, and serves a resource's queue with them, so that the
 * scheduler does not have to know the kinds. A resource with `slots` is a semaphore.
 */
export class LockPolicies {
  readonly #exclusive: ExclusivePolicy;
  readonly #shared: SharedPolicy;
  readonly #semaphore: SemaphorePolicy;
  readonly #multiResource: MultiResourcePolicy;

  constructor(
    private readonly ctx: CoreContext,
    private readonly waiting: WaitQueues,
    private readonly scheduler: SchedulerActions,
  ) {
    this.#multiResource = new MultiResourcePolicy(ctx, waiting, (request) => this.#perResource(request), scheduler);
    this.#exclusive = new ExclusivePolicy(ctx, waiting, scheduler);
    this.#shared = new SharedPolicy(ctx, waiting, this.#exclusive, scheduler);
    this.#semaphore = new SemaphorePolicy(ctx, waiting, scheduler);
  }

  of(request: LeaseRequest): LockPolicy {
    return request.isMultiResource ? this.#multiResource : this.#perResource(request);
  }

  /** Returns the waiter to serve once the resource is free. `leaving` is a holder that is about to release it. */
  nextWaiter(resource: Resource, except?: ReadonlySet<LeaseRequest>, leaving?: LeaseRequest): LeaseRequest | undefined {
    if (resource.slots !== undefined) return this.#semaphore.nextWaiter(resource, leaving?.slots[0]);
    // Any lock's queue may contain multi-resource requests, so their policy chooses for all locks.
    return this.#multiResource.nextWaiter(resource, except, leaving);
  }

  /** Asks the store for a grant for every waiter that could have the resource now. */
  serve(resource: Resource): void {
    if (resource.slots !== undefined) {
      const nowMs = this.ctx.nowMs();
      this.#serveInOrder(resource);
      this.#semaphore.scheduleRetry(resource, nowMs);
      return;
    }
    if (!resource.isPaused) this.#serveInOrder(resource);
    this.#shared.serveExemptReaders(resource);
  }

  /** Lets a reader pass the writers at other servers, because waiting behind them would deadlock. */
  exemptReader(reader: LeaseRequest): void {
    this.#shared.exempt(reader);
  }

  /** Serves waiters in order, skipping those that are not first at another of their resources. */
  #serveInOrder(resource: Resource): void {
    let skipped: Set<LeaseRequest> | undefined;
    while (this.waiting.availability.mayServeWaiter(resource)) {
      const next = this.nextWaiter(resource, skipped);
      if (next === undefined) return;
      // If `next` wants other resources too, a change to any of them must cause this queue to be served again.
      this.ctx.marks.addWith(resource, next);
      // `holdsBack`: an older waiter at another server goes first.
      if (!this.of(next).isAvailable(resource, next) || this.waiting.order.holdsBack(resource, next)) return;
      if (!next.isMultiResource) this.scheduler.tryGrant(next);
      else if (!this.#multiResource.serve(resource, next)) {
        skipped ??= new Set();
        skipped.add(next);
      }
    }
  }

  #perResource({ use }: LeaseRequest): LockPolicy {
    switch (use.kind) {
      case 'exclusive':
        return this.#exclusive;
      case 'shared':
        return this.#shared;
      case 'permit':
        return this.#semaphore;
    }
  }
}
