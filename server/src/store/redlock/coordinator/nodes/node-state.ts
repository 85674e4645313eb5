/** A node's logical name, such as `redis-4`. A replacement host under the same name counts as a node that lost data. */
export type NodeId = string;

/**
 * `recordKey tag`: the key of the cluster record (membership) that a Redis node stores, if any, and the random id of
 * the node's data. Calls carry the stamp that the server expects, so that a node that lost data cannot vote.
 */
export type MembershipStamp = string & { readonly __brand: 'MembershipStamp' };

/** The cluster's shared configuration, as servers of release 0.1.0 (wire version 1) store it. */
export interface ClusterConfiguration {
  readonly hash: string;
  readonly generation: number;
}

/** The status that a node includes in every reply. */
export interface NodeReplyStatus {
  /** The greater of the node's clock and its last grant time, in Unix microseconds. */
  readonly nowUs: number;
  /** The node's raw clock. */
  readonly clockUs: number;
  readonly stamp: MembershipStamp;
}

/** Why a node did not vote. Shown to users. */
export interface NodeFault {
  readonly kind:
    | 'unreachable'
    | 'timed_out'
    | 'refused_password'
    | 'no_permission'
    | 'read_only'
    | 'loading'
    | 'cannot_persist'
    | 'unverified'
    | 'unsuitable'
    | 'overloaded'
    | 'error';
  /** A phrase that follows the node's name: "timed out after 300 ms". Never contains a password. */
  readonly message: string;
}

export interface HostPort {
  readonly host: string;
  readonly port: number;
}

export function hostPortText({ host, port }: HostPort): string {
  return `${host.includes(':') ? `[${host}]` : host}:${port}`;
}

/** The primary that a majority of a group's Sentinels names. */
export interface Primary extends HostPort {
  /** Identifies the primary's epoch and address. Contains no space or slash, so that it can be part of a tag. */
  readonly term: string;
}

/** Facts from `INFO`, read on connecting and then periodically. */
export interface NodeFacts {
  /** The process's `run_id`, which changes on every restart. */
  readonly identity: string;
  /**
   * The replication id from before the node's last promotion to primary. Empty if there is none, or Redis cleared it.
   */
  readonly promotion: string;
  /** `redis 7.0.15`, `valkey 8.0.1`. */
  readonly version: string;
  readonly evictedKeys: number;
  /** Whether the node has reached `maxmemory`. It then extends and releases leases, but accepts no new ones. */
  readonly isFull: boolean;
  readonly hasReplicas: boolean;
  /** Set if the node is a group: the primary that its Sentinels confirm. */
  readonly primary?: Primary;
  /** For a group, gives the time from which waits for its other primaries count. */
  readonly tenure?: { waitsFromMs(): number };
}
