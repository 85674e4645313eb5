import { throwIfAborted } from '../arguments/validation.js';
import { InProgressError } from '../errors.js';
import { DEFAULT_WAIT_MS } from '../once/outage-wait.js';
import { SystemClock } from '../runtime/system-clock.js';
import type { Runner } from './idempotent-calls.js';

const CLOCK = new SystemClock();

/**
 * Lets the copy of a running call wait for that call's answer. A hedging caller would take a refusal for the outcome,
 * and cancel the first call. Unlike `waitMs`, this still reports an outage at once, so that the caller can go elsewhere.
 */
export function awaitingFirstCall<Scope>(runner: Runner<Scope, unknown>): Runner<Scope, unknown> {
  // The copies of one key wait in a line. Only the first of them polls, so that the pool stays free for other calls.
  const lastInLine = new Map<string, Promise<void>>();
  return {
    async once(key, options, work) {
      const endMs = CLOCK.nowMs() + DEFAULT_WAIT_MS;
      let hasStarted = false;
      let leaveLine = (): void => undefined;
      const start = (scope: Scope): unknown => {
        hasStarted = true;
        leaveLine();
        return work(scope);
      };
      try {
        if (!lastInLine.has(key)) return await runner.once(key, options, start);
      } catch (error) {
        if (hasStarted || !(error instanceof InProgressError) || error.reason === 'STORE_UNAVAILABLE') throw error;
      }
      const ahead = lastInLine.get(key);
      const place = new Promise<void>((resolve) => {
        leaveLine = resolve;
      });
      lastInLine.set(key, place);
      try {
        await ahead;
        throwIfAborted(Reflect.get(options, 'signal'));
        const waiting = { ...options, waitMs: Math.max(0, Math.ceil(endMs - CLOCK.nowMs())) };
        return await runner.once(key, waiting, start);
      } finally {
        leaveLine();
        if (lastInLine.get(key) === place) lastInLine.delete(key);
      }
    },
  };
}
