import type { CoreContext } from '../core-context.js';
import type { LeaseRequest } from '../model/lease-request.js';
import { SHARED } from '../model/lock-kind.js';
import { type Hash, type ResourceKey, slotKey } from '../names.js';
import { type HolderRecord, holdersOf } from '../ports/inspection.js';
import { Deadline } from '../structures/timer-queue.js';

/** Delays the first sweep, because a request at the front of its queue replaces its grant by itself. */
const FIRST_PAUSE_MS = 100;
/** The pause between sweeps doubles up to this limit. */
const LONGEST_PAUSE_MS = 800;
/** How long sweeps continue. The previous server may go on granting until it notices that the client has left. */
const SWEPT_FOR_MS = 15_000;
/** The limit on hashes in one release entry. */
const MAX_HASHES = 256;
/**
 * Only this many of a semaphore's lowest slots are released without a read, because many clients may reconnect at once.
 */
export const MAX_BLIND_RELEASES = 32;

interface Sweep {
  /** Per request, the hashes of the secrets that its client replaced without having received a grant. */
  readonly replaced: Map<LeaseRequest, readonly Hash[]>;
  readonly due: Deadline<ResourceKey>;
  /** When the latest request was added. */
  sinceMs: number;
}

/**
 * Releases orphans: grants that another server made while their client was leaving it, and that the client never
 * received. The request would find its orphan on reaching the front of the queue, but the waiters ahead of it would be
 * blocked for a whole TTL. So this server repeatedly releases whatever is stored under the request's earlier secrets (a
 * sweep). That is safe: by listing the request as open (unanswered) on reconnecting, the client declares that it relies
 * on none of them, and it receives grants under its newest secret only.
 */
export class OrphanedGrants {
  readonly #sweeps = new Map<ResourceKey, Sweep>();

  constructor(private readonly ctx: CoreContext) {}

  /** Schedules sweeps for a request resumed as open. */
  track(request: LeaseRequest): void {
    const hashes = request.earlierHashes.filter((hash) => hash !== request.hash);
    if (hashes.length === 0) return;
    const soonMs = this.ctx.nowMs() + FIRST_PAUSE_MS;
    for (const { resource } of request.places) {
      const sweep = this.#sweepOf(resource.key);
      sweep.replaced.set(request, hashes);
      sweep.sinceMs = this.ctx.nowMs();
      if (!sweep.due.isPending || sweep.due.atMs > soonMs) this.ctx.timers.set(sweep.due, soonMs);
    }
  }

  #sweepOf(key: ResourceKey): Sweep {
    const known = this.#sweeps.get(key);
    if (known !== undefined) return known;
    const sweep: Sweep = { replaced: new Map(), due: new Deadline(key, () => this.#begin(key, sweep)), sinceMs: 0 };
    this.#sweeps.set(key, sweep);
    return sweep;
  }

  /** A large semaphore is read first, to find the orphans beyond the slots that are always released. */
  #begin(key: ResourceKey, sweep: Sweep): void {
    if (![...sweep.replaced.keys()].some(({ use }) => use.kind === 'permit' && use.of > MAX_BLIND_RELEASES)) {
      this.#run(key, sweep, []);
      return;
    }
    void holdersOf(this.ctx.ports.store.inspection, key).then((answer) => {
      if (this.#sweeps.get(key) === sweep) this.#run(key, sweep, answer.kind === 'known' ? answer.holders : []);
    });
  }

  /** Sweeps for all waiters of a resource together, because a store serialises the calls for one resource. */
  #run(key: ResourceKey, sweep: Sweep, holders: readonly HolderRecord[]): void {
    this.ctx.timers.cancel(sweep.due);
    const [exclusive, shared]: [Hash[], Hash[]] = [[], []];
    // How many of a semaphore's lowest slots to release; stays 0 for a lock.
    let permits = 0;
    for (const [request, hashes] of sweep.replaced) {
      const { lease, state, use } = request;
      if (state !== 'waiting' && state !== 'acquiring') sweep.replaced.delete(request);
      // The request's own grant call finds an orphan, unless that is in another semaphore slot.
      if (state === 'acquiring' || (lease !== undefined && use.kind !== 'permit')) continue;
      if (use.kind === 'permit') permits = Math.max(permits, Math.min(use.of, MAX_BLIND_RELEASES));
      (use === SHARED ? shared : exclusive).push(...hashes);
    }
    const records = permits === 0 ? [key] : Array.from({ length: permits }, (_, slot) => slotKey(key, slot));
    for (const record of records) this.#release(record, exclusive, false);
    const orphaned = new Set(exclusive);
    for (const { hashes, resource } of holders) {
      this.#release(
        resource,
        hashes.filter((hash) => orphaned.has(hash)),
        false,
      );
    }
    this.#release(key, shared, true);
    const nowMs = this.ctx.nowMs();
    const sweptMs = nowMs - sweep.sinceMs;
    if (sweep.replaced.size === 0 || sweptMs > SWEPT_FOR_MS) this.#sweeps.delete(key);
    else this.ctx.timers.set(sweep.due, nowMs + Math.min(FIRST_PAUSE_MS + sweptMs, LONGEST_PAUSE_MS));
  }

  #release(resource: ResourceKey, all: readonly Hash[], isShared: boolean): void {
    for (let from = 0; from < all.length; from += MAX_HASHES) {
      const entry = { resource, hashes: all.slice(from, from + MAX_HASHES), token: undefined };
      this.ctx.store.release(isShared ? { ...entry, mode: 'shared' } : entry, (answer) => {
        if (answer === 'released') this.ctx.onKeyFreed(resource);
      });
    }
  }
}
