import { leaseKey } from './wait-graph.js';
import type { GraphPart, ReportedHold, ReportedWait } from './wait-report.js';

/** Limits the edges followed by all searches of one graph, because searching blocks the event loop. */
const MAX_STEPS = 200_000;

/** A request and the lease that blocks it. The next request in the cycle waits while holding that lease. */
export interface Link {
  readonly wait: ReportedWait;
  readonly hold: ReportedHold;
}

/**
 * A wait, hold, resource or lease. Resource and lease vertices keep the edge count linear when many requests wait for
 * the same resource.
 */
class Vertex {
  readonly next: Vertex[] = [];
  readonly previous: Vertex[] = [];
  /** The out-degree and in-degree after trimming. */
  outgoing = 0;
  incoming = 0;

  constructor(
    readonly wait?: ReportedWait,
    readonly hold?: ReportedHold,
  ) {}

  get mayBeInCycle(): boolean {
    return this.outgoing > 0 && this.incoming > 0;
  }

  addEdge(other: Vertex | undefined): void {
    if (other === undefined) return;
    this.outgoing = this.next.push(other);
    other.incoming = other.previous.push(this);
  }
}

/**
 * Finds deadlocks: cycles in the wait-for graph built from all servers' reports. A wait (a request) points to the holds
 * (a lease on a resource) that block it, and a lease to the waits that its client has made while holding it. Takes
 * linear time if there is no cycle.
 */
export class CycleSearch {
  readonly #waits = new Map<ReportedWait, Vertex>();
  #steps = 0;

  constructor(reports: readonly GraphPart[]) {
    const held = new Map<string, Vertex>();
    const heldExclusively = new Map<string, Vertex>();
    const leases = new Map<string, Vertex>();
    const holds: Vertex[] = [];
    for (const hold of reports.flatMap((report) => report.holds)) {
      const { id, identity, resource, isExclusive } = hold;
      const vertex = new Vertex(undefined, hold);
      holds.push(vertex);
      vertexAt(held, resource).addEdge(vertex);
      if (isExclusive) vertexAt(heldExclusively, resource).addEdge(vertex);
      vertex.addEdge(vertexAt(leases, leaseKey(id, identity)));
    }
    if (holds.length === 0) return;
    for (const wait of reports.flatMap((report) => report.waits)) {
      const { identity, under, blockedByAny, blockedByWriter } = wait;
      const vertex = new Vertex(wait);
      this.#waits.set(wait, vertex);
      // `under` lists the leases that the client holds while the request waits.
      for (const id of under) leases.get(leaseKey(id, identity))?.addEdge(vertex);
      for (const resource of blockedByAny) vertex.addEdge(held.get(resource));
      for (const resource of blockedByWriter) vertex.addEdge(heldExclusively.get(resource));
    }
    trim([holds, held, heldExclusively, leases, this.#waits].flatMap((vertices) => [...vertices.values()]));
  }

  /** Returns the shortest cycle that starts at `wait` and passes only through waits that `includes` accepts. */
  findCycle(wait: ReportedWait, includes: (other: ReportedWait) => boolean): readonly Link[] | undefined {
    const origin = this.#waits.get(wait);
    if (!origin?.mayBeInCycle) return undefined;
    const cameFrom = new Map<Vertex, Vertex | undefined>([[origin, undefined]]);
    // The breadth-first search has found a cycle when it reaches a vertex with an edge back to the origin.
    const last = new Set(origin.previous);
    for (const vertex of cameFrom.keys()) {
      if (last.has(vertex)) return linksTo(vertex, cameFrom);
      this.#steps += vertex.next.length;
      if (this.#steps > MAX_STEPS) return undefined;
      for (const next of vertex.next) {
        const isOpen = next.mayBeInCycle && (next.wait === undefined || includes(next.wait));
        if (isOpen && !cameFrom.has(next)) cameFrom.set(next, vertex);
      }
    }
    return undefined;
  }
}

function vertexAt(vertices: Map<string, Vertex>, key: string): Vertex {
  return vertices.getOrInsertComputed(key, () => new Vertex());
}

/** Repeatedly removes vertices without incoming or without outgoing edges, which cannot be in a cycle. */
function trim(vertices: readonly Vertex[]): void {
  const trimmed = new Set(vertices.filter((vertex) => !vertex.mayBeInCycle));
  for (const vertex of trimmed) {
    for (const next of vertex.next) {
      next.incoming -= 1;
      if (next.incoming === 0) trimmed.add(next);
    }
    for (const previous of vertex.previous) {
      previous.outgoing -= 1;
      if (previous.outgoing === 0) trimmed.add(previous);
    }
  }
}

/** Walks the search path back from `end`, and pairs each wait with the hold that blocks it. */
function linksTo(end: Vertex, cameFrom: ReadonlyMap<Vertex, Vertex | undefined>): readonly Link[] {
  const links: Link[] = [];
  let hold: ReportedHold | undefined;
  for (let vertex: Vertex | undefined = end; vertex !== undefined; vertex = cameFrom.get(vertex)) {
    hold = vertex.hold ?? hold;
    if (vertex.wait !== undefined && hold !== undefined) links.push({ wait: vertex.wait, hold });
  }
  return links.reverse();
}
