import { abortReason } from '../arguments/validation.js';
import { whenAborted } from '../runtime/abort-watch.js';

/** Cancels a transaction when one of its signals aborts, until the transaction must run to its end. */
export class Cancellation {
  /** The signal that has cancelled the transaction. */
  #signal: AbortSignal | undefined;
  #isDisabled = false;
  readonly #subscriptions: (() => void)[] = [];

  constructor(private readonly cancel: () => void) {}

  get isCancelled(): boolean {
    return this.#signal !== undefined;
  }

  /** Adds a signal, and throws its reason if that cancels the transaction at once. */
  watch(signal: AbortSignal | undefined): void {
    if (signal === undefined || this.#isDisabled) return;
    const onAbort = (): void => {
      this.#signal = signal;
      this.disable();
      this.cancel();
    };
    if (signal.aborted) onAbort();
    else this.#subscriptions.push(whenAborted(signal, onAbort));
    this.throwIfCancelled();
  }

  /** Ignores the signals that were added so far. */
  unwatch(): void {
    for (const unsubscribe of this.#subscriptions.splice(0)) unsubscribe();
  }

  /** Ignores all signals, including those that are added later. */
  disable(): void {
    this.#isDisabled = true;
    this.unwatch();
  }

  throwIfCancelled(): void {
    if (this.#signal !== undefined) throw abortReason(this.#signal);
  }
}
