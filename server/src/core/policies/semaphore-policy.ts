import type { CoreContext } from '../core-context.js';
import type { Failure } from '../failure.js';
import { invariant } from '../invariant.js';
import { limitMismatch } from '../limit-failures.js';
import type { LeaseRequest, Resource } from '../model/lease-request.js';
import { resourceParts } from '../names.js';
import { SEMAPHORE_LIMIT, type SemaphoreLimit } from '../peers/topics.js';
import type { SlotsAnswer } from '../ports/index.js';
import type { WaitQueues } from '../queues/wait-queues.js';
import { backOffMs } from '../time/backoff.js';
import type { LockPolicy, SchedulerActions } from './lock-policy.js';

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
    return resource.permits.choose(limit, weight, this.ctx.nowMs(), this.waiting.availability.isStillLocal, lowest);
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

/**
 * Fails a semaphore request whose limit (number of permits) differs from that of the holders at another server, unless
 * either is resizable. A server sends `wanted` with its limit, and one whose holders disagree replies `held`. Messages
 * may be lost: even then there are never more holders than the largest limit in use.
 */
class SemaphoreLimits {
  constructor(
    private readonly ctx: CoreContext,
    private readonly refuse: (request: LeaseRequest, failure: Failure) => void,
  ) {
    ctx.peers.on(SEMAPHORE_LIMIT, (limit) => this.#onLimit(limit));
  }

  /** Asks the other servers to object if their holders use a different limit. */
  ask({ key }: Resource, of: number): void {
    this.ctx.peers.send(SEMAPHORE_LIMIT, { how: 'wanted', key, of });
  }

  #onLimit({ how, key, of }: SemaphoreLimit): void {
    const resource = this.ctx.resources.get(key);
    if (resource === undefined) return;
    const own = resource.findHolder(({ use }) => !use.isResizable)?.use.of;
    if (how === 'wanted' && own !== undefined && own !== of) {
      this.ctx.peers.send(SEMAPHORE_LIMIT, { how: 'held', key, of: own });
    }
    if (how === 'wanted') return;
    const others: LeaseRequest[] = [];
    for (const { request } of resource.waiters.owners()) {
      if (request.state === 'waiting' && request.use.of !== of && !request.use.isResizable) others.push(request);
    }
    const { name } = resourceParts(resource.key);
    for (const request of others) this.refuse(request, limitMismatch(name, request.use.of, of));
  }
}

/** Takes the store's answer, and the time at which to ask again if no slot is free. */
type Scanned = (answer: SlotsAnswer, retryAtMs: number) => void;

/**
 * Asks the store which slots of a semaphore are free; a slot is one of the numbered locks that serve as its permits.
 * `SemaphorePolicy` scans after the store has refused a slot. Concurrent scans with the same limit share one call.
 */
class SlotScans {
  readonly #inFlight = new Map<string, Scanned[]>();

  constructor(private readonly ctx: CoreContext) {}

  /** Refreshes the semaphore's `SemaphoreSlots` after the store has refused the request's slot, then calls `done`. */
  scan(request: LeaseRequest, done: Scanned): void {
    const { resource, use, waitMs } = request;
    const { random, store } = this.ctx.ports;
    const id = `${use.of} ${resource.key}`;
    const callbacks = this.#inFlight.getOrInsert(id, []);
    resource.beginCall(request);
    callbacks.push((answer, retryAtMs) => {
      resource.endCall(request);
      done(answer, retryAtMs);
    });
    // A scan with this limit is already in flight, and will answer this request too.
    if (callbacks.length > 1) return;
    const endScan = resource.permits.beginScan(use.of);
    // `waits` registers this server as a waiter in the store. `tries` counts the queued requests that do not wait.
    const waits = waitMs > 0 || resource.waiters.size > resource.tries;
    store.freeSlots({ semaphore: resource.key, of: use.of, waits }, (answer) => {
      this.#inFlight.delete(id);
      const free = answer.kind === 'free' ? answer.slots : undefined;
      const retryAtMs = this.ctx.nowMs() + backOffMs(resource.refusals + 1, random.unit());
      endScan(free, retryAtMs);
      // A second refusal means that another server chose the same free slot, so start from a random one next time.
      if (request.permitsRefused > 0)
        resource.permits.firstChoice = free?.[Math.floor(random.unit() * free.length)] ?? 0;
      for (const callback of callbacks) callback(answer, retryAtMs);
    });
  }
}
