import type { Timer } from '../session/ports.js';
import type { Runtime } from './ports.js';

/** A call may need a turn of the event loop each to resolve a name, connect, shake hands, write and read. */
const TURNS = 5;

/**
 * Calls back after `timeoutMs`, but not before the event loop has turned several times. After a long synchronous step,
 * timers run before input is read, so a single timer would cancel a call whose answer has already arrived.
 */
export function startCallTimeout(runtime: Runtime, timeoutMs: number, expire: () => void): Timer {
  const startMs = runtime.nowMs();
  const partMs = timeoutMs / TURNS;
  let timer: Timer;
  const wait = (part: number): void => {
    const delayMs = Math.min(partMs, startMs + part * partMs - runtime.nowMs());
    timer = runtime.after(Math.max(1, delayMs), part === TURNS ? expire : () => wait(part + 1));
  };
  wait(1);
  return { cancel: () => timer.cancel() };
}
