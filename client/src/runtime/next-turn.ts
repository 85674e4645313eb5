import { SystemClock } from './system-clock.js';

const CLOCK = new SystemClock();

/**
 * Rejects with an error once the event loop has turned. A loop that catches a call's error and calls again would
 * otherwise run in microtasks alone, and starve all other work of its process.
 */
export function rejectNextTurn(error: unknown): Promise<never> {
  return new Promise((_, reject) => CLOCK.atTurnEnd(() => reject(error)));
}
