import type { Clock, Timer } from '../ports/clock.js';

/** A stall of any length uses up only one of this many parts of a timeout. */
const PARTS = 4;

/**
 * Calls back when a peer has had `timeoutMs` to reply. After a stall of this process, timers fire while the reply is
 * still unread, so a plain timer would blame the peer. This one runs in consecutive parts, and lets the event loop read
 * its input before it expires. Never use it for the validity of a lease.
 */
export function replyTimeout(clock: Pick<Clock, 'after' | 'atTurnEnd'>, timeoutMs: number, expired: () => void): Timer {
  let partsLeft = PARTS;
  let isCancelled = false;
  const onPartOver = (): void => {
    partsLeft -= 1;
    if (partsLeft > 0) timer = clock.after(timeoutMs / PARTS, onPartOver);
    else clock.atTurnEnd(() => void (isCancelled || expired()));
  };
  let timer = clock.after(timeoutMs / PARTS, onPartOver);
  return {
    cancel: () => {
      isCancelled = true;
      timer.cancel();
    },
  };
}
