import { ONLY_IF_SEPARATE, type Symptom } from '../../core/diagnostics/symptom.js';
import { type ClusterRecord, tagEnd, tagOf, termOf } from './coordinator/members/cluster-record.js';
import { ClusterView } from './coordinator/members/cluster-view.js';
import { UNRELATED, unrelatedRemedy } from './coordinator/members/stored-records.js';
import { quarantineMs, type RedlockSettings, sharesKeys } from './coordinator/settings.js';
import { NO_COPY, type NodeExamination, type UsableNode, WAIT_INSTEAD } from './node/examination.js';

export interface ClusterExamination {
  readonly nodes: readonly NodeExamination[];
  /** Why a server starting now could not grant, even after the quarantine (the wait for lost leases to expire). */
  readonly problem: string | undefined;
  readonly symptoms: readonly Symptom[];
  /** For a group, what each Sentinel has said, as a phrase that follows its name. */
  readonly sentinels?: readonly { readonly id: string; readonly status: string }[];
  /** The length of the whole pause, if a group's primary has no vote yet. */
  readonly pauseMs?: number | undefined;
  /** Set if the only node has a replica that no Sentinel manages. `isNew`: no cluster has used the node. */
  readonly replicated?: { readonly id: string; readonly isNew: boolean };
}

type Node = UsableNode & Pick<NodeExamination, 'id' | 'address'>;

/** Judges from each Redis node's examination whether a server could grant, for `--check` and `holdfast doctor`. */
export function assessCluster(nodes: readonly NodeExamination[], settings: RedlockSettings): ClusterExamination {
  // For an unusable node, `found` is the reason.
  const usable = nodes.flatMap(({ id, address, found }) =>
    typeof found === 'string' ? [] : [{ id, address, ...found }],
  );
  // The view chooses the cluster record (the agreed membership) as a starting server does.
  const view = new ClusterView(
    settings,
    nodes.map(({ id }) => id),
  );
  const stored = usable.map(({ id, facts, record, status }) => {
    const tag = tagOf(status.stamp);
    // A server's first poll discards a record that an independent node has loaded from disk.
    const isKept = settings.group !== undefined || tag?.endsWith(tagEnd(facts.identity)) === true;
    return { id, tag: isKept ? tag : undefined, record: isKept ? record : undefined };
  });
  view.read(stored, false);
  const own = usable.filter(({ id }) => !view.stored.isUnrelated(id));
  const problem =
    duplicateProblem(usable) ??
    view.conflict() ??
    view.stored.undecidedProblem() ??
    quorumProblem(own, view, settings.windowMs);
  const symptoms = nodes.flatMap((node) => node.symptoms);
  for (const { id } of usable.filter((node) => !own.includes(node))) {
    symptoms.push({
      severity: 'error',
      subject: id,
      finding: UNRELATED,
      remedy: unrelatedRemedy(id),
      failedTo: 'grant',
    });
  }
  if (problem !== undefined) {
    const finding = `grants nothing: ${problem}`;
    const remedy = `see docs/operations/redis-${settings.group === undefined ? 'nodes' : 'sentinel'}.md`;
    const connected = nodes.length - symptoms.filter(({ failedTo }) => failedTo === 'connect').length;
    const failedTo = connected < view.voterSet.quorum ? 'connect' : 'grant';
    symptoms.push({ severity: 'error', subject: 'store', finding, remedy, preventsGrants: true, failedTo });
  }
  const [first] = usable;
  if (settings.group !== undefined) {
    const isPaused = problem === undefined && first !== undefined && !hasVote(first, view.record);
    return { nodes, problem, symptoms, pauseMs: isPaused ? quarantineMs(settings, 0) : undefined };
  }
  if (nodes.length > 1 && sharesKeys(settings)) {
    const finding = `shares its keys with other libraries, ${NO_COPY}`;
    const remedy = `stop the processes that wait for locks with those libraries, and then ${WAIT_INSTEAD}`;
    symptoms.push({ severity: 'warning', subject: 'store', finding, remedy });
  }
  if (nodes.length > 1 || first?.facts.hasReplicas !== true) return { nodes, problem, symptoms };
  const isNew = first.record === undefined && !first.hasGranted;
  return { nodes, problem, symptoms, replicated: { id: first.id, isNew } };
}

/** Detects two addresses that lead to one Redis process. `identity` is the process's `run_id`. */
function duplicateProblem(nodes: readonly Node[]): string | undefined {
  for (const node of nodes) {
    const first = nodes.find(({ facts }) => facts.identity === node.facts.identity);
    if (first === undefined || first === node) continue;
    return `${first.id} and ${node.id} are one and the same Redis: each node must be a process of its own`;
  }
  return undefined;
}

function quorumProblem(
  usable: readonly Node[],
  { voterSet, record }: ClusterView,
  windowMs: number,
): string | undefined {
  const { quorum, size } = voterSet;
  // `seats` has the record's entry for each member. A new cluster has no record, so every node counts.
  const members = usable.filter(({ id }) => record === undefined || record.seats[id] !== undefined);
  const count = members.length;
  if (count < quorum) return `only ${count} of ${size} nodes can be used, and ${quorum} must agree to a grant`;
  if (withinWindow(members, windowMs).length < quorum) {
    return `node clocks disagree: fewer than ${quorum} nodes have a time within --redis-window of the median clock`;
  }
  const withoutVote = members.filter((node) => !hasVote(node, record));
  if (count - withoutVote.length >= quorum) return undefined;
  // Too few nodes have a vote, so the cluster must agree on a record from scratch, which needs every node.
  if (count < size)
    return `only ${count} of ${size} nodes can be used, and all must answer to start a cluster or to recover most of its nodes`;
  for (const { id, address, otherDatabase } of withoutVote) {
    if (record === undefined && otherDatabase !== undefined) {
      return `wrong database: ${id} has this cluster in database ${otherDatabase}; use that; choose another --redis-cluster ${ONLY_IF_SEPARATE}`;
    }
    if (record !== undefined && record.seats[id]?.at !== address) {
      return `node moved: ${id} is a new Redis at a new address; accept it with holdfast admin replace ${id}`;
    }
  }
  return undefined;
}

/**
 * Whether the node still has the tag (the id of its data) under which the record lists it. A tag ends with the id of
 * the Redis process, so a tag that was restored from disk does not count. Nor does one from a group's earlier term.
 */
function hasVote({ id, facts, status }: Node, record: ClusterRecord | undefined): boolean {
  const tag = record?.seats[id]?.tag;
  if (tag === undefined || termOf(tag) !== facts.primary?.term) return false;
  return tag === tagOf(status.stamp) && tag.endsWith(tagEnd(facts.identity));
}

/** Returns the nodes that would accept a token taken from the median clock. */
function withinWindow(nodes: readonly Node[], windowMs: number): readonly Node[] {
  // `clockUs` is a node's raw clock. The node compares tokens with `nowUs`, which is never before its last grant.
  const offsets = nodes.map(({ status, receivedMs }) => status.clockUs / 1_000 - receivedMs).sort((a, b) => a - b);
  const medianMs = offsets[Math.floor(offsets.length / 2)] ?? 0;
  return nodes.filter(({ status, receivedMs }) => Math.abs(status.nowUs / 1_000 - receivedMs - medianMs) <= windowMs);
}
