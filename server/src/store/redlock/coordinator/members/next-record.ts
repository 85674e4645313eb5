import type { NodeId } from '../nodes/redis-node.js';
import { quorum } from '../quorum.js';
import {
  type ClusterRecord,
  type MemberEntry,
  memberEntries,
  type NodeTag,
  type SharedSettings,
} from './cluster-record.js';

/**
 * What changes from one record to the next: the shared settings (`terms`), the members by node id (`seats`), the target
 * node list (`goal`), or the generation since which grants are suspended (`closedSince`).
 */
export type RecordChange = Partial<Pick<ClusterRecord, 'quorum' | 'terms' | 'seats' | 'hasNewMember'>> & {
  readonly goal?: readonly NodeId[] | undefined;
  readonly closedSince?: number | undefined;
};

/** Builds the next cluster record, the agreed membership of the Redis nodes. `key` must be unique. */
export function nextRecord(record: ClusterRecord, change: RecordChange, key: string): ClusterRecord {
  // A change clears `goal` or `closedSince` by setting it to `undefined`. The new record then omits the field.
  const { goal, hasNewMember, closedSince, ...kept } = { ...record, ...change };
  const pending = goal && { goal, ...(hasNewMember && { hasNewMember }) };
  const rest = { ...pending, ...(closedSince !== undefined && { closedSince }) };
  return { ...kept, key, generation: record.generation + 1, ...rest };
}

/** Returns a change that replaces one member's entry. */
export function withMemberEntry(record: ClusterRecord, id: NodeId, entry: MemberEntry): RecordChange {
  return { seats: { ...record.seats, [id]: entry } };
}

/**
 * Returns the entry of a quarantined member, which has no vote until the leases that it may lack have expired. Unlike a
 * voting member's entry, it has no tag (the id of the node's data). `at` is the address where the next tag is expected,
 * and `was` is the previous tag.
 */
export function quarantinedEntry(record: ClusterRecord, at: string, was?: NodeTag): MemberEntry {
  return { tag: undefined, since: record.generation + 1, at, ...(was !== undefined && { was }) };
}

export interface NodeLookup {
  /** Returns an entry for the node's current tag, or `undefined` if the node is unusable. */
  readonly votingEntryFor: (id: NodeId) => MemberEntry | undefined;
  /** Whether the node's quarantine has ended. */
  readonly isOver: (id: NodeId) => boolean;
}

/**
 * Returns the next step towards the target node list (`goal`), or `undefined` if none is possible yet. A step must leave
 * a quorum of working members, because only such a quorum can grant, or take the step back.
 */
export function towardsGoal(record: ClusterRecord, nodes: NodeLookup): RecordChange | undefined {
  const step = nextStep(record, nodes, absentMembers(record, nodes));
  return step && hasWorkingQuorum(nextRecord(record, step, ''), nodes) ? step : undefined;
}

/**
 * Returns a change that stores a goal. It also takes the vote from one member that is to leave and does not work,
 * so that no server begins with one that does.
 */
export function withGoal(record: ClusterRecord, goal: readonly NodeId[], nodes: NodeLookup): RecordChange {
  const isAbsentLeaving = absentMembers(record, nodes).some((id) => !goal.includes(id));
  return { ...(isAbsentLeaving && towardsGoal({ ...record, goal }, { ...nodes, isOver: () => false })), goal };
}

/**
 * Whether every step to the record's goal leaves a working quorum, if the nodes stay as they are. This holds whether
 * the absent members leave first, or all leave in the order of their ids.
 */
export function keepsWorkingQuorum(record: ClusterRecord, nodes: NodeLookup): boolean {
  if (!hasWorkingQuorum(record, nodes)) return false;
  if (record.goal === undefined) return true;
  const later: NodeLookup = { ...nodes, isOver: () => true };
  const steps = [absentMembers(record, nodes), []].flatMap((first) => nextStep(record, later, first) ?? []);
  const distinct = new Map(steps.map((step) => [JSON.stringify(step), nextRecord(record, step, '')]));
  if (distinct.size > 0) return [...distinct.values()].every((next) => keepsWorkingQuorum(next, nodes));
  // The next step waits for a quarantined member to vote again.
  const [id] = memberEntries(record).find(([, { tag }]) => tag === undefined) ?? [];
  const entry = id === undefined || !record.goal.includes(id) ? undefined : nodes.votingEntryFor(id);
  if (id === undefined || entry === undefined) return false;
  return keepsWorkingQuorum(nextRecord(record, withMemberEntry(record, id, entry), ''), nodes);
}

/** Returns the members that do not work: they are quarantined, do not answer, or have lost their data. */
export function absentMembers(record: ClusterRecord, { votingEntryFor }: NodeLookup): readonly NodeId[] {
  return memberEntries(record).flatMap(([id, { tag }]) =>
    tag !== undefined && votingEntryFor(id)?.tag === tag ? [] : id,
  );
}

function hasWorkingQuorum(record: ClusterRecord, nodes: NodeLookup): boolean {
  return memberEntries(record).length - absentMembers(record, nodes).length >= record.quorum;
}

/**
 * Returns the next step, whether or not it leaves a working quorum. Removals go first, beginning with the members in
 * `first`. Every quorum after a step must include a node that stores each current lease, or one lock could be granted
 * twice. A quarantined member has no vote but counts towards the cluster's size, and by the end of its quarantine every
 * lease from before has expired or been extended on a quorum without it.
 *
 * An even-sized cluster changes by one node at a time, and an odd-sized one can change by two:
 * - From 3 to 5, one new node votes at once and the other is quarantined. A quorum is then 3 of 4 voters, which
 *   includes 2 of the 3 old nodes.
 * - From 5 to 3, one node is quarantined. Afterwards each lease is on 3 of the other 4, and so still on 2 of 3 when a
 *   second node leaves.
 */
function nextStep(
  record: ClusterRecord,
  { votingEntryFor, isOver }: NodeLookup,
  first: readonly NodeId[],
): RecordChange | undefined {
  const { goal } = record;
  if (goal === undefined) return undefined;
  const seats = new Map(memberEntries(record));
  const toAdd = goal.filter((id) => !seats.has(id)).sort();
  const toRemove = [...seats.keys()].filter((id) => !goal.includes(id)).sort();
  toRemove.sort((one, other) => Number(first.includes(other)) - Number(first.includes(one)));
  const quarantinedIds = [...seats].flatMap(([id, { tag }]) => (tag === undefined ? [id] : []));
  if (toAdd.length === 0 && toRemove.length === 0) return quarantinedIds.length === 0 ? { goal: undefined } : undefined;
  const [leaving] = toRemove;
  if (leaving !== undefined) {
    // A member leaves in two steps: it is quarantined, and then removed. `free` has taken the first step.
    const free = quarantinedIds.find((id) => toRemove.includes(id));
    if (free === undefined) {
      const entry = seats.get(leaving);
      if (entry === undefined || quarantinedIds.length > 0) return undefined;
      return withMemberEntry(record, leaving, quarantinedEntry(record, entry.at));
    }
    if (!isOver(free)) return undefined;
    return removal(record, free, toRemove, toAdd, votingEntryFor);
  }
  return quarantinedIds.length > 0 ? undefined : addition(record, toAdd, votingEntryFor);
}

/** Replaces or removes the member whose quarantine has ended. An odd-sized cluster can drop a second member with it. */
function removal(
  record: ClusterRecord,
  free: NodeId,
  toRemove: readonly NodeId[],
  [successor]: readonly NodeId[],
  votingEntryFor: NodeLookup['votingEntryFor'],
): RecordChange | undefined {
  const { [free]: _, ...others } = record.seats;
  if (successor !== undefined) {
    const entry = votingEntryFor(successor);
    return entry === undefined ? undefined : { seats: { ...others, [successor]: entry } };
  }
  const second = isOdd(record) ? toRemove.find((id) => id !== free) : undefined;
  // Without a second member to drop, this removes nothing: `free` is already missing from `others`.
  const { [second ?? free]: __, ...seats } = others;
  return { seats, quorum: quorum(Object.keys(seats).length) };
}

/** Adds one node in quarantine. An odd-sized cluster can add two nodes instead, the first of which votes at once. */
function addition(
  record: ClusterRecord,
  [first, second]: readonly NodeId[],
  votingEntryFor: NodeLookup['votingEntryFor'],
): RecordChange | undefined {
  const one = first === undefined ? undefined : votingEntryFor(first);
  if (first === undefined || one === undefined) return undefined;
  if (second === undefined || !isOdd(record)) {
    const seats = { ...record.seats, [first]: quarantinedEntry(record, one.at) };
    return { seats, quorum: quorum(Object.keys(seats).length) };
  }
  const other = votingEntryFor(second);
  if (other === undefined) return undefined;
  const waiting = { ...quarantinedEntry(record, other.at), addedWith: first };
  const seats = { ...record.seats, [first]: one, [second]: waiting };
  return { seats, quorum: quorum(Object.keys(seats).length) };
}

function isOdd({ seats }: ClusterRecord): boolean {
  return Object.keys(seats).length % 2 === 1;
}

/** Changes the shared settings. A new pattern for lock keys suspends grants until leases under the old keys expire. */
export function withSharedSettings(record: ClusterRecord, terms: SharedSettings): RecordChange {
  const isMoved = terms.keyTemplate !== record.terms.keyTemplate;
  return { terms, ...(isMoved && { closedSince: record.generation + 1 }) };
}
