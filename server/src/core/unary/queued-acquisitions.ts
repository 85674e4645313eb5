import type { Finish } from '../admission.js';
import type { CoreContext } from '../core-context.js';
import { type Failure, KEY_RETIRED } from '../failure.js';
import type { SessionId } from '../names.js';
import { Deadline } from '../structures/timer-queue.js';
import type { AcquireTerms, UnaryLock, WaitingCall } from './unary-lock.js';

/** How a call leaves the queue: it starts, it is refused, or (`undefined`) it ends and its caller may repeat it. */
type Exit = Finish | Failure | undefined;

/**
 * Keeps the `Acquire` calls of unary (sessionless) locks in the admission queue, where new work waits while the server
 * is busy. A call leaves when it may start, reaches its deadline or is cancelled, or when its lock key is released. The
 * lock key is the random secret that a caller sends with all calls for one lock, and `lock.id` is derived from it.
 */
export class QueuedAcquisitions {
  /** For each lock key, the functions that end its queued calls. */
  readonly #exits = new Map<SessionId, Set<(exit: Exit) => void>>();

  constructor(private readonly ctx: CoreContext) {}

  /** Queues a call whose caller has waited since `sinceMs`. The oldest call starts first. */
  wait(lock: UnaryLock, terms: AcquireTerms, call: WaitingCall, sinceMs: number, deadlineMs: number): Promise<Exit> {
    const { admission, recent, telemetry, timers } = this.ctx;
    // Overload reports count calls by client. The default name is the peer's address, whose port differs per
    // connection.
    const clientName = terms.isNamed ? terms.clientName : lock.identity || terms.clientName.replace(/:\d+$/, '');
    return new Promise((resolve) => {
      const refuse = (failure: Failure): void => {
        telemetry.failed(failure.reason);
        recent.failed(failure);
        end(failure);
      };
      const leave = admission.queues.acquire.add({
        clientName,
        sinceMs,
        size: 1,
        start: (finish) => end(finish),
        refuse,
      });
      const exits = this.#exits.get(lock.id) ?? new Set();
      const deadline = new Deadline(undefined, () => end(undefined));
      const end = (exit: Exit): void => {
        if (!exits.delete(end)) return;
        if (exits.size === 0) this.#exits.delete(lock.id);
        timers.cancel(deadline);
        // A call that starts has already been taken out of the admission queue.
        if (typeof exit !== 'function') leave();
        resolve(exit);
      };
      this.#exits.set(lock.id, exits.add(end));
      timers.set(deadline, deadlineMs);
      call.onGone(() => end(undefined));
    });
  }

  /** Ends the queued calls of a key that a `Release` has overtaken. */
  release(id: SessionId): void {
    for (const end of this.#exits.get(id) ?? []) end(KEY_RETIRED);
  }
}
