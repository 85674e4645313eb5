import type { Court } from './terms.js';

/** A request that was made under leases, which are not given back before it has its answer. */
export interface DeclaredWait {
  /** Like no other's. */
  readonly id: string;
  /** Where its client told of it. */
  readonly server: string;
  readonly resources: readonly string[];
  readonly under: readonly string[];
}

interface Holder {
  readonly lease: string;
  readonly server: string;
}

/** One request of a circle, and who has what it waits for. */
interface Link {
  readonly wait: DeclaredWait;
  readonly resource: string;
  readonly holder: Holder;
}

/** Whether a request or a lease is known to the server that its client is connected to. */
export type IsKnown = (id: string) => boolean;

/** Since when a circle has stood through a request, and whether everything was as it should be all the while. */
interface Stand {
  forMs: number;
  isCalm: boolean;
}

/** A second is promised; the rest is for the last look at it. */
const LONGEST_MS = 1_250;
/** Servers look for circles that lead over several of them again and again, at last every 10 s: messages may have been lost. */
const LONGEST_UNHEARD_MS = 11_000;
/** So late may one server hear what has ended at another one. */
const LATEST_NEWS_MS = 1_000;

/**
 * L5: whoever is refused for a deadlock is part of a circle of declared waits at that moment, and no such circle stands for long:
 * request, resource, the lease that has it, a request under that lease, and so on to a lease that the first one was made under.
 *
 * Knows what servers have been told and have said, so that it judges them by nothing that was still on its way to the first of them.
 */
export class WaitCircles {
  /** Refusals that were right. */
  victims = 0;
  /** Circles that closed. */
  closed = 0;
  readonly #waits = new Map<string, DeclaredWait>();
  /** Of each resource the last lease that was granted, while nobody has said that it is over. */
  readonly #holders = new Map<string, Holder>();
  /** Leases that had something before it was granted once more, and of which nobody has said since that they are over. */
  readonly #overtaken = new Map<string, Set<string>>();
  /** Of such leases, the server that has them. */
  readonly #overtakenAt = new Map<string, string>();
  readonly #stands = new Map<string, Stand>();
  /** When requests were last part of a circle that led over several servers. */
  readonly #latelyMs = new Map<string, number>();

  constructor(private readonly court: Court) {}

  waits(wait: DeclaredWait): void {
    if (wait.under.length === 0) return;
    this.#waits.set(wait.id, wait);
    if (this.#circleOf(wait) !== undefined) this.closed += 1;
  }

  /** It was answered, or given up. */
  left(id: string): void {
    if (!this.#waits.has(id)) return;
    this.#remember();
    this.#waits.delete(id);
    this.#latelyMs.delete(id);
  }

  holds(lease: string, server: string, resources: readonly string[]): void {
    for (const resource of resources) {
      const { lease: before, server: beforeAt = '' } = this.#holders.get(resource) ?? {};
      const isNew = before !== lease;
      if (before !== undefined && isNew) {
        this.#overtaken.set(before, (this.#overtaken.get(before) ?? new Set()).add(resource));
        this.#overtakenAt.set(before, beforeAt);
      }
      this.#holders.set(resource, { lease, server });
      const closes = (wait: DeclaredWait): boolean =>
        wait.resources.includes(resource) && this.#circleOf(wait) !== undefined;
      if (isNew && [...this.#waits.values()].some(closes)) this.closed += 1;
    }
  }

  /** Given back, or lost. */
  over(lease: string): void {
    this.#overtaken.delete(lease);
    this.#overtakenAt.delete(lease);
    const resources = [...this.#holders].flatMap(([resource, holder]) => (holder.lease === lease ? [resource] : []));
    if (resources.length > 0) this.#remember();
    for (const resource of resources) this.#holders.delete(resource);
  }

  /** Refused, because it waits for itself. */
  refused(id: string, message: string): void {
    const wait = this.#waits.get(id);
    // Where a node has lost keys two leases may have one resource, which is judged elsewhere. The server of the first cannot know.
    const isAgain = wait?.under.some((lease) => wait.resources.some((name) => this.#overtaken.get(lease)?.has(name)));
    const isRight =
      wait !== undefined && (isAgain === true || this.#circleOf(wait) !== undefined || this.#seemsCircle(wait));
    if (isRight || this.court.nowMs - (this.#latelyMs.get(id) ?? Number.NEGATIVE_INFINITY) <= LATEST_NEWS_MS) {
      this.victims += 1;
      return;
    }
    const what = `${id} is part of no circle of declared waits, and was refused for one: ${message}`;
    this.court.accuse('L5/I12', what, this.court.nowMs, wait?.resources[0]);
  }

  /** To be called every `passedMs`. `isCalm`: nothing is the matter, so that servers hear each other. */
  look(isKnown: IsKnown, isCalm: boolean, passedMs: number): void {
    for (const wait of this.#waits.values()) {
      const { id, resources } = wait;
      const circle = isKnown(id) ? this.#circleOf(wait, isKnown) : undefined;
      if (circle === undefined) {
        this.#stands.delete(id);
        continue;
      }
      const stand = this.#stands.get(id) ?? { forMs: 0, isCalm };
      this.#stands.set(id, stand);
      stand.forMs += passedMs;
      const isHeard = isOneServer(circle) || (stand.isCalm && isCalm);
      if (!isCalm) stand.isCalm = false;
      if (stand.forMs <= (isHeard ? LONGEST_MS : LONGEST_UNHEARD_MS)) continue;
      const what = `nobody was refused for ${stand.forMs} ms though these wait for each other: ${inWords(circle)}`;
      this.court.accuse('L5/I12', what, this.court.nowMs - stand.forMs, resources[0]);
      this.#stands.delete(id);
    }
    for (const id of this.#stands.keys()) if (!this.#waits.has(id)) this.#stands.delete(id);
  }

  /** Something is about to end, of which other servers do not hear at once. */
  #remember(): void {
    for (const wait of this.#waits.values()) {
      const circle = this.#circleOf(wait);
      if (circle !== undefined && !isOneServer(circle)) this.#latelyMs.set(wait.id, this.court.nowMs);
    }
  }

  /** By the leases that its server still counts as held: one that has slept has not seen them run out. */
  #seemsCircle(wait: DeclaredWait): boolean {
    const holders = new Map(this.#holders);
    for (const [lease, server] of this.#overtakenAt) {
      if (server !== wait.server) continue;
      for (const resource of this.#overtaken.get(lease) ?? []) holders.set(resource, { lease, server });
    }
    return this.#circleOf(wait, undefined, holders) !== undefined;
  }

  /** What leads from a request to a lease that it was made under. */
  #circleOf(first: DeclaredWait, counts: IsKnown = () => true, holders = this.#holders): readonly Link[] | undefined {
    const seen = new Set([first]);
    const follow = (wait: DeclaredWait): readonly Link[] | undefined => {
      for (const resource of wait.resources) {
        const holder = holders.get(resource);
        if (holder === undefined || !counts(holder.lease)) continue;
        const link = { wait, resource, holder };
        if (first.under.includes(holder.lease)) return [link];
        for (const next of this.#waits.values()) {
          if (seen.has(next) || !next.under.includes(holder.lease) || !counts(next.id)) continue;
          seen.add(next);
          const rest = follow(next);
          if (rest !== undefined) return [link, ...rest];
        }
      }
      return undefined;
    };
    return follow(first);
  }
}

function isOneServer(circle: readonly Link[]): boolean {
  return new Set(circle.flatMap(({ wait, holder }) => [wait.server, holder.server])).size === 1;
}

function inWords(circle: readonly Link[]): string {
  const links = circle.map(
    ({ wait, resource, holder }) =>
      `${wait.id} at ${wait.server} for ${resource}, which ${holder.lease} has at ${holder.server}`,
  );
  return links.join('; ');
}
