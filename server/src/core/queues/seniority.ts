import { SLACK_MS, TIE_MS } from '../time/timing.js';

/**
 * By how much a waiter must be older than a request to go before it. ../acquire/README.md shows each margin in
 * an example.
 */
export const MARGIN_MS = {
  /** Within one server's queue, and for a writer or a reservation at another server: any difference counts. */
  exact: 0,
  /** For other remote waiters. A request this much younger may pass them, which saves moving a busy lock around. */
  slack: SLACK_MS,
  /** For choosing the server that asks for a free lock. If ages are closer than this, all ask and the store decides. */
  tie: TIE_MS,
} as const;

export type Margin = keyof typeof MARGIN_MS;

/**
 * Whether a waiter has waited longer than a request, and so goes first (L2, fairness). This is the only comparison of
 * two waits in the core. Both times say when a wait began, on this server's clock.
 */
export function goesBefore(waiterSinceMs: number, requestSinceMs: number, margin: Margin): boolean {
  return waiterSinceMs < requestSinceMs - MARGIN_MS[margin];
}
