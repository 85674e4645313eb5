import type { ClusterRecord, MembershipStamp, NodeTag } from '../members/cluster-record.js';
import type { CopyResult, CopyStep } from './copy-steps.js';
import type { ClusterConfiguration, NodeFault, NodeId, NodeReplyStatus } from './node-state.js';

/**
 * A command that reads or changes one Redis node's membership state: the cluster record (the agreed list of voting
 * nodes) and the node's tag (a random id of its data). A stamp is the record's key together with the tag.
 */
export type ControlCommand =
  /** A ping: reads the node's status. */
  | { readonly kind: 'pulse' }
  /** A poll: reads the node's cluster state, and stores this server's maximum TTL and reachability report. */
  | {
      readonly kind: 'poll';
      /** The tag to assign if the node has none, or has one from before a restart or a promotion to primary. */
      readonly tag: NodeTag;
      readonly maxTtlMs: number;
      /** This server's id. `sees` lists the voting members that it reaches. */
      readonly server: string;
      readonly sees: readonly NodeId[];
      /**
       * If set, an expired stamp is not renewed and the poll returns nothing. A node cannot tell whether its stamp
       * expired because no server polled it, or because its clock jumped and expired its locks too.
       */
      readonly skipIfExpired?: boolean;
      /** Set for a group, as in `GroupSettings`. */
      readonly sentinels?: string | undefined;
      /** For a group, when this server last asked for a confirmation that it got, on the primary's clock. */
      readonly confirmedUs?: number;
      /** For a group, replaces a tag whose last confirmation is older than this. */
      readonly confirmedWithinMs?: number | undefined;
      /** For a group, the key template under which this server would extend leases during a pause. */
      readonly keyTemplate?: string | undefined;
    }
  /** Assigns a new tag, because the node may have lost data. */
  | { readonly kind: 'retag'; readonly tag: NodeTag }
  /** Paxos phase 1: the node promises to reject lower proposal numbers. */
  | { readonly kind: 'prepare'; readonly stamp: MembershipStamp; readonly number: number }
  /** Paxos phase 2. */
  | {
      readonly kind: 'accept';
      readonly stamp: MembershipStamp;
      readonly number: number;
      readonly record: ClusterRecord;
    }
  /**
   * Stores a chosen record, if it is newer than the node's and lists the node's tag. `earlier` is the configuration
   * that servers of release 0.1.0 compare with their own.
   */
  | { readonly kind: 'install'; readonly record: ClusterRecord; readonly earlier: ClusterConfiguration }
  /** One step of copying the locks to a quarantined node. A node with another stamp refuses. */
  | { readonly kind: 'copy'; readonly stamp: MembershipStamp; readonly input: CopyStep }
  /** Scans for keys of an existing cluster. */
  | { readonly kind: 'census' }
  /**
   * Deletes the ballots (the highest token accepted for each lock), the last grant time and the tag, as data loss
   * would. Locks remain.
   */
  | { readonly kind: 'reset' };

export type ControlReply =
  | { readonly kind: 'done'; readonly status: NodeReplyStatus; readonly outcome: ControlOutcome }
  | { readonly kind: 'fault'; readonly fault: NodeFault };

export interface PollResult {
  readonly kind: 'poll';
  readonly record: ClusterRecord | undefined;
  /** The time until every lease that the node has accepted expires, on the node's clock. */
  readonly longestLeaseMs: number;
  /** The greatest maximum TTL of the servers that have polled the node, and whose leases may remain. */
  readonly greatestTtlMs: number;
  /** Whether a server of release 0.1.0 has used the node within the last five minutes. */
  readonly hasV1Servers: boolean;
  /** The voting members that other servers reach. */
  readonly seenByOthers: readonly NodeId[];
  /** Another database of the same Redis that has a record of this cluster. */
  readonly otherDatabase: number | undefined;
  /** For a group, the first `keyTemplate` that a poll has sent under this tag. Otherwise empty. */
  readonly keyTemplate: string;
  /** The time until every mask that a copy has written to the node has expired. */
  readonly masksLeftMs: number;
}

export type ControlOutcome =
  | { readonly kind: 'pulse' }
  | PollResult
  | { readonly kind: 'retag' }
  /** `accepted` is the last proposal that the node accepted. */
  | { readonly kind: 'prepare'; readonly promised: true; readonly accepted: AcceptedRecord | undefined }
  /** The node stores a different record, or has promised to reject numbers below `above`. */
  | { readonly kind: 'prepare'; readonly promised: false; readonly above: number | undefined }
  | { readonly kind: 'accept'; readonly accepted: boolean }
  | { readonly kind: 'install' }
  | CopyResult
  /** Up to three of the keys found. */
  | { readonly kind: 'census'; readonly found: readonly string[] }
  | { readonly kind: 'reset'; readonly forgottenKeys: number };

export interface AcceptedRecord {
  readonly number: number;
  readonly record: ClusterRecord;
}
