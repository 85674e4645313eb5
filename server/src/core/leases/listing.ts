import type { CoreContext } from '../core-context.js';
import type { CircularWait } from '../frames.js';
import type { Lease, LeaseRequest, Resource } from '../model/lease-request.js';
import type { LockKind } from '../model/lock-kind.js';
import { type LeaseId, type ResourceKey, resourceParts, type SessionId } from '../names.js';
import { storedSlot } from '../ports/inspection.js';
import type { Leftover, MinimumHold } from './minimum-hold.js';

/** One lease, as listings such as `holdfast ls` show it. */
export interface ListedLease {
  readonly namespace: string;
  readonly name: string;
  /** The kind of lock; `undefined` if unknown. */
  readonly use?: LockKind;
  /** The semaphore slot, for a permit. */
  readonly slot?: number;
  readonly leaseId: LeaseId;
  readonly token: bigint;
  readonly clientName: string;
  /** The session's authenticated identity; empty if unknown. */
  readonly identity: string;
  /** Empty if `sessionState` is `kept`. */
  readonly sessionId: SessionId;
  /**
   * `attached`, `detached`: whether the client is connected. `unclaimed`: it has not returned since the server
   * restarted. `kept`: the lease has ended, but its minimum hold keeps the resource taken.
   */
  readonly sessionState: 'attached' | 'detached' | 'unclaimed' | 'kept';
  readonly grantedAtWallMs: number;
  readonly ttlMs: number;
  readonly remainingMs: number;
  readonly waiters: number;
  /** The suspected deadlock cycle that includes this lease; usually empty. */
  readonly suspectedDeadlock: readonly CircularWait[];
  /** Set for a unary lock. */
  readonly unary?: true | undefined;
  /** Set once an operator has revoked the lease. */
  readonly revoked?: true | undefined;
  /** The value that the holder publishes. */
  readonly value?: string | undefined;
}

/**
 * Returns a function that finds this server's lease for a stored key and token. It indexes each resource's holders
 * once, so use it within one turn only.
 */
export function leaseFinder(
  ctx: CoreContext,
  minimum: MinimumHold,
): (key: ResourceKey, token: bigint) => ListedLease | undefined {
  const indexes = new Map<Resource, ReadonlyMap<string, LeaseRequest>>();
  const makeIndex = ({ holders }: Resource): ReadonlyMap<string, LeaseRequest> =>
    new Map(holders.flatMap((each) => each.keys.map((key) => [`${key} ${each.lease?.token}`, each])));
  return (key, token) => {
    const resource = ctx.resources.at(key);
    const holder = resource && indexes.getOrInsertComputed(resource, makeIndex).get(`${key} ${token}`);
    if (resource && holder?.lease) return listed(holder, holder.lease, resource, ctx.nowMs(), storedSlot(key));
    // Without a holder, the lease may have ended while its minimum hold keeps the resource taken.
    const [kept] = minimum.keptFrom(key);
    return kept?.resource === key && kept.token === token ? listedKept(kept) : undefined;
  };
}

/** Returns this server's longest-held lease on a resource. */
export function firstLease(resource: Resource | undefined, nowMs: number): ListedLease | undefined {
  const holder = resource?.holder;
  return resource && holder?.lease && listed(holder, holder.lease, resource, nowMs);
}

/** Describes a lease that has ended, but whose minimum hold keeps the resource taken. */
function listedKept({ resource, identity = '', remainingMs, ...kept }: Leftover): ListedLease {
  return {
    ...kept,
    ...resourceParts(resource),
    identity,
    sessionState: 'kept',
    remainingMs: Math.max(0, Math.floor(remainingMs)),
    waiters: 0,
    suspectedDeadlock: [],
  };
}

/** Describes a lease that a client of this server holds. */
export function listed(
  holder: LeaseRequest,
  lease: Lease,
  { key, waiters }: Pick<Resource, 'key' | 'waiters'>,
  nowMs: number,
  slot = holder.slots[0],
): ListedLease {
  const { owner, use } = holder;
  // A literal that begins with a spread would be several times slower, and listings build one per lease.
  const { namespace, name } = resourceParts(key);
  return {
    namespace,
    name,
    use,
    leaseId: lease.leaseId,
    token: lease.token,
    clientName: owner.clientName,
    identity: owner.identity,
    sessionId: owner.id,
    sessionState: owner.detachedAtMs === undefined ? 'attached' : 'detached',
    grantedAtWallMs: lease.grantedAtWallMs,
    ttlMs: holder.ttlMs,
    remainingMs: Math.max(0, Math.floor(holder.deadlines.serverMs - nowMs)),
    waiters: waiters.size,
    suspectedDeadlock: [],
    value: holder.value,
    unary: owner.rules.isUnary || undefined,
    revoked: holder.revokedUntilMs !== undefined || undefined,
    ...(slot !== undefined && { slot }),
  };
}
