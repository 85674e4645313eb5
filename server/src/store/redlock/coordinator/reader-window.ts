import type { AcquireAnswer, AcquireEntry, Answered } from '../../../core/ports/index.js';

const MAX_IN_FLIGHT = 64;

interface Queued {
  readonly request: AcquireEntry;
  readonly answered: (answer: AcquireAnswer) => void;
}

/**
 * Limits how many read-lock acquires are in flight to the Redis nodes; exclusive ones pass straight through. A reader
 * gets its fencing token when it is sent, and a node accepts a token only above the highest one that it has accepted
 * for that name, so readers of one name compete. If all were sent at once, their tokens would go stale while they wait
 * for the nodes, and the retries and aborts would overload the nodes.
 *
 * All names share one window and one queue, although only readers of the same name compete. That bounds the total load
 * on the nodes, but a burst of readers on one name also delays readers of other names.
 */
export class ReaderWindow {
  /** Readers that have not been sent yet. The server's limit on waiting requests bounds this queue. */
  readonly #queue: Queued[] = [];
  #inFlight = 0;

  constructor(private readonly send: (requests: readonly AcquireEntry[], answered: Answered<AcquireAnswer>) => void) {}

  acquire(requests: readonly AcquireEntry[], answered: Answered<AcquireAnswer>): void {
    if (!requests.some(isReader)) {
      this.send(requests, answered);
      return;
    }
    const exclusive: Queued[] = [];
    for (const [index, request] of requests.entries()) {
      (isReader(request) ? this.#queue : exclusive).push({ request, answered: (answer) => answered(index, answer) });
    }
    if (exclusive.length > 0)
      this.send(
        exclusive.map(({ request }) => request),
        (index, answer) => exclusive[index]?.answered(answer),
      );
    this.#sendReaders();
  }

  /** Answers all queued requests without sending them. */
  failQueued(answer: AcquireAnswer): void {
    for (const { answered } of this.#queue.splice(0)) answered(answer);
  }

  /** Waits until half of the window is free, so that the queue drains in batches. */
  #sendReaders(): void {
    if (this.#queue.length === 0 || this.#inFlight > MAX_IN_FLIGHT / 2) return;
    const batch = this.#queue.splice(0, MAX_IN_FLIGHT - this.#inFlight);
    this.#inFlight += batch.length;
    let unavailable = 0;
    this.send(
      batch.map(({ request }) => request),
      (index, answer) => {
        this.#inFlight -= 1;
        batch[index]?.answered(answer);
        if (answer.kind === 'unavailable') unavailable += 1;
        // So many failures indicate an outage. The queued readers fail now, instead of timing out batch by batch.
        if (unavailable >= MAX_IN_FLIGHT / 2) this.failQueued(answer);
        this.#sendReaders();
      },
    );
  }
}

/**
 * Whether the request is for a read lock. `claims` lists the requested resources. A request cannot mix modes, so the
 * first claim decides.
 */
export function isReader({ claims }: AcquireEntry): boolean {
  return claims[0]?.mode === 'shared';
}
