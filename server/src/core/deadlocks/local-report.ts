import type { LeaseRequest, Resource, ResourceTable } from '../model/lease-request.js';
import { EXCLUSIVE } from '../model/lock-kind.js';
import type { ResourceKey } from '../names.js';
import { type Edges, enclosingLeases, type WaitGraph } from './wait-graph.js';
import { encodeHold, encodeWait, type ReportedHold, type ReportedWait } from './wait-report.js';

/** The size limit for a report's waits, and separately for its holds: about 5,000 entries with typical names. */
const MAX_CHARACTERS = 750_000;

/**
 * Builds the waits of the report that this server broadcasts for deadlock detection: each waiting request, the leases
 * that its client holds meanwhile (`under`), and the resources that block it. Requests beyond the size limit are
 * omitted until earlier ones end.
 */
export function localWaits(requests: readonly LeaseRequest[], graph: WaitGraph, edges: Edges): readonly ReportedWait[] {
  const waits = new BoundedList(encodeWait);
  const readersAt = new Map<Resource, ReadonlySet<LeaseRequest>>();
  for (const request of requests) {
    const { leaseId, owner, places, use } = request;
    const under = enclosingLeases(request, edges);
    // A permit waits for no particular holder. An owner that is not current is resuming, or may have changed servers.
    if (under.length === 0 || use.kind === 'permit' || !graph.isCurrent(owner)) continue;
    const blockedByAny: ResourceKey[] = [];
    const blockedByWriter: ResourceKey[] = [];
    for (const { resource } of places) {
      if (use !== EXCLUSIVE && !readersAt.has(resource)) readersAt.set(resource, readersBeforeWriters(resource, graph));
      (readersAt.get(resource)?.has(request) ? blockedByWriter : blockedByAny).push(resource.key);
    }
    const { identity, clientName: client } = owner;
    if (!waits.add({ id: leaseId, identity, client, under, blockedByAny, blockedByWriter })) break;
  }
  return waits.entries;
}

/** Returns the local leases that may link two waits: one wait needs the lease's resource, the other is `under` it. */
export function localHolds(
  waits: readonly ReportedWait[],
  graph: WaitGraph,
  resources: ResourceTable,
): readonly ReportedHold[] {
  const holds = new BoundedList(encodeHold);
  const waitedUnder = new Set(waits.flatMap(({ under }) => under));
  for (const key of new Set(waits.flatMap((wait) => [...wait.blockedByAny, ...wait.blockedByWriter]))) {
    for (const { leaseId, owner, use } of graph.holdersOf(resources.get(key))) {
      if (!waitedUnder.has(leaseId)) continue;
      const { identity, clientName: client } = owner;
      holds.add({ id: leaseId, identity, client, resource: key, isExclusive: use === EXCLUSIVE });
    }
  }
  return holds.entries;
}

/** Returns the readers that are queued ahead of every writer. Only an exclusive holder blocks those. */
function readersBeforeWriters(resource: Resource, graph: WaitGraph): ReadonlySet<LeaseRequest> {
  const readers = new Set<LeaseRequest>();
  for (const { request } of resource.waiters.owners()) {
    if (graph.blocksReaders(request)) break;
    if (request.use !== EXCLUSIVE) readers.add(request);
  }
  return readers;
}

class BoundedList<Entry> {
  readonly entries: Entry[] = [];
  #characters = 0;

  constructor(private readonly encode: (entry: Entry) => unknown) {}

  /** Returns false if the encoded entry does not fit. */
  add(entry: Entry): boolean {
    this.#characters += JSON.stringify(this.encode(entry)).length;
    if (this.#characters > MAX_CHARACTERS) return false;
    this.entries.push(entry);
    return true;
  }
}
