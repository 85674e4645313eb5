import type { CoreContext } from '../core-context.js';
import { invariant } from '../invariant.js';
import type { LeaseRequest, Resource } from '../model/lease-request.js';
import type { WaitQueues } from '../queues/wait-queues.js';
import type { LockPolicy, SchedulerActions } from './lock-policy.js';
import { SemaphoreLimits } from './semaphore-limits.js';
import { SlotScans } from './slot-scans.js';

/** Servers compare the limits that their clients use at the store's first refusal, and then once per this many. */
const COMPARE_LIMITS_EVERY = 16;
/** A request backs off after losing this many free slots in a row to other servers. */
const MAX_SLOT_TRIES = 8;

/**
 * Tells the scheduler which waiter of a semaphore to serve, and which slots to ask the store for. A semaphore with
 * limit N (`use.of`, which each request states) has N numbered slots, and a permit is an exclusive lock on one slot. A
 * weighted request needs several slots (`use.weight`). It takes them in one store call, and blocks the waiters behind
 * it until enough are free.
 *
 * Waiters state different limits while a semaphore is resized, and each may use only the slots below its own limit.
 * "Free" is only this server's belief (`resource.permits`), which it corrects from the store after each refusal.
 */
export class SemaphorePolicy implements LockPolicy {
  readonly #scans: SlotScans;
  readonly #limits: SemaphoreLimits;

  constructor(
    private readonly ctx: CoreContext,
    private readonly waiting: WaitQueues,
    private readonly scheduler: SchedulerActions,
  ) {
    this.#scans = new SlotScans(ctx);
    this.#limits = new SemaphoreLimits(ctx, (request, failure) => scheduler.forbid(request, failure));
  }

  isAvailable(resource: Resource, { use }: LeaseRequest): boolean {
    return this.#hasSlotsFor(resource, use.of, use.weight);
  }

  isTaken(resource: Resource, request: LeaseRequest): boolean {
    // A waiter with a lower limit cannot use the higher slots, so it does not block this request.
    const hasRival = this.waiting.hasRival(
      resource,
      ({ state, use }) => state === 'waiting' && use.of >= request.use.of,
    );
    return hasRival || !this.isAvailable(resource, request);
  }

  /** Store calls for other slots do not affect the released one. */
  canChooseSuccessor(): boolean {
    return true;
  }

  /** A hand-off, which passes a released lock directly to the next waiter, covers only one slot. */
  acceptsHandOffFrom(holder: LeaseRequest, successor: LeaseRequest): boolean {
    return holder.use.weight === 1 && successor.use.weight === 1;
  }

  beforeGrantCall(request: LeaseRequest): void {
    const { resource, use } = request;
    // The slots below `lowest` are left to older waiters at other servers.
    const lowest = this.waiting.order.lowestSlot(resource, request);
    const slots = this.#findFreeSlots(resource, use.of, use.weight, lowest);
    // Without slots, the request would claim the semaphore's own key, and be granted beyond the limit.
    invariant(slots !== undefined, 'S1', 'a permit was requested without a free slot');
    request.takeSlots(slots);
  }

  /** Asks the store which slots are free, then tries one of them or backs off. */
  onRefused(request: LeaseRequest): void {
    const { resource, use } = request;
    this.#scans.scan(request, (answer, retryAtMs) => {
      if (answer.kind === 'unavailable') {
        this.scheduler.onStoreUnavailable(request, answer.message);
        return;
      }
      resource.storeProblem = undefined;
      resource.refusals += 1;
      if (resource.refusals % COMPARE_LIMITS_EVERY === 1) this.#limits.ask(resource, use.of);
      request.leaveSlots();
      request.permitsRefused += 1;
      const hasRoom = this.#findFreeSlots(resource, use.of, use.weight) !== undefined;
      if (hasRoom && request.permitsRefused < MAX_SLOT_TRIES) {
        this.scheduler.retryNow(request);
        return;
      }
      request.permitsRefused = 0;
      // The back-off applies to requests with a limit up to `exhaustedLimit`. A weighted request that found too few
      // slots does not extend it to others, because those slots may be enough for the next request.
      if (hasRoom || use.weight === 1) resource.permits.exhaustedLimit = use.of;
      else if (!resource.isPaused) resource.permits.exhaustedLimit = 0;
      this.ctx.changeMode(resource, 'refused', retryAtMs);
      this.scheduler.waitOrDeny(request, resource);
    });
  }

  /** Returns the first waiter whose limit includes the given slot, or else any slot worth trying. */
  nextWaiter(resource: Resource, slot: number | undefined): LeaseRequest | undefined {
    const limits = [...resource.permits.waitersByLimit.keys()].filter((limit) =>
      slot === undefined ? this.#hasSlotsFor(resource, limit, 1) : slot < limit,
    );
    if (limits.length === 0) return undefined;
    // The search stops at a waiter with the largest limit: if it may not use the slot, no waiter behind it may.
    const largest = Math.max(...limits);
    const next = this.waiting.firstEligible(resource, (request) => {
      const { of } = request.use;
      return limits.includes(of) && (of === largest || this.#mayUse(request, slot));
    });
    return next !== undefined && this.#mayUse(next, slot) && !followsWeightedCall(next) ? next : undefined;
  }

  /** Schedules a retry for the waiters that found every slot taken at `servedAtMs`. */
  scheduleRetry(resource: Resource, servedAtMs: number): void {
    if (resource.findWaiting(({ waitMs }) => waitMs > 0) === undefined) return;
    this.ctx.marks.addAt(resource, resource.permits.nextRetryMs(servedAtMs));
  }

  /**
   * Whether the request may take `slot` or, if none is given, enough free slots. The slots below `lowest` are left to
   * older waiters at other servers.
   */
  #mayUse(request: LeaseRequest, slot: number | undefined): boolean {
    const lowest = this.waiting.order.lowestSlot(request.resource, request);
    if (lowest === 0) return true;
    const { resource, use } = request;
    return slot === undefined
      ? this.#findFreeSlots(resource, use.of, use.weight, lowest) !== undefined
      : slot >= lowest;
  }

  #hasSlotsFor(resource: Resource, limit: number, weight: number): boolean {
    const isPaused = resource.mode === 'backing_off' ? limit <= resource.permits.exhaustedLimit : resource.isPaused;
    return !isPaused && this.#findFreeSlots(resource, limit, weight) !== undefined;
  }

  #findFreeSlots(resource: Resource, limit: number, weight: number, lowest = 0): readonly number[] | undefined {
    return resource.permits.choose(limit, weight, this.ctx.nowMs(), this.waiting.isStillLocal, lowest);
  }
}

/**
 * Whether a weighted request ahead of `waiter` has a store call in flight. The waiter must then stay back: if the store
 * refuses that call, the weighted request needs the slots that were freed meanwhile.
 */
function followsWeightedCall(waiter: LeaseRequest): boolean {
  if (waiter.resource.permits.weightedWaiters === 0) return false;
  const isFirst = (request: LeaseRequest): boolean =>
    request === waiter || (request.state === 'acquiring' && request.use.weight > 1);
  return waiter.resource.waiters.find(({ request }) => isFirst(request))?.request !== waiter;
}
