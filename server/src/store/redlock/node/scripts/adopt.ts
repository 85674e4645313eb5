import { packedValues } from './release.js';
import { type BatchScript, packedKeys } from './script.js';
import { extendVote, wholeMs } from './votes.js';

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
