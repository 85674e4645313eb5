import { abortReason } from '../arguments/validation.js';

const WATCHES = new WeakMap<AbortSignal, AbortWatch>();

/** Shares one listener among all subscribers of a signal, because Node.js warns of a leak above ten listeners. */
class AbortWatch {
  readonly #callbacks = new Set<() => void>();
  readonly #aborted = (): void => {
    this.#end();
    for (const callback of this.#callbacks) callback();
  };

  constructor(private readonly signal: AbortSignal) {
    WATCHES.set(signal, this);
    signal.addEventListener('abort', this.#aborted);
  }

  add(callback: () => void): () => void {
    this.#callbacks.add(callback);
    return () => {
      if (this.#callbacks.delete(callback) && this.#callbacks.size === 0) this.#end();
    };
  }

  #end(): void {
    WATCHES.delete(this.signal);
    this.signal.removeEventListener('abort', this.#aborted);
  }
}

/** Subscribes to a signal that has not aborted yet. Always call the returned function to unsubscribe. */
export function whenAborted(signal: AbortSignal, callback: () => void): () => void {
  return (WATCHES.get(signal) ?? new AbortWatch(signal)).add(callback);
}

/** Settles like `pending`, or rejects with the signal's reason if it aborts meanwhile. An earlier abort is ignored. */
export function unlessAborted<T>(pending: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined || signal.aborted) return pending;
  return new Promise((resolve, reject) => {
    const unsubscribe = whenAborted(signal, () => reject(abortReason(signal)));
    Promise.resolve(pending).finally(unsubscribe).then(resolve, reject);
  });
}
