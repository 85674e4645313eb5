import type { CoreContext } from '../core-context.js';
import { listed } from '../leases/listing.js';
import { NO_SESSION } from '../leases/minimum-hold.js';
import { type ResourceKey, type SessionId, sharedKey } from '../names.js';
import type { HolderRecord } from '../ports/index.js';
import { positionOf } from '../ports/inspection.js';
import type { HolderName } from '../storage/holder-text.js';

/** What a watch tells its client about a lock, a semaphore slot or one reader's lease. */
export interface HolderState {
  readonly resource: ResourceKey;
  /** If the resource is free: the previous holder's token, or 0. */
  readonly token: bigint;
  readonly holder: WatchedHolder | undefined;
}

/** The name and the lease id are empty if they are unknown. */
export interface WatchedHolder extends HolderName {
  readonly leaseId: string;
  readonly lease?: LeaseStatus | undefined;
}

/** What the holder's server last reported about a lease. */
export interface LeaseStatus {
  readonly server: string;
  readonly sessionId: SessionId;
  readonly identity: string;
  /** `unclaimed`: the client has not returned since a restart. `kept`: ended, but still within its minimum hold. */
  readonly sessionState: 'attached' | 'detached' | 'unclaimed' | 'kept';
  readonly grantedAtWallMs: number;
  readonly ttlMs: number;
  readonly remainingMs: number;
  readonly waiters: number;
  /** The semaphore's limit; 0 for a lock, or if it is unknown. */
  readonly permitsOf: number;
}

/** A server's description of one of its leases. It is shown only if the store has the same lease. */
export interface ReportedHolder extends WatchedHolder {
  /** The lock key (for readers too) or the slot key. */
  readonly resource: ResourceKey;
  readonly token: bigint;
}

/** Identifies a lease on a resource. Two slots can have the same token. */
export function leaseKey({ resource, token = 0n }: Pick<HolderRecord, 'resource' | 'token'>): string {
  return sharedKey(resource, token);
}

/** Describes this server's leases on a lock or semaphore, by `leaseKey`. */
export function localHolders(ctx: CoreContext, key: ResourceKey): ReadonlyMap<string, ReportedHolder> {
  const holders = new Map<string, ReportedHolder>();
  const resource = ctx.resources.get(key);
  if (resource === undefined) return holders;
  for (const request of resource.holders) {
    if (request.lease === undefined) continue;
    const { slots, use } = request;
    const described = listed(request, request.lease, resource, ctx.nowMs());
    const { clientName, leaseId, token, value, sessionId, identity } = described;
    const { grantedAtWallMs, ttlMs, remainingMs, waiters } = described;
    const lease: LeaseStatus = {
      server: ctx.settings.serverId,
      sessionId,
      identity,
      grantedAtWallMs,
      ttlMs,
      remainingMs,
      waiters,
      sessionState: described.sessionState === 'attached' ? 'attached' : 'detached',
      permitsOf: slots.length === 0 ? 0 : use.of,
    };
    for (const stored of slots.length === 0 ? [key] : request.keys) {
      const holder = { resource: stored, token, leaseId, clientName, value, lease };
      holders.set(leaseKey(holder), holder);
    }
  }
  return holders;
}

/**
 * Combines a stored record with its server's report, which also names the holders that 0.2.0 stored without metadata.
 */
export function describeHolder(
  ctx: CoreContext,
  record: HolderRecord,
  report: WatchedHolder | undefined,
): WatchedHolder {
  const { clientName = '', value } = record.details ?? report ?? {};
  const leaseId = record.details?.leaseId ?? report?.leaseId ?? '';
  // A record without a session only keeps the resource taken until a released lease's minimum hold ends.
  const isKept = record.details?.sessionId === NO_SESSION;
  if (!isKept && (report?.lease !== undefined || !isUnclaimed(ctx, record))) {
    return { clientName, value, leaseId, lease: report?.lease };
  }
  // No client holds a kept or unclaimed lease at any server, so its status comes from the store's record.
  const { sessionId = NO_SESSION, grantedAtWallMs = 0, ttlMs = 0 } = record.details ?? {};
  const lease: LeaseStatus = {
    server: '',
    identity: report?.lease?.identity ?? '',
    sessionId,
    grantedAtWallMs,
    ttlMs,
    waiters: 0,
    permitsOf: 0,
    remainingMs: Math.floor(record.remainingMs ?? 0),
    sessionState: isKept ? 'kept' : 'unclaimed',
  };
  return { clientName, value, leaseId, lease };
}

/** Whether the lease dates from before this server's start and its client has not returned. */
function isUnclaimed(ctx: CoreContext, record: HolderRecord): boolean {
  const [first] = ctx.ports.store.sessions?.unclaimed(positionOf(record)) ?? [];
  return first?.resource === positionOf(record);
}

/**
 * Chooses the later report, unless it would replace a client's connection to one server by its absence from another.
 */
export function currentReport(
  earlier: WatchedHolder | undefined,
  later: WatchedHolder | undefined,
): WatchedHolder | undefined {
  if (later === undefined) return earlier;
  const isElsewhere = earlier?.lease?.sessionState === 'attached' && earlier.lease.server !== later.lease?.server;
  return isElsewhere && later.lease?.sessionState !== 'attached' ? earlier : later;
}
