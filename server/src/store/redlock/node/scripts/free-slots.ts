import type { BatchScript } from './script.js';

/**
 * The codec of `lua/free-slots.lua`, which reports `1` (free) or `0` for each slot (permit) of a semaphore. `of` is the
 * number of slots.
 */
export const freeSlots: BatchScript<'free_slots'> = {
  name: 'free_slots',
  encode: ({ key, of, waits }, into) => void into.push(key, of, Number(waits)),
  decode: (_letter, details) => ({ kind: 'ok', free: details.text() }),
};
