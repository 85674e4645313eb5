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

interface QueuedStep extends Step {
  /** Whether the step was added since the last group. */
  isNew: boolean;
  stopPeeking?: () => void;
}

/**
 * Orders the steps of new connections, so that a probe or an extension does not wait behind thousands of them.
 *
 * Node.js accepts one connection per turn of its event loop, and serving a connection costs far more than accepting it.
 * In a burst, the quickest way to a probe at the end of the kernel's queue is therefore to accept everything before it,
 * and to serve none of that yet. Only a connection's first bytes show whether it is urgent. So every step begins in
 * `#others`; if the next group leaves it there, its socket is peeked at, and an urgent step moves to `#urgent`.
 */
export class Arrivals {
  readonly #urgent: QueuedStep[] = [];
  readonly #others: QueuedStep[] = [];

  /** `isUrgent` gets the first bytes of each connection that has to wait for a later group. */
  constructor(private readonly isUrgent?: (firstBytes: Buffer) => boolean) {}

  get length(): number {
    return this.#urgent.length + this.#others.length;
  }

  add(step: Step): void {
    this.#others.push({ ...step, isNew: true });
  }

  /** Removes the steps for one turn. While the kernel has further connections, these are only the urgent steps. */
  takeGroup(areMoreArriving: boolean): readonly Step[] {
    const isSearching = this.isUrgent !== undefined && this.length < MAX_SEARCHED;
    const group = takeFromBothEnds(this.#urgent);
    if (!(isSearching && areMoreArriving)) group.push(...takeFromBothEnds(this.#others));
    for (const step of group) step.stopPeeking?.();
    for (const step of this.#others.slice(this.#others.findLastIndex(({ isNew }) => !isNew) + 1)) {
      step.isNew = false;
      if (isSearching) this.#promoteIfUrgent(step);
    }
    return group;
  }

  #promoteIfUrgent(step: QueuedStep): void {
    step.stopPeeking = peek(step.socket, (bytes) => {
      if (this.isUrgent?.(bytes)) this.#urgent.push(...this.#others.splice(this.#others.lastIndexOf(step), 1));
    });
  }
}

/** Takes the oldest and newest steps in turn. TLS hides a probe, but one that follows a burst is among the newest. */
function takeFromBothEnds(steps: QueuedStep[]): QueuedStep[] {
  const group: QueuedStep[] = [];
  for (let cost = 0; cost < GROUP_COST && steps.length > 0;) {
    const step = (group.length % 2 === 0 ? steps.shift() : steps.pop()) as QueuedStep;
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
