import { type Hash, sealedHash } from '../names.js';
import type { HolderRecord } from '../ports/index.js';

/** For each list of holders, the positions of its records by sealed hash. */
const indexes = new WeakMap<readonly HolderRecord[], ReadonlyMap<Hash, readonly number[]>>();

/**
 * Returns the records under any of the hashes, including revoked ones, in the order of the list. Thousands of readers
 * can share one read of their name, so a list is indexed at its first search.
 */
export function recordsUnder(holders: readonly HolderRecord[], hashes: readonly Hash[]): readonly HolderRecord[] {
  const index = indexes.getOrInsertComputed(holders, indexByHash);
  const positions = new Set(hashes.flatMap((hash) => index.get(sealedHash(hash)) ?? []));
  return [...positions].sort((one, other) => one - other).flatMap((position) => holders[position] ?? []);
}

function indexByHash(holders: readonly HolderRecord[]): ReadonlyMap<Hash, readonly number[]> {
  const index = new Map<Hash, number[]>();
  for (const [position, { hashes }] of holders.entries()) {
    for (const hash of hashes) index.getOrInsert(sealedHash(hash), []).push(position);
  }
  return index;
}
