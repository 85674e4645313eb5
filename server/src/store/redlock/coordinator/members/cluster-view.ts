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

/** Follows the key template in a group's record. Servers up to 0.8.0 then report a conflict, and grant nothing. */
const GROUP_MARK = ' (on Redis with Sentinel)';

/**
 * Holds the newest cluster record that this server knows, and derives the voters from it. The record is the membership
 * that the Redis nodes have agreed on: the shared settings, and for each voting node the tag (random id) of its data.
 */
export class ClusterView {
  /** This server's own values of the settings that all servers must share. */
  readonly terms: SharedSettings;
  readonly #ids: readonly NodeId[];
  #record: ClusterRecord | undefined;
  #voterSet: VoterSet;
  #conflict: string | undefined;
  #foreignConflict: string | undefined;

  constructor({ windowMs, clockRateDrift, keyTemplate, group }: RedlockSettings, ids: readonly NodeId[]) {
    const ofGroup = group && { keyTemplate: `${keyTemplate}${GROUP_MARK}`, sentinels: group.sentinels };
    this.terms = { windowMs, clockDriftPpm: Math.round(clockRateDrift * 1e6), keyTemplate, ...ofGroup };
    this.#ids = ids;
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
    const mayGrant = this.#conflict === undefined && this.#record?.closedSince === undefined;
    return mayGrant ? this.#voterSet : { ...this.#voterSet, stamps: {} };
  }

  /**
   * The voters for this server's leases. There are none if the cluster has other lock keys than this server, because
   * grants under those keys resume when the leases under the old ones should have expired.
   */
  get leaseVoterSet(): VoterSet {
    const hasSameKeys = this.#record?.terms.keyTemplate === this.terms.keyTemplate;
    return hasSameKeys ? this.#voterSet : { ...this.#voterSet, stamps: {} };
  }

  memberEntry(id: NodeId): MemberEntry | undefined {
    return this.#record?.seats[id];
  }

  /** Whether the group's primary has a foreign record: that of servers with other Sentinels, or with none. */
  get isForeign(): boolean {
    return this.#foreignConflict !== undefined;
  }

  /** Notes the record that a node stores, and returns it unless it is foreign. Such a record is never adopted. */
  screen(record: ClusterRecord | undefined): ClusterRecord | undefined {
    const isForeign = record !== undefined && ![record.terms.sentinels, undefined].includes(this.terms.sentinels);
    this.#foreignConflict = isForeign ? sentinelsConflict(record.terms, this.terms) : undefined;
    return isForeign ? undefined : record;
  }

  /** Adopts the record and returns true if it is newer than the current one. */
  learn(record: ClusterRecord): boolean {
    if (record.key === this.#record?.key || !isNewer(record, this.#record)) return false;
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
    return true;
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
    return this.#foreignConflict ?? this.#conflict;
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
