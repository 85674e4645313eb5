import type { Bearing, ClusterRecord, MemoryTag } from '../members/cluster-record.js';
import type { ClusterConfiguration, NodeFault, NodeId, NodeStanding } from './redis-node.js';

/** Bookkeeping of one node. */
export type NodeErrand =
  /** Reads the standing. */
  | { readonly kind: 'pulse' }
  /** Reads everything that is kept about the cluster, and leaves what this server has to say. */
  | {
      readonly kind: 'look';
      /** Of the memory there, if it has none yet, or that of another process or promotion. */
      readonly tag: MemoryTag;
      /** As servers of wire version 1 know the node. */
      readonly earlierIdentity: string;
      readonly maxTtlMs: number;
      /** This server, and which nodes it has before it as the record has them. */
      readonly server: string;
      readonly sees: readonly NodeId[];
      /**
       * A bearing that has lapsed is not renewed, and the look finds nothing. By itself a node cannot tell whether nobody was there for so
       * long, or its clock has leapt and ended its locks, too.
       */
      readonly leavesLapsed?: boolean;
    }
  /** The memory may have lost something: from now on it is another one. */
  | { readonly kind: 'retag'; readonly tag: MemoryTag }
  /** First half of agreeing on the next record: nothing with a lower number is accepted from now on. */
  | { readonly kind: 'prepare'; readonly bearing: Bearing; readonly number: number }
  /** Second half. */
  | { readonly kind: 'accept'; readonly bearing: Bearing; readonly number: number; readonly record: ClusterRecord }
  /** Has the node hold a record that was agreed on, if it is newer than its own and has a seat for its memory. */
  | { readonly kind: 'install'; readonly record: ClusterRecord; readonly earlier: ClusterConfiguration }
  /** Looks whether anything of a cluster is there. */
  | { readonly kind: 'census' }
  /** Forgets ballots, the highest moment and whose memory it is, as a wipe would; locks stay. */
  | { readonly kind: 'reset' };

export type ErrandReply =
  | { readonly kind: 'done'; readonly standing: NodeStanding; readonly outcome: ErrandOutcome }
  | { readonly kind: 'fault'; readonly fault: NodeFault };

/** What a look has found. */
export interface NodeLook {
  readonly kind: 'look';
  readonly record: ClusterRecord | undefined;
  /** How much longer anything may stand that the node has accepted, by its own clock. */
  readonly standsMs: number;
  /** The longest that servers grant who have looked at this memory before it had a record. */
  readonly greatestTtlMs: number;
  /** What servers of wire version 1 have left. */
  readonly earlier: EarlierServers;
  /** Which nodes other servers have before them as the record has them. */
  readonly seenByOthers: readonly NodeId[];
  /** Another database of the same Redis that has a record of this cluster. */
  readonly otherDatabase: number | undefined;
}

export interface EarlierServers {
  readonly configuration: ClusterConfiguration | undefined;
  /** `voter`: for them this very memory votes. `present`: some were here within the last minutes. */
  readonly admission: 'voter' | 'present' | 'none';
}

export type ErrandOutcome =
  | { readonly kind: 'pulse' }
  | NodeLook
  | { readonly kind: 'retag' }
  /** `accepted` is what was accepted last, with its number. */
  | { readonly kind: 'prepare'; readonly promised: true; readonly accepted: AcceptedRecord | undefined }
  /** It holds another record, or (`above`) has promised to accept nothing below this number. */
  | { readonly kind: 'prepare'; readonly promised: false; readonly above: number | undefined }
  | { readonly kind: 'accept'; readonly accepted: boolean }
  | { readonly kind: 'install' }
  /** Up to three examples of what was found; empty: nothing. */
  | { readonly kind: 'census'; readonly found: readonly string[] }
  | { readonly kind: 'reset'; readonly forgottenKeys: number };

export interface AcceptedRecord {
  readonly number: number;
  readonly record: ClusterRecord;
}
