import type { ClusterRecord, NodeTag } from '../../../server/src/store/redlock/coordinator/members/cluster-record.js';
import type {
  ClusterConfiguration,
  ControlCommand,
  ControlReply,
  ExpectedStamps,
  NodeFacts,
  NodeId,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';

type AdmittedFacts = Pick<NodeFacts, 'identity' | 'promotion'>;

/** Builds a cluster record with these members. */
export function recordOf(seats: ClusterRecord['seats'], changed: Partial<ClusterRecord> = {}): ClusterRecord {
  const terms = { windowMs: 5_000, clockDriftPpm: 10_000, keyTemplate: 'holdfast:{ns}:lock:{name}' };
  const quorum = Math.floor(Object.keys(seats).length / 2) + 1;
  return { key: 'of-a-test', foundedUs: 1, generation: 1, quorum, terms, seats, ...changed };
}

/** The server's functions for building tags and stamps. */
export type TagFunctions = Pick<
  typeof import('../../../server/src/store/redlock/coordinator/members/cluster-record.js'),
  'membershipStamp' | 'nodeTag' | 'tagOf'
>;

/** Tags the nodes and installs a record, skipping Paxos. Returns the stamps that batches must carry. */
export async function admitNodesWith(
  { membershipStamp, nodeTag, tagOf }: TagFunctions,
  nodes: readonly {
    readonly id: NodeId;
    readonly facts: AdmittedFacts;
    readonly command: (command: ControlCommand) => Promise<ControlReply>;
  }[],
  earlier: ClusterConfiguration,
  changed: Partial<ClusterRecord> = {},
): Promise<ExpectedStamps> {
  const seats: Record<NodeId, { tag: NodeTag; at: string }> = {};
  for (const { id, facts, command } of nodes) {
    const tag = nodeTag('test', facts);
    const reply = await command({ kind: 'poll', tag, maxTtlMs: 60_000, server: 'test', sees: [] });
    const there = reply.kind === 'done' ? tagOf(reply.status.stamp) : undefined;
    if (there === undefined) throw new Error(`${id} has no memory: ${JSON.stringify(reply)}`);
    seats[id] = { tag: there, at: '' };
  }
  const record = recordOf(seats, changed);
  for (const { command } of nodes) await command({ kind: 'install', record, earlier });
  return Object.fromEntries(Object.entries(seats).map(([id, { tag }]) => [id, membershipStamp(record.key, tag)]));
}
