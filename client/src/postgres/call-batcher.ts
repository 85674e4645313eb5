import { UnavailableError } from '../errors.js';

interface Call<Request, Answer> {
  readonly request: Request;
  readonly resolve: (answer: Answer) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * A batch may queue for a connection behind the application's transactions. With only one in flight, later calls would
 * wait twice as long and leave connections idle.
 */
const DEFAULT_LIMITS = { inFlight: 2, waiting: Infinity };

/**
 * Combines concurrent calls on idempotency records into one SQL statement. A lone call is sent at once. Calls that
 * arrive while `limits.inFlight` statements are running share the next statement.
 */
export class CallBatcher<Request, Answer> {
  #waiting: Call<Request, Answer>[] = [];
  #inFlight = 0;

  /** `send` must return its answers in request order. */
  constructor(
    private readonly send: (requests: readonly Request[]) => Promise<readonly Answer[]>,
    private readonly limits: Readonly<Record<'inFlight' | 'waiting', number>> = DEFAULT_LIMITS,
  ) {}

  call(request: Request): Promise<Answer> {
    if (this.#waiting.length >= this.limits.waiting) return Promise.reject(new UnavailableError('too many calls wait'));
    return new Promise((resolve, reject) => {
      this.#waiting.push({ request, resolve, reject });
      // Calls made before the microtask runs join this batch.
      if (this.#waiting.length === 1) queueMicrotask(() => this.#pump());
    });
  }

  #pump(): void {
    if (this.#waiting.length === 0 || this.#inFlight === this.limits.inFlight) return;
    const calls = this.#waiting;
    this.#waiting = [];
    this.#inFlight += 1;
    void this.#send(calls).then(() => {
      this.#inFlight -= 1;
      this.#pump();
    });
  }

  async #send(calls: readonly Call<Request, Answer>[]): Promise<void> {
    try {
      const answers = await this.send(calls.map(({ request }) => request));
      for (const [index, { resolve }] of calls.entries()) resolve(answers[index] as Answer);
    } catch (error) {
      // Retry singly, so that one bad call, such as an unencodable character, does not fail the others.
      if (calls.length > 1 && !(error instanceof UnavailableError)) for (const call of calls) await this.#send([call]);
      else for (const { reject } of calls) reject(error);
    }
  }
}
