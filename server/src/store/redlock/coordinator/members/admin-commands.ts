import type { NodesOutcome } from '../../../../core/ports/index.js';
import type { ControlReply } from '../nodes/control-command.js';
import type { NodeId } from '../nodes/redis-node.js';
import { sharesKeys } from '../settings.js';
import { type ClusterRecord, memberEntries } from './cluster-record.js';
import { type ClusterView, unknownAdvice } from './cluster-view.js';
import type { Member } from './member.js';
import type { MemberRecovery } from './member-recovery.js';
import {
  absentMembers,
  keepsWorkingQuorum,
  nextRecord,
  quarantinedEntry,
  type RecordChange,
  towardsGoal,
  withGoal,
  withMemberEntry,
  withSharedSettings,
} from './next-record.js';

/** Short enough for a waiting operator, and long enough to scan many keys. */
const ADMIN_DEADLINE_MS = 3_000;
/** Other servers may be changing the record concurrently. */
const TRIES = 5;

export interface AdminCommandPorts {
  readonly members: readonly Member[];
  readonly view: ClusterView;
  readonly recovery: MemberRecovery;
  readonly addressOf: (node: number) => string;
}

/**
 * Implements `holdfast admin init`: writes the first cluster record (the membership that the Redis nodes store) without
 * the quarantine, the usual wait for lost leases to expire. Refuses unless every node answers and a scan (`census`)
 * finds no data from an earlier cluster.
 */
export async function declareNew({ members, view, recovery }: AdminCommandPorts): Promise<NodesOutcome> {
  if (view.record !== undefined) return refused(`${names(members)} already voted: this cluster is not new`);
  const problem = recovery.bootstrapProblem();
  if (problem !== undefined) return refused(problem);
  const censuses = await Promise.all(
    members.map(async (member) => ({ member, reply: await member.sendCommand({ kind: 'census' }, ADMIN_DEADLINE_MS) })),
  );
  const problems = censuses.flatMap(({ member, reply }) => {
    const found = censusProblem(reply);
    return found === undefined ? [] : [`${member.node.id} ${found}`];
  });
  if (problems.length > 0) return refused(problems.join('; '));
  // The proposal names each node's tag (the id of its data), so a node that loses data from now on invalidates it.
  for (let tries = 0; tries < TRIES && view.record === undefined; tries += 1) {
    if (await recovery.bootstrap())
      return done(`${members.length === 1 ? '1 node' : `${members.length} nodes`} began as a new cluster`);
    await refreshNodes(members);
  }
  return refused('init failed: not all nodes accepted the cluster record; see `holdfast ls --nodes`, and try again');
}

/**
 * Updates this server's view of the nodes, with two pings each. The first reply reveals a changed record or tag, which
 * triggers a read of the node's state. The second ping waits for that read.
 */
async function refreshNodes(members: readonly Member[]): Promise<void> {
  for (let round = 0; round < 2; round += 1) {
    await Promise.all(members.map((member) => member.sendCommand({ kind: 'pulse' }, ADMIN_DEADLINE_MS)));
  }
}

/**
 * Deletes a node's ballots (the highest token accepted for each lock) and membership state, as if it had lost its data.
 */
export async function resetNode({ members }: AdminCommandPorts, nodeId: string): Promise<NodesOutcome> {
  const member = members.find(({ node }) => node.id === nodeId);
  if (member === undefined) return refused(`there is no node ${nodeId}; there are ${names(members)}`);
  const reply = await member.sendCommand({ kind: 'reset' }, ADMIN_DEADLINE_MS);
  if (reply.kind === 'fault') return refused(`${nodeId} ${reply.fault.message}`);
  const forgotten = reply.outcome.kind === 'reset' ? reply.outcome.forgottenKeys : 0;
  return done(`${nodeId} forgot ${forgotten} keys, and votes again after its quarantine`);
}

/** Makes the Redis at this server's address for `nodeId` the member, whatever the member's previous address. */
export async function replaceNode(ports: AdminCommandPorts, nodeId: string): Promise<NodesOutcome> {
  const { addressOf, recovery, members } = ports;
  const member = members.find(({ node }) => node.id === nodeId);
  if (member === undefined) return refused(`there is no node ${nodeId}; there are ${names(members)}`);
  const tag = recovery.votingEntryFor(member)?.tag;
  if (tag === undefined) return refused(`${nodeId} ${member.problem() ?? 'is being checked'}`);
  const address = addressOf(member.index);
  // Succeeds only if too few members are left to change the record. The approval then applies to the next bootstrap, in
  // which all nodes agree on a record from scratch.
  if (recovery.approveReplacement(member)) {
    return done(
      `the Redis at ${address} takes the place of ${nodeId}; most nodes have lost their data, so the cluster bootstraps again once all nodes answer`,
    );
  }
  const change = (record: ClusterRecord): RecordChange | string => {
    // The entry has the member's address (`at`), and its tag unless the member is quarantined.
    const entry = record.seats[nodeId];
    if (entry === undefined) return `${nodeId} is not a member yet: run \`holdfast admin reconfigure\``;
    if (entry.tag === tag) return `${nodeId} is the Redis at ${address} already`;
    // Repeating the change would restart the quarantine.
    if (entry.tag === undefined && entry.at === address) {
      return `the Redis at ${address} takes the place of ${nodeId} already, and votes after its quarantine`;
    }
    const other = memberEntries(record).find(([, { tag: theirs }]) => theirs === tag);
    if (other !== undefined) return `the Redis at ${address} is ${other[0]}`;
    return withMemberEntry(record, nodeId, quarantinedEntry(record, address));
  };
  return changed(ports, change, `the Redis at ${address} takes the place of ${nodeId}, and votes after its quarantine`);
}

/**
 * Applies this server's shared settings (`view.terms`) and its node list, minus `without`, to the cluster. A new node
 * list is stored as the record's `goal`, which the servers then reach step by step.
 */
export async function reconfigure(ports: AdminCommandPorts, without: readonly NodeId[]): Promise<NodesOutcome> {
  const { members, recovery, view } = ports;
  const goal = members.map(({ node }) => node.id).filter((id) => !without.includes(id));
  if (goal.length === 0) return refused('cannot remove every node: at least one must remain');
  // Removing a node needs a quorum of the current members, so this server must know all of them.
  const unknown = view.unknownMembers();
  if (unknown.length > 0) return refused(unknownAdvice(unknown));
  const message =
    'the cluster is configured as this server is; restart the other servers with the same settings, and see `holdfast ls --nodes`';
  const warning = uncopiedWarning(ports, goal);
  const change = (record: ClusterRecord): RecordChange | NodesOutcome | string => {
    const ids = memberEntries(record).map(([id]) => id);
    const isSameList = ids.length === goal.length && goal.every((id) => ids.includes(id));
    const isSame = JSON.stringify(record.terms) === JSON.stringify(view.terms);
    if (isSame && isSameList && record.goal === undefined) return 'the cluster is configured as this server is';
    const settings = withSharedSettings(record, view.terms);
    if (isSameList) return { ...settings, goal: undefined };
    const added = members.filter(({ node }) => goal.includes(node.id) && !ids.includes(node.id));
    const unfit = added.find((member) => recovery.votingEntryFor(member) === undefined);
    if (unfit !== undefined) return refused(`cannot add ${unfit.node.id}: it ${unfit.problem()}`);
    const next = { ...settings, ...withGoal(record, goal, recovery.nodes) };
    if (!keepsWorkingQuorum(nextRecord(record, next, ''), recovery.nodes))
      return refused(noQuorumText(absentMembers(record, recovery.nodes)));
    // A new record would restart the wait between two steps, so a script that repeats the command would never end.
    const isRepeat = isSame && next.seats === undefined && record.goal?.toSorted().join() === goal.toSorted().join();
    return isRepeat && record.hasNewMember ? done(message + warning) : next;
  };
  return changed(ports, change, message + warning);
}

/** If the working members are too few for the larger quorum, only a copy lets their leases be extended. */
function uncopiedWarning({ recovery, view }: AdminCommandPorts, goal: readonly NodeId[]): string {
  const { record, terms } = view;
  if (record === undefined || !sharesKeys(terms)) return '';
  const working = memberEntries(record).length - absentMembers(record, recovery.nodes).length;
  if (working >= (towardsGoal({ ...record, goal }, recovery.nodes)?.quorum ?? 0)) return '';
  return '; warning: this ends the current leases, because new nodes get no copy of the locks while keys are shared with other libraries';
}

function noQuorumText(absent: readonly NodeId[]): string {
  const remedy =
    absent.length > 0
      ? `first repair, replace or remove ${absent.join(', ')}`
      : 'a cluster of one or two nodes must first grow to three';
  return `too few working nodes for this change: ${remedy}`;
}

/** Has the nodes agree on a change of the record. `change` returns it, a refusal, or the reason why none is needed. */
async function changed(
  { recovery, members, view }: AdminCommandPorts,
  change: (record: ClusterRecord) => RecordChange | NodesOutcome | string,
  message: string,
): Promise<NodesOutcome> {
  const earlier = recovery.v1ServersProblem();
  if (earlier !== undefined) return refused(earlier);
  for (let tries = 0; tries < TRIES; tries += 1) {
    const { record } = view;
    const doubt = view.mayBeSuperseded ? view.conflict() : view.stored.undecidedProblem();
    if (doubt !== undefined) return refused(doubt);
    if (record === undefined) return refused('cluster not initialised: the nodes have no cluster record yet');
    if (recovery.needsBootstrap()) return refused(recovery.bootstrapProblem() ?? bootstrapPendingText(recovery));
    const next = change(record);
    // On a retry, a reason is taken to mean that an earlier try has taken effect after all.
    if (typeof next === 'string') return tries === 0 ? refused(next) : done(message);
    if ('kind' in next) return next;
    if (await recovery.change(record, next)) return done(message);
    await refreshNodes(members);
  }
  return refused('not enough members have agreed; see `holdfast ls --nodes`, and try again');
}

/** Explains that an admin command must wait until the cluster has bootstrapped again. */
function bootstrapPendingText(recovery: MemberRecovery): string {
  const leftMs = recovery.bootstrapLeftMs();
  const when = leftMs === undefined ? '' : ` in ${Math.ceil(leftMs / 1_000)} s`;
  return `most nodes have lost their data, and the cluster bootstraps again automatically${when}: try again then`;
}

function censusProblem(reply: ControlReply): string | undefined {
  if (reply.kind === 'fault') return reply.fault.message;
  if (reply.outcome.kind !== 'census' || reply.outcome.found.length === 0) return undefined;
  return `is not empty: ${reply.outcome.found.join(', ')}`;
}

function names(members: readonly Member[]): string {
  return members.map(({ node }) => node.id).join(', ');
}

function done(message: string): NodesOutcome {
  return { kind: 'done', message };
}

function refused(message: string): NodesOutcome {
  return { kind: 'refused', message };
}
