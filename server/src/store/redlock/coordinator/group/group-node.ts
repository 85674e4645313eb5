import { hostPortText, type Primary } from '../nodes/node-state.js';
import type {
  BatchOperation,
  BatchReply,
  ControlCommand,
  ControlReply,
  NodeBatch,
  NodeFacts,
  NodeFault,
  NodeId,
  NodeListener,
  RedisNode,
} from '../nodes/redis-node.js';
import { type Confirmation, PrimaryWatch, type Sentinel, type WatchTiming } from './primary-watch.js';
import { Tenure } from './tenure.js';

export interface GroupNodePorts extends WatchTiming {
  readonly sentinels: readonly Sentinel[];
  /** Creates an unopened node for a primary's address. */
  readonly nodeAt: (primary: Primary) => RedisNode;
}

/** The use of one confirmed primary. */
interface Link {
  readonly primary: Primary;
  readonly node: RedisNode;
  /** The `run_id` of the connected process, once it has been verified. */
  identity?: string | undefined;
  readonly tenure: Tenure;
  /** Whether a poll has compared the tenure with the last confirmation of the primary's tag. */
  isTagChecked: boolean;
  /** The primary's clock in its latest reply. */
  reading?: { readonly clockUs: number; readonly receivedMs: number };
}

/** The kind `error` means that the primary may have run the call. */
const UNCONFIRMED = {
  kind: 'fault',
  fault: { kind: 'error', message: 'has no primary that a majority of its Sentinels confirms' },
} as const;

/**
 * Presents a group, which is a primary with replicas that Sentinels fail over, as one node.
 *
 * An old primary may keep running, and does not know that it was replaced. So a call is sent, run and counted only
 * while the Sentinels confirm its primary. Each term (epoch and address) appears as a new process, with data that may
 * be incomplete: a failover can return to a primary that never noticed its absence. Sentinels that forget can even
 * return to its term, so the first poll of each tenure also replaces a tag whose confirmations have a break.
 */
export class GroupNode implements RedisNode {
  readonly #watch: PrimaryWatch;
  #listener: NodeListener | undefined;
  #link: Link | undefined;
  #openedMs = 0;
  /** The last fault that the listener was told of, while the node is down. */
  #reported: string | undefined;

  constructor(
    readonly id: NodeId,
    private readonly ports: GroupNodePorts,
  ) {
    this.#watch = new PrimaryWatch(ports.sentinels, ports, () => this.#follow());
  }

  open(listener: NodeListener): void {
    this.#listener = listener;
    this.#openedMs = this.ports.clock.nowMs();
    this.#watch.start();
  }

  batch<V extends BatchOperation>(batch: NodeBatch<V>, answered: (reply: BatchReply<V>) => void): void {
    const link = this.#link;
    if (!this.#isConfirmed(link)) answered(UNCONFIRMED);
    else link.node.batch({ ...batch, notAfterUs: this.#notAfterUs(link) }, this.#counted(link, answered));
  }

  command(command: ControlCommand, answered: (reply: ControlReply) => void): void {
    const link = this.#link;
    if (!this.#isConfirmed(link)) answered(UNCONFIRMED);
    else if (command.kind === 'poll') this.#poll(link, command, this.#counted(link, answered));
    else link.node.command(command, this.#counted(link, answered));
  }

  #poll(link: Link, poll: Extract<ControlCommand, { kind: 'poll' }>, answered: (reply: ControlReply) => void): void {
    const { clock, clockRateDrift, confirmedMs } = this.ports;
    const confirmedUs = Math.max(0, this.#notAfterUs(link) - confirmedMs * 1_000);
    const withinMs = Math.floor((clock.nowMs() - link.tenure.sinceMs + confirmedMs) * (1 - clockRateDrift));
    link.node.command(
      { ...poll, confirmedUs, confirmedWithinMs: link.isTagChecked ? undefined : withinMs },
      (reply) => {
        // A poll that leaves the stamp empty has checked nothing.
        if (reply.kind === 'done' && reply.status.stamp !== '') link.isTagChecked = true;
        answered(reply);
      },
    );
  }

  get messagingFault(): string | undefined {
    return this.#link === undefined ? UNCONFIRMED.fault.message : this.#link.node.messagingFault;
  }

  broadcast(message: string): void {
    this.#link?.node.broadcast(message);
  }

  reconnect(): void {
    this.#link?.node.reconnect();
  }

  reconnectIfMoved(): void {
    this.#link?.node.reconnectIfMoved();
  }

  async close(): Promise<void> {
    this.#listener = undefined;
    this.#watch.stop();
    await this.#leave();
  }

  #isConfirmed(link: Link | undefined): link is Link {
    return link !== undefined && link === this.#link && this.ports.clock.nowMs() < link.tenure.untilMs;
  }

  /** Wraps a callback, so that a reply counts only if its primary is still confirmed. */
  #counted<Reply extends BatchReply<BatchOperation> | ControlReply>(
    link: Link,
    answered: (reply: Reply | typeof UNCONFIRMED) => void,
  ): (reply: Reply) => void {
    return (reply) => {
      if (reply.kind === 'fault') return answered(reply);
      if (!this.#isConfirmed(link)) return answered(UNCONFIRMED);
      link.reading = { clockUs: reply.status.clockUs, receivedMs: this.ports.clock.nowMs() };
      answered(reply);
    };
  }

  /**
   * Returns a time on the primary's clock that is not after the end of the confirmation. Without it, a delayed call
   * could keep a lease on an old primary beyond the pause, and a failover back would revive that lease.
   */
  #notAfterUs({ reading, tenure: { untilMs }, isTagChecked }: Link): number {
    if (reading === undefined || !isTagChecked) return 0;
    return reading.clockUs + Math.floor((untilMs - reading.receivedMs) * (1 - this.ports.clockRateDrift) * 1_000);
  }

  /** Keeps, leaves or replaces the primary, according to the Sentinels' latest answers. */
  #follow(): void {
    const link = this.#link;
    if (link !== undefined && this.#reconfirm(link)) return;
    const [confirmation] = this.#watch.confirmations();
    const isStarting = link === undefined && this.ports.clock.nowMs() < this.#openedMs + this.ports.confirmedMs;
    if (confirmation === undefined && !isStarting) {
      this.#down({ kind: 'unreachable', message: `${UNCONFIRMED.fault.message} (${this.#watch.statuses()})` });
    } else if (confirmation !== undefined && link !== undefined) {
      this.#down({ kind: 'unverified', message: `is switching to the primary ${hostPortText(confirmation.primary)}` });
    }
    void this.#leave();
    if (confirmation !== undefined) this.#join(confirmation);
  }

  /** Continues the link's tenure. Returns false if that has ended. */
  #reconfirm({ identity, primary, tenure }: Link): boolean {
    return tenure.renew(this.#watch.confirmations(identity).filter((each) => each.primary.term === primary.term));
  }

  #join(confirmation: Confirmation): void {
    const { primary } = confirmation;
    const tenure = new Tenure(confirmation, this.ports);
    const link: Link = { primary, node: this.ports.nodeAt(primary), tenure, isTagChecked: false };
    this.#link = link;
    link.node.open({
      verified: (facts) => (link === this.#link ? this.#verified(link, facts) : undefined),
      down: ({ kind, message }) => {
        if (link === this.#link) this.#down({ kind, message: `at ${hostPortText(primary)} ${message}` });
      },
      released: (key) => this.#listener?.released(key),
      onMessage: (message) => this.#listener?.onMessage(message),
    });
  }

  #verified(link: Link, facts: NodeFacts): NodeFault | undefined {
    link.identity = facts.identity;
    if (!this.#reconfirm(link)) {
      link.identity = undefined;
      return { kind: 'unverified', message: 'is not the process that its Sentinels know there' };
    }
    this.#reported = undefined;
    return this.#listener?.verified({ ...facts, tenure: link.tenure, primary: link.primary });
  }

  #down(fault: NodeFault): void {
    if (this.#reported === fault.message) return;
    this.#reported = fault.message;
    this.#listener?.down(fault);
  }

  async #leave(): Promise<void> {
    const link = this.#link;
    this.#link = undefined;
    await link?.node.close();
  }
}
