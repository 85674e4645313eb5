import { fileURLToPath } from 'node:url';
import { Child } from '../child.js';

/** An IPC message from a child process. */
export interface Said {
  readonly kind: string;
}

type Of<E extends Said, K extends E['kind']> = Extract<E, { kind: K }>;

/** A demo process that leads its own process group, receives commands and emits events. */
export class Actor<Order extends object, Event extends Said> {
  readonly #child: Child;
  readonly #said: Event[] = [];

  /** `file` is a module whose first event is `ready`. */
  constructor(
    readonly name: string,
    file: URL,
    args: readonly string[],
  ) {
    this.#child = Child.fork(fileURLToPath(file), args);
    this.#child.process.on('message', (event: Event) => this.#said.push(event));
  }

  get pid(): number {
    return this.#child.pid;
  }

  /** All events so far. */
  get said(): readonly Event[] {
    return this.#said;
  }

  /** Sends a command. Await its response with `next`. */
  send(order: Order): void {
    this.#child.send(order);
  }

  /** Sends a command and waits for its response. */
  ask<K extends Event['kind']>(order: Order, kind: K): Promise<Of<Event, K>> {
    const answer = this.next(kind);
    this.send(order);
    return answer;
  }

  /** Resolves to the next matching event. Rejects if the process exits or reports `failed`. */
  next<K extends Event['kind']>(kind: K, fits: (event: Of<Event, K>) => boolean = () => true): Promise<Of<Event, K>> {
    const since = this.#said.length;
    const isIt = (event: Event): event is Of<Event, K> => event.kind === kind && fits(event as Of<Event, K>);
    const event = this.#child.until(`${kind} from ${this.name}`, () => {
      const said = this.#said.slice(since);
      const failure = said.find((each) => each.kind === 'failed');
      if (failure !== undefined && !said.some(isIt)) throw new Error(`${this.name}: ${JSON.stringify(failure)}`);
      return said.find(isIt);
    });
    // If the caller fails before awaiting this, its own error should be the one reported.
    event.catch(() => undefined);
    return event;
  }

  signal(name: 'SIGSTOP' | 'SIGCONT'): void {
    this.#child.signal(name);
  }

  /** Ends the process and its group, whatever state it is in. */
  kill(): Promise<void> {
    return this.#child.kill();
  }
}
