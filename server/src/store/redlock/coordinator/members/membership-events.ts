import type { NodeFault, NodeId } from '../nodes/redis-node.js';

/** Node and cluster events, for logs and metrics. */
export type MembershipEvent =
  | { readonly kind: 'node_up'; readonly node: NodeId; readonly version: string }
  | { readonly kind: 'node_down'; readonly node: NodeId; readonly fault: NodeFault }
  | { readonly kind: 'node_admitted'; readonly node: NodeId }
  /** The node may have lost data, and has no vote for another `leftMs`. `node_admitted` ends the quarantine. */
  | { readonly kind: 'node_quarantined'; readonly node: NodeId; readonly leftMs: number }
  /** This server copies the locks to a quarantined node, has done so, or cannot. */
  | { readonly kind: 'node_copy_started'; readonly node: NodeId }
  | { readonly kind: 'node_copied'; readonly node: NodeId; readonly durationMs: number }
  | { readonly kind: 'node_not_copied'; readonly node: NodeId; readonly cause: string }
  /** A group has a new primary, and grants nothing for another `leftMs`. `node_admitted` ends the pause. */
  | { readonly kind: 'redis_failover'; readonly node: NodeId; readonly primary: string; readonly leftMs: number }
  /** The node has evicted keys, so it may have lost locks. */
  | { readonly kind: 'node_evicts'; readonly node: NodeId; readonly evictedKeys: number }
  | { readonly kind: 'clock_shifted'; readonly node: NodeId; readonly byMs: number }
  /** This server's own clock may have jumped. */
  | { readonly kind: 'self_suspected' }
  | { readonly kind: 'self_trusted' }
  /** The node is out of memory and accepts no new leases. */
  | { readonly kind: 'node_full'; readonly node: NodeId }
  /** The only node has a replica, whose promotion could give one lock two holders. */
  | { readonly kind: 'single_node_replicated'; readonly node: NodeId }
  /** This server has learned of a new cluster record. */
  | { readonly kind: 'members_changed'; readonly generation: number; readonly members: readonly NodeId[] }
  /** Another database of this Redis has a cluster of the same name. */
  | { readonly kind: 'database_shared'; readonly node: NodeId; readonly database: number }
  | { readonly kind: 'configuration_conflict'; readonly message: string };

export interface MembershipEvents {
  event(event: MembershipEvent): void;
  /** Called once if the node configuration is unusable. The process must exit. */
  fatal(problem: string): void;
}
