import { randomId } from '../runtime/system-random.js';
import type { Runtime } from './ports.js';

/** The maximum delay of a timer. */
const MAX_DELAY_MS = 2 ** 31 - 1;

/** A runtime that needs only web standard globals, so that it works outside Node.js. */
export const WEB_RUNTIME: Runtime = {
  nowMs: () => performance.now(),
  wallMs: () => Date.now(),
  newKey: randomId,
  after(delayMs, callback) {
    const timer = setTimeout(callback, Math.min(Math.max(0, Math.ceil(delayMs)), MAX_DELAY_MS));
    timer.unref?.();
    return { cancel: () => clearTimeout(timer) };
  },
  sleep: (delayMs, signal) =>
    new Promise((resolve) => {
      const wake = (): void => {
        clearTimeout(timer);
        signal?.removeEventListener('abort', wake);
        resolve();
      };
      const timer = setTimeout(wake, signal?.aborted ? 0 : Math.min(Math.max(0, delayMs), MAX_DELAY_MS));
      signal?.addEventListener('abort', wake);
    }),
};
