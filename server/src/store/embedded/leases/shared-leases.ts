import type { Hash, ResourceKey, SessionId } from '../../../core/names.js';
import type { LeaseRecord } from '../log/commit-log.js';

/**
 * The hash of a `placeholderRecord`. No secret has this hash, so no client can resume the record. It is part of the
 * stored format.
 */
const PLACEHOLDER_HASH = '~' as Hash;
const PLACEHOLDER_SESSION = 'all who share it' as SessionId;

/**
 * Builds the record that stands in as the holder of a resource with shared (read) leases, and so blocks exclusive
 * requests. After a restart the resource stays locked for `longestTtlMs`, which must cover every shared lease.
 */
export function placeholderRecord(newest: LeaseRecord, longestTtlMs: number): LeaseRecord {
  return {
    ...newest,
    hash: PLACEHOLDER_HASH,
    sessionId: PLACEHOLDER_SESSION,
    longestTtlMs: Math.max(newest.longestTtlMs, longestTtlMs),
  };
}

export function isPlaceholder({ hash }: LeaseRecord): boolean {
  return hash === PLACEHOLDER_HASH;
}

/** Indexes the shared leases on one resource by secret hash and by row key, a lease's own key in the lease table. */
export class SharedLeases {
  readonly #hashes = new Map<ResourceKey, Hash>();
  readonly #keys = new Map<Hash, ResourceKey>();

  get size(): number {
    return this.#hashes.size;
  }

  keys(): Iterable<ResourceKey> {
    return this.#hashes.keys();
  }

  has(key: ResourceKey): boolean {
    return this.#hashes.has(key);
  }

  /** Returns the key of the lease that matches one of the hashes. */
  keyOf(hash: Hash, others: readonly Hash[]): ResourceKey | undefined {
    const key = this.#keys.get(hash);
    if (key !== undefined || others.length === 0) return key;
    return others.map((other) => this.#keys.get(other)).find((other) => other !== undefined);
  }

  /** Adds a lease, or replaces its hash. */
  add(key: ResourceKey, hash: Hash): void {
    this.delete(key);
    this.#hashes.set(key, hash);
    this.#keys.set(hash, key);
  }

  delete(key: ResourceKey): void {
    const hash = this.#hashes.get(key);
    if (hash === undefined) return;
    this.#hashes.delete(key);
    this.#keys.delete(hash);
  }
}
