import type { Reporter } from './types.js';

/** A waiting request. Its client keeps the leases in `under` until the request is answered. */
export interface DeclaredWait {
  /** Unique across sessions. */
  readonly id: string;
  readonly server: string;
  readonly resources: readonly string[];
  readonly under: readonly string[];
  readonly isShared?: boolean;
  /** How long it has waited at other servers. It keeps that age. */
  readonly waitedMs?: number | undefined;
  /** Whether the request has moved away from that server, where its old connection still seems alive. */
  readonly lingersAt?: (server: string) => boolean;
}

interface Holder {
  readonly lease: string;
  readonly server: string;
  readonly isShared: boolean;
  /** A conflicting lease was granted since, but no frame has ended this one yet. */
  isSuperseded: boolean;
}

/** An edge of the wait-for graph. */
interface Link {
  readonly wait: DeclaredWait;
  readonly resource: string;
  readonly holder: Holder;
}

/** Whether a request or lease is known to the server that its client is connected to. */
export type IsKnown = (id: string) => boolean;

/** How long a request has been in a cycle, and whether that whole time was free of faults. */
interface CycleAge {
  forMs: number;
  /** How long the cycle has been within one server. */
  localMs: number;
  isCalm: boolean;
}

/** The promised second, plus 5% for a slow clock and one polling interval of this checker. */
const DETECTION_MS = 1_100;
/** If peer messages are lost, servers repeat the search at least every 10 s. */
const DETECTION_AFTER_FAULTS_MS = 11_000;
/** How long a server may act on another server's report of its waits. */
const REPORT_LIFETIME_MS = 1_000;

/**
 * Checks L5: a request refused as a deadlock is in a cycle of declared waits, and no such cycle lasts long. Uses only
 * frames that servers have received or sent, so frames in flight never count against them.
 */
export class DeadlockChecker {
  /** The number of correct refusals. */
  victims = 0;
  /** The number of cycles that formed. */
  closed = 0;
  /** Requests with a non-empty `under`. */
  readonly #waits = new Map<string, DeclaredWait>();
  /** All waiting requests, oldest first. */
  #queue = new Map<string, DeclaredWait & { readonly sinceMs: number }>();
  /** Holders by resource and lease. */
  readonly #holders = new Map<string, Map<string, Holder>>();
  readonly #ages = new Map<string, CycleAge>();
  /** How long each edge has existed without a break. A cycle is as old as its youngest edge. */
  #linkAgesMs = new Map<string, number>();
  /** When each request was last in a cycle that spanned servers, also before it moved to another one. */
  readonly #lastInCycleMs = new Map<string, number>();
  /** The leases that each server had when its machine was suspended, and the last time at which it was. */
  readonly #suspends = new Map<string, { readonly leases: Set<string>; readonly atMs: number }>();

  constructor(private readonly reporter: Reporter) {}

  waits(wait: DeclaredWait): void {
    this.#queue.set(wait.id, { ...wait, sinceMs: this.reporter.nowMs - (wait.waitedMs ?? 0) });
    if (wait.waitedMs) this.#queue = new Map([...this.#queue].sort(([, a], [, b]) => a.sinceMs - b.sinceMs));
    if (wait.under.length === 0) return;
    this.#waits.set(wait.id, wait);
    if (this.#findCycle(wait) !== undefined) this.closed += 1;
  }

  /** Records that a request was answered or cancelled. */
  left(id: string): void {
    this.#rememberCycles();
    this.#queue.delete(id);
    this.#waits.delete(id);
  }

  holds(lease: string, server: string, resources: readonly string[], isShared = false): void {
    for (const resource of resources) {
      const holders = this.#holders.get(resource) ?? new Map<string, Holder>();
      const isNew = holders.get(lease)?.isSuperseded !== false;
      for (const other of holders.values()) other.isSuperseded ||= !(isShared && other.isShared);
      this.#holders.set(resource, holders.set(lease, { lease, server, isShared, isSuperseded: false }));
      const closes = (wait: DeclaredWait): boolean =>
        wait.resources.includes(resource) && this.#findCycle(wait) !== undefined;
      if (isNew && [...this.#waits.values()].some(closes)) this.closed += 1;
    }
  }

  /** Records that a lease was released or lost. */
  over(lease: string): void {
    this.#rememberCycles();
    for (const holders of this.#holders.values()) holders.delete(lease);
  }

  /** Call repeatedly while a server's machine is suspended. */
  suspended(server: string): void {
    const leases = new Set(this.#recentSuspend(server));
    for (const holder of this.#allHolders()) if (holder.server === server) leases.add(holder.lease);
    this.#suspends.set(server, { leases, atMs: this.reporter.nowMs });
  }

  /** Checks a DEADLOCK refusal. */
  refused(id: string, message: string): void {
    const wait = this.#waits.get(id);
    const sinceCycleMs = this.reporter.nowMs - (this.#lastInCycleMs.get(id) ?? Number.NEGATIVE_INFINITY);
    if (wait !== undefined && (sinceCycleMs <= REPORT_LIFETIME_MS || this.#isInCycleForItsServer(wait))) {
      this.victims += 1;
      return;
    }
    if (wait !== undefined && this.#namesLeaseEndedInSuspend(message)) return;
    const what = `${id} is in no cycle of declared waits, but was refused as a deadlock: ${message}`;
    this.reporter.report('L5/I12', what, this.reporter.nowMs, wait?.resources[0]);
  }

  /** Reports cycles that last too long. Call every `passedMs`. `isCalm`: no fault is active. */
  check(isKnown: IsKnown, isCalm: boolean, passedMs: number): void {
    const ageOf = (link: Link): number => this.#linkAgesMs.get(keyOf(link)) ?? 0;
    const links = [...this.#waits.values()].flatMap((wait) => [...this.#linksFrom(wait, isKnown, undefined)]);
    this.#linkAgesMs = new Map(links.map((link) => [keyOf(link), ageOf(link) + passedMs]));
    for (const wait of this.#waits.values()) {
      const { id, resources } = wait;
      const cycle = isKnown(id) ? this.#findCycle(wait, isKnown) : undefined;
      if (cycle === undefined) {
        this.#ages.delete(id);
        continue;
      }
      const age = this.#ages.get(id) ?? { forMs: 0, localMs: 0, isCalm };
      this.#ages.set(id, age);
      age.forMs += passedMs;
      age.isCalm &&= isCalm;
      age.localMs = isOneServer(cycle) ? age.localMs + passedMs : 0;
      const limitMs = age.isCalm || age.localMs > DETECTION_MS ? DETECTION_MS : DETECTION_AFTER_FAULTS_MS;
      if (age.forMs <= limitMs) continue;
      // The request may have passed from one cycle into another between two checks.
      const overdue = this.#findCycle(wait, isKnown, undefined, (link) => ageOf(link) > limitMs);
      if (overdue === undefined) continue;
      const what = `deadlock undetected for ${age.forMs} ms; these wait for each other: ${formatCycle(overdue)}`;
      this.reporter.report('L5/I12', what, this.reporter.nowMs - age.forMs, resources[0]);
      this.#ages.delete(id);
    }
    for (const [id, atMs] of this.#lastInCycleMs) {
      if (this.reporter.nowMs - atMs > REPORT_LIFETIME_MS) this.#lastInCycleMs.delete(id);
    }
    for (const id of this.#ages.keys()) if (!this.#waits.has(id)) this.#ages.delete(id);
  }

  /** Called before an edge disappears, because other servers learn of that only later. */
  #rememberCycles(): void {
    for (const wait of this.#waits.values()) {
      const cycle = this.#findCycle(wait);
      if (cycle !== undefined && !isOneServer(cycle)) this.#lastInCycleMs.set(wait.id, this.reporter.nowMs);
    }
  }

  /** A server that has just woken still reports such a lease, so another server can see a cycle through it. */
  #namesLeaseEndedInSuspend(message: string): boolean {
    const isHeld = (lease: string): boolean =>
      this.#allHolders().some((holder) => holder.lease === lease && !holder.isSuperseded);
    const leases = [...this.#suspends.keys()].flatMap((server) => this.#recentSuspend(server));
    return leases.some((lease) => message.includes(lease) && !isHeld(lease));
  }

  #recentSuspend(server: string): readonly string[] {
    const suspend = this.#suspends.get(server);
    return suspend && this.reporter.nowMs - suspend.atMs <= REPORT_LIFETIME_MS ? [...suspend.leases] : [];
  }

  #allHolders(): readonly Holder[] {
    return [...this.#holders.values()].flatMap((holders) => [...holders.values()]);
  }

  /** Includes the server's superseded leases: after a suspend or an eviction it cannot know that they have ended. */
  #isInCycleForItsServer(wait: DeclaredWait): boolean {
    return (this.#findCycle(wait) ?? this.#findCycle(wait, undefined, wait.server)) !== undefined;
  }

  /**
   * Finds a path from a request to a lease in its `under`. Superseded leases of the server `staleAt` hide newer ones.
   */
  #findCycle(
    first: DeclaredWait,
    counts: IsKnown = () => true,
    staleAt?: string,
    follows: (link: Link) => boolean = () => true,
  ): readonly Link[] | undefined {
    const seen = new Set([first]);
    const follow = (wait: DeclaredWait): readonly Link[] | undefined => {
      for (const link of this.#linksFrom(wait, counts, staleAt)) {
        const { lease } = link.holder;
        if (!counts(lease) || !follows(link)) continue;
        if (first.under.includes(lease)) return [link];
        for (const next of this.#waits.values()) {
          if (seen.has(next) || !next.under.includes(lease) || !counts(next.id)) continue;
          seen.add(next);
          const rest = follow(next);
          if (rest !== undefined) return [link, ...rest];
        }
      }
      return undefined;
    };
    return follow(first);
  }

  /** A reader waits for other readers only if a writer is ahead of it in its server's queue. */
  *#linksFrom(wait: DeclaredWait, counts: IsKnown, staleAt: string | undefined): Iterable<Link> {
    for (const resource of wait.resources) {
      const waitsForReaders = !wait.isShared || this.#isBehindWriter(wait, resource, counts, staleAt);
      const all = [...(this.#holders.get(resource)?.values() ?? [])];
      const stale = all.filter(({ isSuperseded, server }) => isSuperseded && server === staleAt);
      for (const holder of stale.length > 0 ? stale : all.filter(({ isSuperseded }) => !isSuperseded)) {
        if (waitsForReaders || !holder.isShared) yield { wait, resource, holder };
      }
    }
  }

  /** The server `staleAt` also counts the writers that linger there and still wait elsewhere. */
  #isBehindWriter(reader: DeclaredWait, resource: string, counts: IsKnown, staleAt: string | undefined): boolean {
    for (const { id, isShared, lingersAt, resources, server } of this.#queue.values()) {
      if (id === reader.id) break;
      const isThere = server === reader.server || (reader.server === staleAt && lingersAt?.(staleAt));
      if (!isShared && isThere && resources.includes(resource) && counts(id)) return true;
    }
    return false;
  }
}

function keyOf({ wait, resource, holder }: Link): string {
  return `${wait.id} ${resource} ${holder.lease}`;
}

function isOneServer(cycle: readonly Link[]): boolean {
  return new Set(cycle.flatMap(({ wait, holder }) => [wait.server, holder.server])).size === 1;
}

function formatCycle(cycle: readonly Link[]): string {
  const links = cycle.map(
    ({ wait, resource, holder }) =>
      `${wait.id} at ${wait.server} for ${resource}, held by ${holder.lease} at ${holder.server}`,
  );
  return links.join('; ');
}
