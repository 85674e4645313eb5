import type { CoreContext } from '../core-context.js';
import type { LeaseRequest, Owner, Resource } from '../model/lease-request.js';
import { EXCLUSIVE } from '../model/lock-kind.js';
import type { LeaseId } from '../names.js';

/** A request and one resource that it waits for. */
export interface ResourceWait {
  readonly request: LeaseRequest;
  readonly resource: Resource;
}

/** One edge of a cycle: a request and the lease that blocks it. */
export interface Wait extends ResourceWait {
  readonly holder: LeaseRequest;
}

/**
 * Which dependencies count: only those that callers declared (a request's `under`), or also those that the client
 * library inferred (`perhapsUnder`, after the protocol's field).
 */
export type Edges = 'declared' | 'inferred';

/** Waiting requests, indexed by the lease that they are nested under and then by resource. */
type WaitsByLease = Map<string, Map<Resource, Set<LeaseRequest>>>;

/** Limits one search, because searching blocks the event loop. */
const MAX_VISITED = 10_000;

/**
 * This server's wait-for graph, in which a cycle is a deadlock. A request is made "under", or nested in, the leases
 * that its client keeps until the request is answered. Edges connect leases rather than processes, because one process
 * does many independent things at once.
 */
export class WaitGraph {
  /** What is waited for under each lease. The `inferred` index includes the declared waits. */
  readonly #indexes: Readonly<Record<Edges, WaitsByLease>> = { declared: new Map(), inferred: new Map() };

  constructor(private readonly ctx: Pick<CoreContext, 'nowMs' | 'ports'>) {}

  /** Adds a request that starts waiting. */
  add(request: LeaseRequest): void {
    for (const [index, lease] of this.#indexEntries(request)) {
      const byResource = index.getOrInsertComputed(lease, () => new Map());
      for (const { resource } of request.places) byResource.getOrInsertComputed(resource, () => new Set()).add(request);
    }
  }

  /** Removes a request that no longer waits. */
  remove(request: LeaseRequest): void {
    for (const [index, lease] of this.#indexEntries(request)) {
      const byResource = index.get(lease);
      for (const { resource } of request.places) {
        const requests = byResource?.get(resource);
        requests?.delete(request);
        if (requests?.size === 0) byResource?.delete(resource);
      }
      if (byResource?.size === 0) index.delete(lease);
    }
  }

  /** Returns the resources awaited under an identity's lease, with one request for each. */
  waitsUnder(leaseId: LeaseId, identity: string, edges: Edges): readonly ResourceWait[] {
    const waits: ResourceWait[] = [];
    for (const [resource, requests] of this.#indexes[edges].get(leaseKey(leaseId, identity)) ?? []) {
      for (const request of requests) {
        if (!this.isCurrent(request.owner)) continue;
        waits.push({ request, resource });
        break;
      }
    }
    return waits;
  }

  /** All requests that are made under a lease. */
  requestsUnder({ leaseId, owner }: LeaseRequest, edges: Edges): ReadonlySet<LeaseRequest> {
    const byResource = this.#indexes[edges].get(leaseKey(leaseId, owner.identity));
    return new Set([...(byResource?.values() ?? [])].flatMap((requests) => [...requests]));
  }

  /** Returns a lock's local holders. Returns none for a semaphore, because a waiter depends on no particular holder. */
  holdersOf(resource: Resource | undefined): readonly LeaseRequest[] {
    if (resource?.holder === undefined || resource.slots !== undefined) return [];
    return resource.holders.filter(({ owner, state }) => state === 'held' && this.isCurrent(owner));
  }

  /** Returns the holders that block a request. Readers block another reader only if a writer is queued ahead of it. */
  blockersOf({ request, resource }: ResourceWait): readonly LeaseRequest[] {
    if (request.use !== EXCLUSIVE && resource.holder?.use !== EXCLUSIVE && resource.exclusiveWaiters === 0) return [];
    const holders = this.holdersOf(resource);
    if (request.use === EXCLUSIVE || holders[0]?.use === EXCLUSIVE) return holders;
    // Find whichever comes first in the queue: this reader or a writer.
    const first = resource.waiters.find((place) => place.request === request || this.blocksReaders(place.request));
    return first?.request.use === EXCLUSIVE ? holders : [];
  }

  /** Whether a waiter holds back the readers behind it. The queue skips a writer whose client is disconnected. */
  blocksReaders({ owner, use }: LeaseRequest): boolean {
    return use === EXCLUSIVE && owner.presence(this.ctx.nowMs()) === 'listening' && this.isCurrent(owner);
  }

  /** Whether this server's view of an owner is current: the client is not resuming and cannot have moved. */
  isCurrent(owner: Owner): boolean {
    const nowMs = this.ctx.nowMs();
    if (owner.presence(nowMs) === 'resuming') return false;
    return !this.ctx.ports.store.capabilities.severalServers || !owner.mayHaveMoved(nowMs);
  }

  /** Returns the shortest local cycle that a request is in, or would be in if it waited, starting at that request. */
  findCycle(origin: LeaseRequest, edges: Edges): readonly Wait[] | undefined {
    if (enclosingLeases(origin, edges).length === 0) return undefined;
    /** Breadth-first search state: each lease reached, with the wait and the previous lease that led to it. */
    const cameBy = new Map<LeaseRequest, { readonly wait: Wait; readonly under: LeaseRequest | undefined }>();
    /** A resource's holders block a wait all together or not at all, so a second wait would reach no new one. */
    const followed = new Set<Resource>();
    const follow = (wait: ResourceWait, under?: LeaseRequest): void => {
      if (followed.has(wait.resource)) return;
      for (const holder of this.blockersOf(wait)) {
        followed.add(wait.resource);
        if (holder !== wait.request && !cameBy.has(holder)) cameBy.set(holder, { wait: { ...wait, holder }, under });
      }
    };
    for (const { resource } of origin.places) follow({ request: origin, resource });
    let visited = 0;
    for (const holder of cameBy.keys()) {
      const { leaseId, owner } = holder;
      if (isUnder(origin, leaseId, owner.identity, edges)) {
        const path: Wait[] = [];
        for (let step = cameBy.get(holder); step; step = step.under && cameBy.get(step.under)) path.unshift(step.wait);
        return path;
      }
      const waits = this.waitsUnder(leaseId, owner.identity, edges);
      visited += waits.length;
      if (visited > MAX_VISITED) return undefined;
      for (const wait of waits) follow(wait, holder);
    }
    return undefined;
  }

  /** Returns the indexes and keys under which a request is stored. */
  #indexEntries(request: LeaseRequest): readonly (readonly [WaitsByLease, string])[] {
    return (['declared', 'inferred'] as const).flatMap((edges) =>
      enclosingLeases(request, edges).map(
        (id) => [this.#indexes[edges], leaseKey(id, request.owner.identity)] as const,
      ),
    );
  }
}

/** Returns the leases that a request is nested under, as far as `edges` counts them. */
export function enclosingLeases({ under, perhapsUnder }: LeaseRequest, edges: Edges): readonly LeaseId[] {
  if (edges === 'declared' || perhapsUnder.length === 0) return under;
  return under.length === 0 ? perhapsUnder : [...under, ...perhapsUnder];
}

/** Only the identity that holds a lease can nest requests under it, from the same process or a child process. */
function isUnder(request: LeaseRequest, leaseId: LeaseId, identity: string, edges: Edges): boolean {
  return request.owner.identity === identity && enclosingLeases(request, edges).includes(leaseId);
}

/** Keys a lease by id and identity, so that other identities cannot declare a wait under it. */
export function leaseKey(leaseId: LeaseId, identity: string): string {
  return `${leaseId} ${identity}`;
}
