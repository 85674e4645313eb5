import type { Clock, Timer } from '../../../../core/ports/index.js';
import { replyTimeout } from '../../../../core/time/reply-timeout.js';
import type { ControlCommand, ControlReply, RedisNode } from './redis-node.js';

export type ControlCallback = (reply: ControlReply, sentMs: number, receivedMs: number) => void;
/** `sinceMs` is the start of the period that has just passed without the command's reply. */
type OverdueCallback = (sinceMs: number) => void;

interface InFlight {
  readonly sentMs: number;
  readonly answered: ControlCallback;
  deadline: Timer | undefined;
  isOverdue: boolean;
}

/** Sends pings and membership commands to one Redis node, one at a time, so that a hung node builds up no backlog. */
export class ControlSender {
  #inFlight: InFlight | undefined;

  constructor(
    private readonly node: RedisNode,
    private readonly clock: Pick<Clock, 'nowMs' | 'after' | 'atTurnEnd'>,
  ) {}

  get idle(): boolean {
    return this.#inFlight === undefined;
  }

  /** Whether the command in flight has missed its deadline. */
  get isOverdue(): boolean {
    return this.#inFlight?.isOverdue === true;
  }

  /** When the command in flight was sent. */
  get sentMs(): number | undefined {
    return this.#inFlight?.sentMs;
  }

  /**
   * Sends a command; call only while idle. Calls `overdue` after every `deadlineMs` without its reply. A late reply is
   * still delivered, unless the command was abandoned.
   */
  send(command: ControlCommand, deadlineMs: number, answered: ControlCallback, overdue: OverdueCallback): void {
    const inFlight: InFlight = { sentMs: this.clock.nowMs(), answered, deadline: undefined, isOverdue: false };
    this.#inFlight = inFlight;
    this.node.command(command, (reply) => this.#take(inFlight, reply));
    // If the command was answered synchronously, it needs no deadline.
    if (this.#inFlight === inFlight) this.#awaitReply(inFlight, deadlineMs, overdue);
  }

  #awaitReply(inFlight: InFlight, deadlineMs: number, overdue: OverdueCallback): void {
    const sinceMs = this.clock.nowMs();
    inFlight.deadline = replyTimeout(this.clock, deadlineMs, () => {
      inFlight.isOverdue = true;
      this.#awaitReply(inFlight, deadlineMs, overdue);
      overdue(sinceMs);
    });
  }

  /** Fails the command in flight and ignores any later reply to it. */
  abandon(): void {
    const inFlight = this.#inFlight;
    if (inFlight === undefined) return;
    this.#take(inFlight, { kind: 'fault', fault: { kind: 'unreachable', message: 'lost its connection' } });
  }

  #take(inFlight: InFlight, reply: ControlReply): void {
    if (this.#inFlight !== inFlight) return;
    this.#inFlight = undefined;
    inFlight.deadline?.cancel();
    inFlight.answered(reply, inFlight.sentMs, this.clock.nowMs());
  }
}
