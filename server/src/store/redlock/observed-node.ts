import { recordKeyOf } from './coordinator/members/cluster-record.js';
import type {
  BatchOperation,
  BatchReply,
  ControlCommand,
  ControlReply,
  NodeBatch,
  NodeFault,
  NodeId,
  NodeListener,
  RedisNode,
} from './coordinator/nodes/redis-node.js';

/** Metrics and tracing hooks for calls to the nodes. */
export interface NodeCounts {
  /** Counts a failed call. */
  fault(kind: NodeFault['kind']): void;
  /** Counts a vote against a grant. */
  refused(vote: VoteAgainst): void;
  /**
   * Called when a grant request is sent to a node. `hash`, the hash of the client's secret, identifies the request.
   * Returns a callback for the node's vote if the request is being traced.
   */
  readonly asked?: ((node: NodeId, hash: string) => ((vote: string) => void) | undefined) | undefined;
}

export type VoteAgainst = (typeof VOTES_AGAINST)[number];

/**
 * The reasons for which a Redis node can refuse a grant: the lock is taken, the proposed token is too low or too far
 * from the node's clock, the entry failed, or the node has no membership record or an unexpected one.
 */
export const VOTES_AGAINST = [
  'held',
  'low',
  'ahead',
  'behind',
  'fault',
  'not_admitted',
  'other_configuration',
] as const;

/** Every kind of fault. */
export const NODE_FAULTS: readonly NodeFault['kind'][] = [
  'unreachable',
  'timed_out',
  'refused_password',
  'no_permission',
  'read_only',
  'loading',
  'cannot_persist',
  'unverified',
  'unsuitable',
  'overloaded',
  'error',
];

/** Wraps a node and reports its replies to metrics and tracing. */
export class ObservedNode implements RedisNode {
  readonly id: NodeId;

  constructor(
    private readonly node: RedisNode,
    private readonly counts: NodeCounts,
  ) {
    this.id = node.id;
  }

  open(listener: NodeListener): void {
    this.node.open(listener);
  }

  batch<V extends BatchOperation>(batch: NodeBatch<V>, answered: (reply: BatchReply<V>) => void): void {
    const { operation } = batch;
    const followers = this.counts.asked === undefined ? undefined : this.#followers(batch);
    this.node.batch(batch, (reply) => {
      followers?.forEach((notify, index) => {
        notify?.('votes' in reply ? (reply.votes[index]?.kind ?? reply.kind) : reply.kind);
      });
      if (reply.kind === 'fault') this.counts.fault(reply.fault.kind);
      else if (operation === 'acquire' || operation === 'hand_off') this.#count(reply);
      answered(reply);
    });
  }

  command(command: ControlCommand, answered: (reply: ControlReply) => void): void {
    this.node.command(command, (reply) => {
      if (reply.kind === 'fault') this.counts.fault(reply.fault.kind);
      answered(reply);
    });
  }

  get messagingFault(): string | undefined {
    return this.node.messagingFault;
  }

  broadcast(message: string): void {
    this.node.broadcast(message);
  }

  reconnect(): void {
    this.node.reconnect();
  }

  reconnectIfMoved(): void {
    this.node.reconnectIfMoved();
  }

  close(): Promise<void> {
    return this.node.close();
  }

  /** Returns the tracing callback of each entry, by index. */
  #followers({ entries, operation }: NodeBatch): readonly (((vote: string) => void) | undefined)[] {
    if (operation !== 'acquire' && operation !== 'hand_off') return [];
    return entries.map((entry) => {
      // A lock's value is `hash:token`, with `~` in front for a reader.
      const [hash = ''] = 'value' in entry ? entry.value.replace(/^~/, '').split(':', 1) : [];
      return this.counts.asked?.(this.id, hash);
    });
  }

  /** Counts the refusals in a node's reply to a batch of grant requests. */
  #count(reply: Exclude<BatchReply<BatchOperation>, { readonly kind: 'fault' }>): void {
    if (reply.kind === 'not_member') {
      // The stamp names the membership record that the node stores. An empty key means that the node has none.
      this.counts.refused(recordKeyOf(reply.status.stamp) === '' ? 'not_admitted' : 'other_configuration');
      return;
    }
    for (const { kind } of reply.votes) {
      const against = VOTES_AGAINST.find((vote) => vote === kind);
      if (against !== undefined) this.counts.refused(against);
    }
  }
}
