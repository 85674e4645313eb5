import type { Socket } from 'node:net';

/** The work budget of one event-loop turn: a group of new connections ends when their costs reach this sum. */
const GROUP_COST = 64;
/** With this many steps waiting, the search for urgent connections stops. That bounds its delay and its memory. */
const MAX_SEARCHED = 8_192;

/** The next piece of work for a new connection, whose socket is paused. */
export interface Step {
  readonly socket: Socket;
  readonly cost: number;
  run(): void;
}

/** Orders the steps of new connections, so that a probe or an extension does not wait behind thousands of them. */
export class Arrivals {
  readonly #urgent: Step[] = [];
  readonly #others: Step[] = [];
  /** The steps that have been added since the last group. */
  readonly #new = new Set<Step>();
  /** The function that ends the `peek` of each waiting step. */
  readonly #peeks = new Map<Step, () => void>();

  /** `isUrgent` gets the first bytes of each connection that has to wait for a later group. */
  constructor(private readonly isUrgent?: (firstBytes: Buffer) => boolean) {}

  get length(): number {
    return this.#urgent.length + this.#others.length;
  }

  add(step: Step): void {
    this.#others.push(step);
    this.#new.add(step);
  }

  /**
   * Removes the steps for one turn. While the kernel has further connections, these are only the urgent steps, because
   * the next urgent connection cannot be recognised until all before it have been accepted.
   */
  takeGroup(areMoreArriving: boolean): readonly Step[] {
    const isSearching = this.isUrgent !== undefined && this.length < MAX_SEARCHED;
    const group = takeFromBothEnds(this.#urgent);
    if (!(isSearching && areMoreArriving)) group.push(...takeFromBothEnds(this.#others));
    for (const step of group) {
      this.#new.delete(step);
      this.#peeks.get(step)?.();
      this.#peeks.delete(step);
    }
    if (isSearching) for (const step of this.#new) this.#promoteIfUrgent(step);
    this.#new.clear();
    return group;
  }

  #promoteIfUrgent(step: Step): void {
    const stop = peek(step.socket, (bytes) => {
      if (this.isUrgent?.(bytes)) this.#urgent.push(...this.#others.splice(this.#others.lastIndexOf(step), 1));
    });
    this.#peeks.set(step, stop);
  }
}

/** Takes the oldest and newest steps in turn. TLS hides a probe, but one that follows a burst is among the newest. */
function takeFromBothEnds(steps: Step[]): Step[] {
  const group: Step[] = [];
  for (let cost = 0; cost < GROUP_COST && steps.length > 0; ) {
    const step = (group.length % 2 === 0 ? steps.shift() : steps.pop()) as Step;
    group.push(step);
    cost += step.cost;
  }
  return group;
}

/** Shows a paused socket's first bytes to `see`, and leaves them unread. Returns the function that stops waiting. */
function peek(socket: Socket, see: (bytes: Buffer) => void): () => void {
  const onData = (bytes: Buffer): void => {
    socket.pause().unshift(bytes);
    see(bytes);
  };
  // An `error` event without a listener would crash the process.
  socket.on('error', () => socket.destroy());
  socket.once('data', onData).resume();
  return () => void socket.off('data', onData).pause();
}
