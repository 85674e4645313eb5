import { SystemClock } from '../../runtime/system-clock.js';
import { InterruptedError } from '../errors.js';
import type { SignalTrap } from './signal-trap.js';

/** How long to keep waiting for the server after a signal that arrives while no command is running. */
const INTERRUPT_GRACE_MS = 2_000;
/** The longer wait after a first signal before the command starts: the server may have to undo the key's record. */
const CANCEL_GRACE_MS = 8_000;

/** Cancels a call that records a command's outcome when a signal arrives, and bounds the wait for that call. */
export class Interruption {
  readonly abort = new AbortController();
  readonly #overdue: Promise<never>;

  constructor(signals: SignalTrap, hasStarted: () => boolean) {
    this.#overdue = new Promise((_, reject) => {
      signals.onTerminating = (signal) => {
        const error = new InterruptedError(signal);
        const graceMs = hasStarted() || this.abort.signal.aborted ? INTERRUPT_GRACE_MS : CANCEL_GRACE_MS;
        this.abort.abort(error);
        new SystemClock().after(graceMs, () => reject(error));
      };
    });
  }

  /** Rejects with `InterruptedError` if `call` outlasts the grace period after a signal. */
  race<T>(call: Promise<T>): Promise<T> {
    return Promise.race([call, this.#overdue]);
  }
}
