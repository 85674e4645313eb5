import type { ExpectedStamps, NodeReplyStatus } from './nodes/redis-node.js';

/**
 * An immutable snapshot of the Redis nodes that vote in one round, derived from the cluster record (the agreed
 * membership). A new record does not affect rounds in flight.
 */
export interface VoterSet {
  /** The number of accepts needed. */
  readonly quorum: number;
  /** The number of members, including those that have no vote because they may have lost data. */
  readonly size: number;
  /** The number of members for which this server has no address. They count as refusals. */
  readonly unknown: number;
  /** By node index, whether the record lists the node. */
  readonly inCluster: readonly boolean[];
  /** What each voting node must report for its vote to count: the ids of the record and of the node's data. */
  readonly stamps: ExpectedStamps;
  /** Set during a group's pause, when its primary only keeps the leases that survived a failover. */
  readonly isPaused?: true;
}

/** The view of the membership that quorum calls use. */
export interface Voters {
  /** How many nodes this server knows. */
  readonly size: number;
  /** The voters for new rounds. */
  readonly voterSet: VoterSet;
  /** The voters for extending, adopting and reading leases. A group has them during its pause too. */
  readonly leaseVoterSet: VoterSet;
  nodeName(node: number): string;
  /** Whether a call to this node would be sent. */
  reachable(node: number): boolean;
  /** Whether the node's grants count: it is a connected voting member with a trusted clock. */
  mayVote(node: number): boolean;
  /** Whether the node's answers about leases count: it has the data that the record lists, or is a paused group. */
  isMember(node: number): boolean;
  /** Why nothing can be granted now; `undefined` when it can. */
  blockingReason(): string | undefined;
  /** Whether grants are briefly paused while the server measures the nodes' clocks again. */
  pausing(): boolean;
  /** Whether a new cluster record is still spreading to a quorum. */
  settling(): boolean;
  /** Whether a cluster record is known and matches this server's configuration, or a group has none in its pause. */
  confirmed(): boolean;
  /** The median of the nodes' clocks now, in microseconds since 1970; `undefined` while no clock is known. */
  medianUs(): number | undefined;
  /** Records the clock reading and membership stamp in a node's reply. */
  observed(node: number, status: NodeReplyStatus, sentMs: number, receivedMs: number): void;
}
