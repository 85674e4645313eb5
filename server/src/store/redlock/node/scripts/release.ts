import type { BatchScript } from './script.js';
import { entryFault } from './votes.js';

const RELEASED = Object.freeze({ kind: 'released', wanted: false } as const);
const WANTED = Object.freeze({ kind: 'released', wanted: true } as const);
const GONE = Object.freeze({ kind: 'gone' } as const);

/**
 * The codec of `lua/release.lua`, which releases leases and undoes failed acquires on one Redis node. The node deletes
 * the lock if it has one of the `values`. Otherwise it votes `gone` and refuses fencing tokens up to `tombstone` from
 * then on, in case the acquire is still on its way. `wanted` means that another server waits for the lock.
 *
 * `waits` keeps this server's wait marker. For a lock without a session, `retires` is the id of the owner's proof of
 * ownership, which the node then refuses for a while.
 */
export const release: BatchScript<'release'> = {
  name: 'release',
  encode: ({ key, values, tombstone, waits, retires = '' }, into) =>
    void into.push(key, packedValues(values), tombstone, waits ? 1 : 0, retires),
  decode(letter, details) {
    switch (letter) {
      case 'r':
        return RELEASED;
      case 'w':
        return WANTED;
      case 'g':
        return GONE;
      default:
        return entryFault(letter, details);
    }
  },
};

/** Packs a single value, the common case, without an array around it. */
export function packedValues(values: readonly string[]): string | readonly string[] {
  const [first] = values;
  return values.length === 1 && first !== undefined ? first : values;
}
