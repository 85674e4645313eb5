import { SystemClock } from '../runtime/system-clock.js';

const PATIENCE_MS = 10_000;
const CLOCK = new SystemClock();
const REMEDY =
  'Use `fence` or `fencedTransaction` in every writer, so that PostgreSQL ends such a transaction. ' +
  'To end it now, see "A blocked guard" in the runbook.';

/** Warns once that the guard of these names is blocked, unless the returned function is called in time. */
export function warnIfBlocked(names: Iterable<string>): () => void {
  let isWaiting = true;
  const warn = (): void => {
    if (!isWaiting) return;
    const text =
      `guard blocked: waited ${PATIENCE_MS / 1_000} s for ${JSON.stringify([...names])}, ` +
      'probably because an earlier holder is frozen inside its transaction';
    process.emitWarning(text, { code: 'HOLDFAST_GUARD_BLOCKED', detail: REMEDY });
  };
  // If this process was frozen itself, the timer runs before the database's answer is read.
  const timer = CLOCK.after(PATIENCE_MS, () => CLOCK.atTurnEnd(warn));
  return () => {
    isWaiting = false;
    timer.cancel();
  };
}
