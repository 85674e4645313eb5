import type { NodeId } from '../nodes/redis-node.js';
import { quorum } from '../quorum.js';
import type { RedlockSettings } from '../settings.js';
import type { VoterSet } from '../voters.js';
import {
  type ClusterRecord,
  isNewer,
  type MemberEntry,
  type MembershipStamp,
  memberEntries,
  membershipStamp,
  type SharedSettings,
} from './cluster-record.js';
import { type StoredRecord, StoredRecords } from './stored-records.js';

/**
 * Follows the key template in a group's record. It is stored and compared, so a server that knows no groups grants
 * nothing.
 */
const GROUP_MARK = ' (on Redis with Sentinel)';

/**
 * Holds the cluster record that this server follows, and derives the voters from it. The record is the membership
 * that the Redis nodes have agreed on: the shared settings, and for each voting node the tag (random id) of its data.
 */
export class ClusterView {
  /** This server's own values of the settings that all servers must share. */
  readonly terms: SharedSettings;
  /** What independent nodes store. Stays empty for a group, whose Sentinels say which Redis belongs to it. */
  readonly stored: StoredRecords;
  readonly #ids: readonly NodeId[];
  #record: ClusterRecord | undefined;
  #voterSet: VoterSet;
  #conflict: string | undefined;
  #foreignConflict: string | undefined;
  #successorConflict: string | undefined;

  constructor({ windowMs, clockRateDrift, keyTemplate, group }: RedlockSettings, ids: readonly NodeId[]) {
    const ofGroup = group && { keyTemplate: `${keyTemplate}${GROUP_MARK}`, sentinels: group.sentinels };
    this.terms = { windowMs, clockDriftPpm: Math.round(clockRateDrift * 1e6), keyTemplate, ...ofGroup };
    this.#ids = ids;
    this.stored = new StoredRecords(ids);
    // No node votes until a record is known.
    const size = ids.length;
    this.#voterSet = { quorum: quorum(size), size, unknown: 0, inCluster: ids.map(() => true), stamps: {} };
  }

  get record(): ClusterRecord | undefined {
    return this.#record;
  }

  /**
   * The voters for grants. There are none while this server conflicts with the record, or the record suspends grants.
   * Every round reads them when it is sent, so that also stops a retry, and a call that was queued under an older record.
   */
  get voterSet(): VoterSet {
    const mayGrant = this.#conflict === undefined && !this.mayBeSuperseded && this.#record?.closedSince === undefined;
    return mayGrant ? this.#voterSet : { ...this.#voterSet, stamps: {} };
  }

  /**
   * The voters for this server's leases. There are none if the cluster has other lock keys than this server, because
   * grants under those keys resume when the leases under the old ones should have expired. Nor are there any
   * while the record may have a successor, which does not know these leases.
   */
  get leaseVoterSet(): VoterSet {
    const mayExtend = this.hasKeysOf(this.#record) && !this.mayBeSuperseded;
    return mayExtend ? this.#voterSet : { ...this.#voterSet, stamps: {} };
  }

  /** Whether this server has the record's key template, without which it can have no lease under that record. */
  hasKeysOf(record: ClusterRecord | undefined): boolean {
    return record?.terms.keyTemplate === this.terms.keyTemplate;
  }

  /** Whether some node stores a record that may have succeeded the current one. */
  get mayBeSuperseded(): boolean {
    return this.#successorConflict !== undefined;
  }

  memberEntry(id: NodeId): MemberEntry | undefined {
    return this.#record?.seats[id];
  }

  /** Whether the group's primary has a foreign record: that of servers with other Sentinels, or with none. */
  get isForeign(): boolean {
    return this.#foreignConflict !== undefined;
  }

  /** Notes what nodes store, and follows the right record. `mayLeave` allows a change to an unrelated one. */
  read(nodes: readonly (StoredRecord & { readonly id: NodeId })[], mayLeave: boolean): void {
    for (const node of nodes) {
      if (this.terms.sentinels === undefined) this.stored.note(node.id, node);
      else this.#readGroup(node.record);
    }
    this.#choose(this.#record, mayLeave);
  }

  /** Follows a record that is known to belong to this server's cluster, if it is newer than the current one. */
  learn(record: ClusterRecord): void {
    if (isNewer(record, this.#record)) this.#choose(record, false);
  }

  /** A foreign record is never followed. */
  #readGroup(record: ClusterRecord | undefined): void {
    const isForeign = record !== undefined && record.terms.sentinels !== this.terms.sentinels;
    this.#foreignConflict = isForeign ? sentinelsConflict(record.terms, this.terms) : undefined;
    if (record !== undefined && !isForeign) this.learn(record);
  }

  #choose(current: ClusterRecord | undefined, mayLeave: boolean): void {
    const record = this.stored.choose(current, mayLeave);
    if (record !== undefined && record !== this.#record) this.#follow(record);
    const witness = this.#ids.find((id) => this.stored.possibleSuccessor(id) !== undefined);
    this.#successorConflict = witness && successorConflict(witness);
  }

  #follow(record: ClusterRecord): void {
    this.#record = record;
    // A member without a tag may have lost data and has no vote, so no stamp is expected of it.
    const stamps: Record<NodeId, MembershipStamp> = {};
    for (const [id, { tag }] of memberEntries(record))
      if (tag !== undefined) stamps[id] = membershipStamp(record.key, tag);
    const inCluster = this.#ids.map((id) => record.seats[id] !== undefined);
    const size = memberEntries(record).length;
    this.#voterSet = {
      quorum: record.quorum,
      size,
      unknown: size - inCluster.filter(Boolean).length,
      inCluster,
      stamps,
    };
    this.#conflict = this.#conflictWith(record);
  }

  /** Whether a node's stamp (the record key and tag that it reports) names the current record and its voting tag. */
  holds(id: NodeId, of: MembershipStamp | undefined): boolean {
    return of !== undefined && this.#voterSet.stamps[id] === of;
  }

  /** Returns the members for which this server has no address. */
  unknownMembers(): readonly NodeId[] {
    const ids = this.#record === undefined ? [] : Object.keys(this.#record.seats);
    return ids.filter((id) => !this.#ids.includes(id));
  }

  /** Returns how this server's configuration conflicts with the cluster's, if it does. */
  conflict(): string | undefined {
    return this.#foreignConflict ?? this.#successorConflict ?? this.#conflict;
  }

  #conflictWith({ terms }: ClusterRecord): string | undefined {
    if (terms.sentinels !== this.terms.sentinels) return sentinelsConflict(terms, this.terms);
    const unknown = this.unknownMembers();
    if (unknown.length > 0) return unknownAdvice(unknown);
    const differences = differing(terms, this.terms);
    if (differences.length === 0) return undefined;
    const advice =
      'start this server with the same settings, or run `holdfast admin reconfigure` here to change the cluster';
    return `the cluster ${differences.join(', and ')}: ${advice}`;
  }
}

/** What to do about members that --redis-nodes does not name. */
export function unknownAdvice(ids: readonly NodeId[]): string {
  const nodes = ids.length === 1 ? 'node' : 'nodes';
  const remedy = `add them, or run \`holdfast admin reconfigure --without ${ids.join(',')}\` at a server that has them`;
  return `the cluster has the ${nodes} ${ids.join(', ')}, which --redis-nodes does not name: ${remedy}`;
}

function successorConflict(id: NodeId): string {
  return `cluster may have been replaced: ${id} has shown the record of a newer cluster; check that --redis-nodes leads to the current nodes`;
}

function sentinelsConflict(theirs: SharedSettings, mine: SharedSettings): string {
  const [there, here] = [theirs, mine].map(({ sentinels }) => sentinels ?? 'none');
  const change = mine.sentinels === undefined ? 'run `holdfast admin reconfigure` here' : 'wait for the pause to end';
  return `the cluster has --redis-sentinels ${there}, not ${here}: start this server with the same list, or stop all servers that have it and ${change}`;
}

function differing(theirs: SharedSettings, mine: SharedSettings): string[] {
  const settings: readonly (readonly [flag: string, theirs: string, mine: string])[] = [
    ['--redis-window', `${theirs.windowMs}ms`, `${mine.windowMs}ms`],
    ['--clock-drift', `${theirs.clockDriftPpm / 1e4}%`, `${mine.clockDriftPpm / 1e4}%`],
    ['--redis-key-template', theirs.keyTemplate, mine.keyTemplate],
  ];
  return settings.flatMap(([flag, there, here]) => (there === here ? [] : [`has ${flag} ${there}, not ${here}`]));
}
