import type { Hash } from '../../server/src/core/names.js';
import {
  type LockValue,
  lockValue,
  type NodeAcquireEntry,
  type NodeHandOffEntry,
} from '../../server/src/store/redlock/coordinator/nodes/redis-node.js';

/** Builds a hash by repeating two digits. */
export function hashOf(digits: string): Hash {
  return digits.repeat(16) as Hash;
}

export const TTL_MS = 30_000;
let last = 0;

/** A token near the clock of this machine, greater than every one before. */
export function nextToken(offsetMs = 0): number {
  last = Math.max(last + 1, Date.now() * 1_000);
  return last + offsetMs * 1_000;
}

export function nextValue(hash = hashOf('a1')): LockValue {
  return lockValue(hash, nextToken());
}

export function nodeEntry(key: string, value: LockValue, more: Partial<NodeAcquireEntry> = {}): NodeAcquireEntry {
  return { key, value, expiryMs: TTL_MS, earlierHashes: [], waits: false, ...more };
}

export function passing(key: string, from: readonly LockValue[], value: LockValue): NodeHandOffEntry {
  return { key, from, value, expiryMs: TTL_MS };
}

export function tokenOf(value: string): number {
  return Number(value.slice(value.lastIndexOf(':') + 1));
}

export const ballotKey = (key: string): string => `${key}\u0000b`;
export const wantKey = (key: string): string => `${key}\u0000w`;
/** Returns a bookkeeping key of the test cluster. */
export const bookkeeping = (name: string): string => `holdfast\u0000main\u0000${name}`;
