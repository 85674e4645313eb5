import type { CoreContext } from '../core-context.js';
import { firstLease, type ListedLease } from '../leases/listing.js';
import type { LeaseRequest, Resource } from '../model/lease-request.js';
import { SHARED } from '../model/lock-kind.js';
import { type ResourceKey, resourceParts } from '../names.js';

/** Waiters beyond this number are counted but not listed. */
const MAX_LISTED_WAITERS = 100;

/** Why a resource is not free, as far as this server knows, for `holdfast explain`. Durations count from now. */
export interface Explanation {
  readonly lease: ListedLease | undefined;
  /** How long the holder has been disconnected; `undefined` if it is connected or unknown. */
  readonly detachedMs: number | undefined;
  /** The longest time until the resource is free if the holder never returns. */
  readonly freeWithinMs: number | undefined;
  /** Time since the holder's last frame; `undefined` if it is disconnected. */
  readonly silentMs: number | undefined;
  readonly revoked: boolean;
  /** The front of the queue. */
  readonly waiters: readonly ExplainedWaiter[];
  readonly waiterCount: number;
  /** The store's last error for this resource. */
  readonly storeProblem: string | undefined;
}

export interface ExplainedWaiter {
  readonly clientName: string;
  readonly identity: string;
  readonly sessionId: string;
  readonly waitedMs: number;
  readonly waitLeftMs: number;
  readonly isShared: boolean;
  /** Set for a unary call. */
  readonly unary?: true;
  /** For a semaphore: how many permits the request wants, and its limit. */
  readonly permits: { readonly wanted: number; readonly of: number } | undefined;
  /** The waiter is skipped, because its client is disconnected or silent. */
  readonly passedOver: boolean;
  /** The other resources of a multi-resource request that are currently held. */
  readonly alsoWaitsFor: readonly string[];
}

export function explain(ctx: CoreContext, key: ResourceKey): Explanation {
  const nowMs = ctx.nowMs();
  const resource = ctx.resources.get(key);
  const holder = resource?.holder;
  const { detachedAtMs, recipient } = holder?.owner ?? {};
  return {
    lease: firstLease(resource, nowMs),
    detachedMs: detachedAtMs === undefined ? undefined : nowMs - detachedAtMs,
    freeWithinMs: holder?.freeWithinMs(nowMs),
    silentMs: recipient === undefined ? undefined : nowMs - recipient.anchor.receivedAtMs,
    revoked: holder?.revokedUntilMs !== undefined,
    waiters: resource === undefined ? [] : firstWaiters(resource, nowMs),
    waiterCount: resource?.waiters.size ?? 0,
    storeProblem: resource?.storeProblem,
  };
}

function firstWaiters(resource: Resource, nowMs: number): readonly ExplainedWaiter[] {
  const waiters: ExplainedWaiter[] = [];
  for (const { request } of resource.waiters.owners()) {
    waiters.push(explainWaiter(request, resource, nowMs));
    if (waiters.length === MAX_LISTED_WAITERS) break;
  }
  return waiters;
}

export function explainWaiter(request: LeaseRequest, here: Resource, nowMs: number): ExplainedWaiter {
  const { owner, places, use } = request;
  const taken = places.filter(({ resource }) => resource !== here && resource.describeHolder(nowMs) !== undefined);
  return {
    clientName: owner.clientName,
    identity: owner.identity,
    sessionId: owner.id,
    waitedMs: nowMs - request.queuedSinceMs,
    waitLeftMs: Math.max(0, request.waitUntilMs - nowMs),
    isShared: use === SHARED,
    ...(owner.rules.isUnary && { unary: true }),
    permits: use.kind === 'permit' ? { wanted: use.weight, of: use.of } : undefined,
    passedOver: ['absent', 'silent'].includes(owner.presence(nowMs)),
    alsoWaitsFor: taken.map(({ resource }) => resourceParts(resource.key).name),
  };
}
