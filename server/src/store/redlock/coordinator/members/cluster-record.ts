import type { MembershipStamp, NodeFacts, NodeId } from '../nodes/node-state.js';

export type { MembershipStamp };

/** Identifies one Redis process with its data intact. A node gets a new, unique tag whenever it may have lost data. */
export type NodeTag = string & { readonly __brand: 'NodeTag' };

/**
 * A tag includes the start of two ids from Redis: `identity` (`run_id`), which changes on a restart, and `promotion`,
 * which changes when a replica becomes the primary. These lengths suffice to tell one node's ids apart.
 */
const PROCESS_CHARACTERS = 16;
const PROMOTION_CHARACTERS = 8;

/** Returns the suffix of all tags of one Redis process. The Lua scripts use it to reject a tag restored from disk. */
export function tagEnd(identity: string): string {
  return `/${identity.slice(0, PROCESS_CHARACTERS)}`;
}

/** Formats a tag as `nonce/promotion/process`, with `@term` after the nonce for a group. Tags contain no spaces. */
export function nodeTag(nonce: string, facts: Pick<NodeFacts, 'identity' | 'promotion' | 'primary'>): NodeTag {
  const { identity, primary, promotion } = facts;
  const term = primary === undefined ? '' : `@${primary.term}`;
  return `${nonce}${term}/${promotion.slice(0, PROMOTION_CHARACTERS)}${tagEnd(identity)}` as NodeTag;
}

/** Returns the term (epoch and address) of the group's primary that got this tag. */
export function termOf(tag: NodeTag): string | undefined {
  return /@([^/]*)/.exec(tag)?.[1];
}

/**
 * Builds a node's stamp from the key of the cluster record that the node stores, and its tag. Calls carry the expected
 * stamp, and a node with another one neither grants nor extends.
 */
export function membershipStamp(recordKey: string, tag: NodeTag): MembershipStamp {
  return `${recordKey} ${tag}` as MembershipStamp;
}

/** Returns the stamp's tag, or `undefined` if the node has none yet. */
export function tagOf(of: MembershipStamp): NodeTag | undefined {
  return (of.slice(of.indexOf(' ') + 1) || undefined) as NodeTag | undefined;
}

export function recordKeyOf(of: MembershipStamp): string {
  return of.slice(0, Math.max(0, of.indexOf(' ')));
}

/** One node's entry in the cluster record. */
export type MemberEntry = VotingEntry | QuarantinedEntry;

export interface VotingEntry {
  readonly tag: NodeTag;
  /** The node's address on the server that admitted it. A new process at this address replaces it automatically. */
  readonly at: string;
}

/** A member that has no vote until every lease that it may have lost has expired, or has been copied to it. */
export interface QuarantinedEntry {
  readonly tag: undefined;
  /** The generation in which the quarantine began. */
  readonly since: number;
  /** The address at which the next tag is expected. */
  readonly at: string;
  /** The previous voting tag, unless the node has moved. */
  readonly was?: NodeTag;
  /** The empty node that was added together with this one, and voted at once. */
  readonly addedWith?: NodeId;
}

/** Settings that all servers of a cluster must share. */
export interface SharedSettings {
  /** How far a proposed fencing token, which is a time, may be from a node's clock. */
  readonly windowMs: number;
  /** The allowed clock drift, in parts per million. */
  readonly clockDriftPpm: number;
  /** The pattern of a lock's Redis key, such as `holdfast:{ns}:lock:{name}`. */
  readonly keyTemplate: string;
  /** For a group, the ids of its Sentinels. */
  readonly sentinels?: string;
}

/**
 * The cluster's membership. Every node stores the record, and a quorum of its voting members chooses the next one. It
 * is persisted as JSON, so field names, including nested ones, must not change.
 */
export interface ClusterRecord {
  /** A unique id. */
  readonly key: string;
  /** When the nodes last agreed on a record from scratch (bootstrapped), in Unix microseconds on their clocks. */
  readonly foundedUs: number;
  /** Rises by one with each new record. */
  readonly generation: number;
  /** The number of accepts needed. Quarantined members do not lower it. */
  readonly quorum: number;
  readonly terms: SharedSettings;
  /** The members, by node id. */
  readonly seats: Readonly<Record<NodeId, MemberEntry>>;
  /** The target node list, while a reconfiguration is in progress. */
  readonly goal?: readonly NodeId[];
  /** Set once a node has joined on the way to `goal`. */
  readonly hasNewMember?: true;
  /** The generation since which grants are suspended, because leases may remain under the previous key template. */
  readonly closedSince?: number;
}

export function isNewer(one: ClusterRecord, other: ClusterRecord | undefined): boolean {
  if (other === undefined) return true;
  return one.foundedUs > other.foundedUs || (one.foundedUs === other.foundedUs && one.generation > other.generation);
}

export function memberEntries({ seats }: ClusterRecord): readonly (readonly [id: NodeId, entry: MemberEntry])[] {
  return Object.entries(seats);
}

/** Returns the tags of the voting members. */
export function tagsOf(record: ClusterRecord): readonly NodeTag[] {
  return memberEntries(record).flatMap(([, { tag }]) => tag ?? []);
}
