import type { BatchScript } from './script.js';
import { entryFault } from './votes.js';

const ABSENT = Object.freeze({ kind: 'absent' } as const);

/**
 * The codec of `lua/forget.lua`, which deletes a stuck lock from one Redis node for an operator. A lock is stuck if it
 * outlasts both `longerThanMs` and every lease that the node has accepted. Any other lock is `kept`, and only reported.
 * A negative `longerThanMs` deletes any lock, and infinity only reads it.
 *
 * Each `details` call consumes the reply's next value, so the order of the calls must match the script.
 */
export const forget: BatchScript<'forget'> = {
  name: 'forget',
  encode: ({ key, longerThanMs }, into) => void into.push(key, longerThanMs),
  decode(letter, details) {
    switch (letter) {
      case 'd':
        return { kind: 'forgotten', value: details.text(), expiresInMs: details.number() };
      case 'k':
        return { kind: 'kept', value: details.text(), expiresInMs: details.number() };
      case 'g':
        return ABSENT;
      default:
        return entryFault(letter, details);
    }
  },
};
