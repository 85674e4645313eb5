import { FIRST_BACK_OFF_MS, MAX_BACK_OFF_MS } from './timing.js';

/** Exponential backoff: doubles up to `maxMs`, then subtracts up to half so that servers do not retry in step. */
function exponentialMs(firstMs: number, maxMs: number, doublings: number, jitter: number): number {
  return Math.min(maxMs, firstMs * 2 ** doublings) * (1 - jitter / 2);
}

/**
 * Returns the delay before retrying a held resource, whose release by another server may go unannounced.
 *
 * @param refusals consecutive refusals, from 1
 * @param unit a random number in [0, 1)
 */
export function backOffMs(refusals: number, unit: number): number {
  return exponentialMs(FIRST_BACK_OFF_MS, MAX_BACK_OFF_MS, refusals - 1, unit);
}

/** Returns the delay before reconnecting to a store, given the number of consecutive failures. */
export function reconnectDelayMs(failures: number, random: { unit(): number }, maxMs = 5_000): number {
  return exponentialMs(50, maxMs, failures, 1 - random.unit());
}
