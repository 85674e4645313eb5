import type { HandOffVote } from '../../coordinator/nodes/redis-node.js';
import { packedValues } from './release.js';
import type { BatchScript } from './script.js';
import { AHEAD, BEHIND, type Details, entryFault, low, tokenDigits, wholeMs } from './votes.js';

/**
 * `swapped`: the node replaced the old holder's value. `fresh`: the lock was free there. `wanted`: another server waits
 * for the lock too.
 */
const ok = (how: 'swapped' | 'fresh', wanted: boolean): HandOffVote => Object.freeze({ kind: 'ok', how, wanted });
const VOTES: Readonly<Record<string, HandOffVote>> = {
  s: ok('swapped', false),
  S: ok('swapped', true),
  f: ok('fresh', false),
  F: ok('fresh', true),
  h: Object.freeze({ kind: 'held' }),
  a: AHEAD,
  b: BEHIND,
};

/**
 * The codec of `lua/hand-off.lua`, which passes a lock from its holder to the next waiter on one Redis node. The node
 * stores `value` (`hash:token`) unless the lock has a value that is not among the old holder's, `from` (`held`). It
 * also refuses a token that does not exceed the highest one accepted for the lock (`low`), or that is too far from its
 * clock (`ahead`, `behind`). If the old holder had no session, `retires` is the id of its proof of ownership, which the
 * node then refuses for a while.
 */
export const handOff: BatchScript<'hand_off'> = {
  name: 'hand_off',
  encode: ({ key, value, expiryMs, from, metadata = '', retires = '' }, into) =>
    void into.push(key, value, wholeMs(expiryMs), tokenDigits(value), packedValues(from), metadata, retires),
  decode: (letter: string, details: Details) =>
    VOTES[letter] ?? (letter === 'l' ? low(details) : entryFault(letter, details)),
};
