import { ONLY_IF_SEPARATE } from '../../../../core/diagnostics/symptom.js';
import type { PollResult } from '../nodes/control-command.js';
import type { NodeId } from '../nodes/redis-node.js';
import { quorum } from '../quorum.js';
import { quarantineMs, type RedlockSettings } from '../settings.js';
import type { ClusterRecord, MemberEntry, SharedSettings, VotingEntry } from './cluster-record.js';
import type { ClusterView } from './cluster-view.js';
import type { Member } from './member.js';
import { UNRELATED } from './stored-records.js';

/**
 * A pseudo node id. Each server stores on the nodes a list of the members that it reaches, which other servers read as
 * `seenByOthers`. A server adds this id to its list if its settings match the cluster's.
 */
export const SETTINGS_MATCH: NodeId = '*';

/** Checks that distinguish a Redis node that lost its data from a wrong address for that node. */
export interface LocationChecks {
  /** Whether the Redis at this address may succeed the member: the address is unchanged, or an operator approved. */
  isInPlace(member: Member, entry: MemberEntry): boolean;
  /** Whether another server still reaches the member with its data. */
  isSeenElsewhere(id: NodeId): boolean;
}

/**
 * Returns why the Redis nodes cannot bootstrap, that is, agree on a new cluster record (the list of voting nodes) from
 * scratch. A cluster bootstraps when it is new or most nodes have lost their data. Returns `undefined` if only the
 * quarantine may remain, the wait for lost leases to expire.
 *
 * All nodes must answer, so that one shared node is enough to stop two concurrent bootstraps. A server whose settings
 * differ from the cluster's defers to any server whose settings match.
 */
export function bootstrapProblem(
  nodes: readonly Member[],
  view: ClusterView,
  { isInPlace, isSeenElsewhere }: LocationChecks,
): string | undefined {
  const unrelated = nodes.find(({ node }) => view.stored.isUnrelated(node.id));
  if (unrelated !== undefined) return `${unrelated.node.id} ${UNRELATED}`;
  const undecided = view.stored.undecidedProblem();
  if (undecided !== undefined) return undecided;
  if (view.mayBeSuperseded) return view.conflict();
  const hasMatchingServer = nodes.some(
    ({ tracker }) => tracker.lastPoll?.seenByOthers.includes(SETTINGS_MATCH) === true,
  );
  // `conflict` says how this server's settings or node list differ from the record's.
  const conflict = hasMatchingServer || view.unknownMembers().length > 0 ? view.conflict() : undefined;
  if (conflict !== undefined) return conflict;
  // A node's tag, the random id of its data, is unknown until this server has polled the node.
  const absent = nodes.filter(({ tracker, reachable }) => !reachable || tracker.tag === undefined);
  if (absent.length > 0) return `${names(absent)} must answer as well: bootstrapping a cluster needs all its nodes`;
  if (view.record !== undefined) return relocationProblem(nodes, view.record, { isInPlace, isSeenElsewhere });
  return nodes
    .map(({ tracker, node }) => tracker.lastPoll && foreignClusterProblem(node.id, tracker.lastPoll))
    .find(Boolean);
}

/**
 * Returns why data that seems lost may still exist at another address, or `undefined` if it is really lost. A node's
 * data seems lost when its tag, the random id of that data, differs from the tag in the record.
 */
export function relocationProblem(
  nodes: readonly Member[],
  { seats }: ClusterRecord,
  { isInPlace, isSeenElsewhere }: LocationChecks,
): string | undefined {
  // `seats` has the record's entry for each member, by node id.
  const lost = nodes.filter(({ tracker, node }) => seats[node.id]?.tag !== tracker.tag);
  const moved = lost.filter((member) => {
    const entry = seats[member.node.id];
    return entry !== undefined && !isInPlace(member, entry);
  });
  const [first] = moved;
  if (first !== undefined) {
    return `${names(moved)} has a new address, and most nodes have lost their data: \`holdfast admin replace ${first.node.id}\` bootstraps the cluster again with the Redis at that address`;
  }
  const seen = lost.filter(({ node }) => isSeenElsewhere(node.id));
  return seen.length > 0
    ? `other servers find ${names(seen)} at a different Redis than this server does; check --redis-nodes`
    : undefined;
}

/** Returns why a node without a record appears to belong to a cluster in another database. */
function foreignClusterProblem(id: NodeId, { otherDatabase }: PollResult): string | undefined {
  if (otherDatabase === undefined) return undefined;
  return `${id} has this cluster in its database ${otherDatabase}: use that database; choose another --redis-cluster ${ONLY_IF_SEPARATE}`;
}

/**
 * Returns when every lease that the nodes may have lost has expired, or `undefined` if that is not yet known. The wait
 * starts when this server first saw the newest tag (`sinceMs`), or when another server last used a replaced node
 * (`usedUntilMs`), whichever is later.
 */
export function bootstrapEndMs(
  nodes: readonly Member[],
  settings: RedlockSettings,
  before: SharedSettings | undefined,
  usedUntilMs: number,
): number | undefined {
  // `windowMs` is how far a token may be from a node's clock. The quarantine lasts at least two windows, so the mean
  // makes it cover the old window plus the new one.
  const windowMs = (settings.windowMs + (before?.windowMs ?? settings.windowMs)) / 2;
  const greatestTtlMs = rememberedTtlMs(nodes);
  const startMs = Math.max(usedUntilMs, ...nodes.map(({ tracker }) => tracker.sinceMs));
  const endMs = startMs + quarantineMs({ ...settings, windowMs }, greatestTtlMs);
  return Number.isFinite(endMs) ? endMs : undefined;
}

/** Returns the greatest maximum TTL that any of the nodes remembers. */
export function rememberedTtlMs(nodes: readonly Member[]): number {
  return Math.max(...nodes.map(({ tracker }) => tracker.lastPoll?.greatestTtlMs ?? 0));
}

/** Builds the bootstrap record, which is newer than any earlier record. */
export function bootstrapRecord(
  { record, terms }: ClusterView,
  seats: Readonly<Record<NodeId, VotingEntry>>,
  nowUs: number,
  key: string,
): ClusterRecord {
  return {
    key,
    foundedUs: Math.max(nowUs, (record?.foundedUs ?? 0) + 1),
    generation: (record?.generation ?? 0) + 1,
    quorum: quorum(Object.keys(seats).length),
    terms,
    seats,
  };
}

function names(members: readonly Member[]): string {
  return members.map(({ node }) => node.id).join(', ');
}
