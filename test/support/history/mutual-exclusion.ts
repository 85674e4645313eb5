import type { Write } from './accepted-writes.js';
import { type Actor, type Grant, type Hold, type HoldsMayOverlap, microseconds, type Reporter } from './types.js';

/** Two conflicting holds that overlap in time. */
interface Overlap {
  readonly holds: readonly [Hold, Hold];
  readonly sinceMs: number;
  /** When the overlap ends, unless a lease is released or extended. */
  untilMs: number;
}

/**
 * Checks I3: two holds of one resource never overlap unless both are shared. A hold lasts from the grant until its
 * deadline, its release or a reported loss. An overlap can begin only at a grant or an extension, so checking at those
 * moments is enough.
 */
export class MutualExclusion {
  /** The number of overlaps that a documented limitation allows. */
  excused = 0;
  /** The total duration of all finished overlaps. */
  overlapMs = 0;
  readonly #byGrant = new Map<Grant, Hold>();
  readonly #byResource = new Map<string, Set<Hold>>();
  readonly #byClient = new Map<Actor, Set<Hold>>();
  readonly #overlaps = new Set<Overlap>();

  constructor(
    private readonly reporter: Reporter,
    private readonly holdsMayOverlap: HoldsMayOverlap,
    private readonly checkHold: (hold: Hold) => void = () => undefined,
  ) {}

  get holds(): Iterable<Hold> {
    return this.#byGrant.values();
  }

  get(grant: Grant): Hold | undefined {
    return this.#byGrant.get(grant);
  }

  /** Whether the writer's lease is still valid by its own clock. */
  isHeldBy({ resource, token, writer }: Write): boolean {
    const all = [...(this.#byResource.get(resource) ?? [])];
    return all.some(({ client, grant }) => client.name === writer && grant.token === token && grant.remainingMs() > 0);
  }

  /** Returns when the oldest current hold of a resource began. */
  sinceMs(resource: string): number | undefined {
    const active = [...(this.#byResource.get(resource) ?? [])].filter(({ grant }) => grant.remainingMs() > 0);
    return active.length === 0 ? undefined : Math.min(...active.map(({ sinceMs }) => sinceMs));
  }

  begin(hold: Hold): void {
    this.#byGrant.set(hold.grant, hold);
    entry(this.#byResource, hold.resource).add(hold);
    entry(this.#byClient, hold.client).add(hold);
    this.#poll(hold);
  }

  end(hold: Hold): void {
    this.#byGrant.delete(hold.grant);
    this.#byResource.get(hold.resource)?.delete(hold);
    this.#byClient.get(hold.client)?.delete(hold);
    for (const overlap of this.#overlaps) if (overlap.holds.includes(hold)) this.#close(overlap);
  }

  endAll(client: Actor): readonly Hold[] {
    const all = [...(this.#byClient.get(client) ?? [])];
    for (const hold of all) this.end(hold);
    this.#byClient.delete(client);
    return all;
  }

  /** Checks all holds of a client for overlaps. */
  check(client: Actor): void {
    for (const hold of this.#byClient.get(client) ?? []) this.#poll(hold);
  }

  finish(): void {
    for (const overlap of this.#overlaps) this.#close(overlap, overlap.untilMs);
  }

  #poll(own: Hold): void {
    this.checkHold(own);
    const rivals = this.#byResource.get(own.resource);
    if (rivals === undefined || rivals.size < 2) return;
    const ownMs = own.grant.remainingMs();
    if (ownMs <= 0) return;
    for (const other of rivals) {
      const isNone = other === own || (own.grant.isShared === true && other.grant.isShared === true);
      const bothMs = isNone ? 0 : Math.min(ownMs, other.grant.remainingMs());
      if (bothMs > 0) this.#recordOverlap(own, other, bothMs);
    }
  }

  #recordOverlap(own: Hold, other: Hold, forMs: number): void {
    const { nowMs } = this.reporter;
    const untilMs = nowMs + forMs;
    for (const overlap of this.#overlaps) {
      if (!overlap.holds.includes(own) || !overlap.holds.includes(other)) continue;
      overlap.untilMs = Math.max(overlap.untilMs, untilMs);
      return;
    }
    this.#overlaps.add({ holds: [own, other], sinceMs: nowMs, untilMs });
    if (this.holdsMayOverlap(own.resource, forMs)) {
      this.excused += 1;
      return;
    }
    const tokens = `${own.grant.token} and ${other.grant.token}`;
    const pair = `${own.client.name} and ${other.client.name} both hold ${own.resource} (${tokens})`;
    const what = `${pair} for up to ${microseconds(forMs)}`;
    this.reporter.report('S1/I3', what, Math.min(own.sinceMs, other.sinceMs), own.resource);
  }

  #close(overlap: Overlap, nowMs = this.reporter.nowMs): void {
    this.#overlaps.delete(overlap);
    this.overlapMs += Math.max(0, Math.min(nowMs, overlap.untilMs) - overlap.sinceMs);
  }
}

function entry<K>(map: Map<K, Set<Hold>>, key: K): Set<Hold> {
  const found = map.get(key) ?? new Set<Hold>();
  map.set(key, found);
  return found;
}
