import { packedValues } from './release.js';
import { type BatchScript, packedKeys } from './script.js';
import { extendVote, wholeMs } from './votes.js';

/**
 * The codec of `lua/adopt.lua`, which extends a lease on one Redis node and moves it to a new secret, as when a client
 * resumes its session. A stored value contains the hash of the secret, so the node replaces any of the lease's earlier
 * values (`presented`) with `value`. For a lock without a session, `keyId` is the id of the owner's proof of ownership.
 * A node that has seen a release with that id refuses, so that a delayed request cannot revive the lock.
 */
export const adopt: BatchScript<'adopt'> = {
  name: 'adopt',
  encode: (entry, into) =>
    void into.push(
      packedKeys(entry),
      entry.value,
      wholeMs(entry.expiryMs),
      packedValues(entry.presented),
      entry.metadata ?? '',
      entry.keyId ?? '',
    ),
  decode: extendVote,
};
