import type { Hash } from '../../../core/names.js';
import type { LeaseLocks } from './nodes/redis-node.js';

/** Beyond this the oldest lease is dropped. A repair of it may then lack metadata, or outlive its release. */
const MAX_KEPT = 100_000;
const SWEEP_EVERY_MS = 1_000;

/** What the rounds that extend one lease share. */
export interface TrackedLease {
  /** The lease was released or resumed under another secret, so earlier rounds must not repair it. */
  over: boolean;
  /** When the latest grant or extension expires. */
  untilMs: number;
  /** The holder metadata, which a repair restores with the lock. */
  metadata: string | undefined;
  /** For a unary lock: its Redis keys, and the id under which the first of them records its release. */
  unary?: LeaseLocks & { readonly keyId?: string | undefined };
}

/**
 * Remembers the leases that this server granted or extends, for repairs. A repair restores a lease on a Redis node that
 * reported it missing during an extension. That report can arrive after the release, and must then be ignored: the
 * repair would block the lock on that node until the lease expires.
 */
export class TrackedLeases {
  readonly #byHash = new Map<Hash, TrackedLease>();
  #nextSweepMs = 0;

  /** Records a grant, or the start of an extension. */
  extended(hash: Hash, untilMs: number, nowMs: number, metadata?: string): TrackedLease {
    // Deleting and setting again moves the lease to the end of the map, so the least recently extended comes first.
    const known = this.#byHash.get(hash);
    this.#byHash.delete(hash);
    if (known === undefined) this.#makeRoom(nowMs);
    const lease = known ?? { over: false, untilMs, metadata };
    lease.metadata = metadata ?? lease.metadata;
    lease.untilMs = Math.max(lease.untilMs, untilMs);
    this.#byHash.set(hash, lease);
    return lease;
  }

  get(hash: Hash): TrackedLease | undefined {
    return this.#byHash.get(hash);
  }

  /** Records that a lease was released or lost. */
  ended(hash: Hash): void {
    const lease = this.#byHash.get(hash);
    if (lease === undefined) return;
    lease.over = true;
    this.#byHash.delete(hash);
  }

  /** Drops expired leases from the front of the map, and the oldest lease if the map is full. */
  #makeRoom(nowMs: number): void {
    if (nowMs < this.#nextSweepMs && this.#byHash.size < MAX_KEPT) return;
    this.#nextSweepMs = nowMs + SWEEP_EVERY_MS;
    for (const [hash, { untilMs }] of this.#byHash) {
      if (untilMs >= nowMs && this.#byHash.size < MAX_KEPT) return;
      this.#byHash.delete(hash);
    }
  }
}
