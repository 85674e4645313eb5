import type { HoldfastError } from '../errors.js';
import { MIN_STALL_MS } from '../session/stalls.js';
import type { Runtime } from './ports.js';

/** The result of waiting for tries: an answer, a transient failure, or neither if the servers stayed silent. */
interface Progress<Answer> {
  readonly answer?: Answer;
  readonly failure?: HoldfastError | undefined;
}

/**
 * The requests in flight for one hedged call. When a server is slow to extend a lock, `ServerRotation.overlap` sends
 * the same request to another server without cancelling the first; each such request is a try. The first answer or
 * non-transient error of any try decides the call.
 */
export class OpenTries<Answer> {
  readonly #cancellations: AbortController[] = [];
  readonly #decision: Promise<Progress<Answer>>;
  #resolve: (decision: Progress<Answer>) => void = () => undefined;
  #reject: (error: unknown) => void = () => undefined;
  #wasBlocked = false;

  constructor(
    private readonly runtime: Runtime,
    private readonly isTransient: (error: unknown) => error is HoldfastError,
  ) {
    this.#decision = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
  }

  /**
   * Starts tries together. Returns when the call is decided, when these tries have all failed, or when `patienceMs` has
   * passed and `awaitBudget` has allowed a further try.
   */
  async add(
    tries: readonly ((signal: AbortSignal) => Promise<Answer>)[],
    patienceMs: number,
    awaitBudget: (signal: AbortSignal) => Promise<void>,
  ): Promise<Progress<Answer>> {
    const failures = tries.map(
      (send) =>
        new Promise<HoldfastError>((fail) => {
          send(this.#newSignal()).then(
            (answer) => this.#resolve({ answer }),
            (error: unknown) => (this.isTransient(error) ? fail(error) : this.#reject(error)),
          );
        }),
    );
    const failed = Promise.all(failures).then(([failure]) => ({ failure }));
    const overdueAtMs = this.runtime.nowMs() + patienceMs;
    const progress = await this.wait(patienceMs, failed);
    this.#wasBlocked ||= this.runtime.nowMs() - overdueAtMs >= MIN_STALL_MS;
    if (progress.answer !== undefined || progress.failure !== undefined) return progress;
    return await this.#race(awaitBudget, [failed]);
  }

  /** Waits for the decision, for one of `others`, or for the time to pass. Rejects with a final error. */
  wait(timeoutMs: number, ...others: Promise<Progress<Answer>>[]): Promise<Progress<Answer>> {
    return this.#race((signal) => this.runtime.sleep(timeoutMs, signal), others);
  }

  #race(pause: (signal: AbortSignal) => Promise<void>, others: Promise<Progress<Answer>>[]): Promise<Progress<Answer>> {
    const over = new AbortController();
    const passed = pause(over.signal).then(() => ({}));
    return Promise.race([this.#decision, ...others, passed]).finally(() => over.abort());
  }

  /**
   * Cancels the tries that are still open. A blocked process lets them run to their timeouts instead: cancelling closes
   * their connections, and its next extension cannot spare the turns of the event loop that a new connection takes.
   */
  cancel(): void {
    if (this.#wasBlocked) return;
    for (const cancellation of this.#cancellations) cancellation.abort();
  }

  #newSignal(): AbortSignal {
    const cancellation = new AbortController();
    this.#cancellations.push(cancellation);
    return cancellation.signal;
  }
}
