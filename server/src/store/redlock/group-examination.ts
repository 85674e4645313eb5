import type { Symptom } from '../../core/diagnostics/symptom.js';
import { assessCluster, type ClusterExamination } from './cluster-examination.js';
import { confirmationOf, type Opinion, opinionOf } from './coordinator/group/primary-watch.js';
import { type HostPort, hostPortText, type NodeFault } from './coordinator/nodes/node-state.js';
import { overlapMs, type RedlockSettings } from './coordinator/settings.js';
import type { Connection } from './node/connection.js';
import { examineNode, type UsableNode, visit } from './node/examination.js';
import type { IoredisNodeOptions } from './node/ioredis-node.js';
import { askForPrimary, readFields } from './node/ioredis-sentinel.js';
import { addressAt, type GroupOptions } from './node/node-address.js';
import { asSentinelFault } from './node/node-fault.js';

/** What a failover takes beyond `down-after-milliseconds`: the election, the promotion, and telling the others. */
const ELECTION_MS = 2_000;
const MANUAL = 'see docs/operations/redis-sentinel.md';

interface SentinelFinding {
  readonly opinion: Opinion | undefined;
  readonly downAfterMs: number;
  /** A phrase that follows the Sentinel's name. */
  readonly status: string;
}

/** Examines a group's Sentinels, the primary that they confirm, and its replicas. Never rejects. */
export async function examineGroup(
  group: GroupOptions,
  node: IoredisNodeOptions,
  settings: RedlockSettings,
  defaultTtlMs: number,
): Promise<ClusterExamination> {
  const sentinels = await Promise.all(
    group.sentinels.map(async ({ id, address }) => {
      const found = await visit({ address, tls: group.tls }, node.clock, (each) => examineSentinel(each, group.name));
      if (!('kind' in found)) return { id, ...found };
      return { id, opinion: undefined, downAfterMs: 0, status: asSentinelFault(found.message) };
    }),
  );
  const opinions = sentinels.map(({ opinion }) => opinion);
  const primary = confirmationOf(opinions)?.primary;
  const symptoms: Symptom[] = [];
  const warn = (subject: string, finding: string, remedy: string, severity: Symptom['severity'] = 'warning'): void =>
    void symptoms.push({ severity, subject, finding, remedy });
  for (const sentinel of sentinels) {
    const { id, opinion } = sentinel;
    const twin = (opinion && sentinels.find((other) => other.opinion?.sentinelId === opinion.sentinelId)) ?? sentinel;
    if (twin !== sentinel) sentinel.status = `is the same Sentinel as ${twin.id}`;
    if (opinion === undefined || twin !== sentinel) warn(`Sentinel ${id}`, sentinel.status, MANUAL, 'error');
    else if (opinion.primary.term !== primary?.term)
      warn(`Sentinel ${id}`, `${sentinel.status}, unlike a majority`, MANUAL);
  }
  const refusal = (problem: string): ClusterExamination => {
    const finding = `grants nothing: ${problem}`;
    symptoms.push({ severity: 'error', subject: 'store', finding, remedy: MANUAL, preventsGrants: true });
    return { sentinels, nodes: [], problem, symptoms };
  };
  if (primary === undefined) return refusal(`no majority of the Sentinels names one primary for ${node.id}`);

  const examined = await examineNode({ ...node, address: addressAt(node.address, primary) });
  const { found, address } = examined;
  if (typeof found === 'string') {
    const problem = `the primary of ${node.id} at ${address} ${found}`;
    return { sentinels, nodes: [], problem, symptoms: [...symptoms, ...examined.symptoms] };
  }
  if (confirmationOf(opinions, found.facts.identity) === undefined) {
    return refusal(`the Redis at ${address} is not the process that the Sentinels know there`);
  }
  // A lease survives if it can be extended again within the half of its TTL that may be left at the failure.
  const downAfterMs = Math.max(...sentinels.map((sentinel) => sentinel.downAfterMs));
  const clockLagMs = settings.group?.clockLagMs ?? 0;
  const neededS = Math.ceil((2 * (downAfterMs + ELECTION_MS + overlapMs(settings) + clockLagMs)) / 1_000);
  if (neededS * 1_000 > defaultTtlMs) {
    const finding = `has down-after-milliseconds ${downAfterMs}: a failover can end leases that have the default TTL`;
    warn(node.id, finding, `lower it on every Sentinel, or raise --default-ttl to ${neededS}s`);
  }
  if (found.replicas.length === 0) warn(node.id, 'has no replica to fail over to', `start one; ${MANUAL}`);
  symptoms.push(
    ...(await Promise.all(found.replicas.map((each) => examineReplica(node, each, found, clockLagMs)))).flat(),
  );
  // The cluster's record has the group's constant address, whichever Redis is the primary.
  const confirmed = { ...found, facts: { ...found.facts, primary } };
  const cluster = assessCluster([{ ...examined, address: node.address.shown, found: confirmed }], settings);
  return { ...cluster, sentinels, nodes: [examined], symptoms: [...symptoms, ...cluster.symptoms] };
}

async function examineSentinel(connection: Connection, group: string): Promise<SentinelFinding | NodeFault> {
  const refused = await connection.logIn();
  if (refused !== undefined) return refused;
  const [answer, master] = await Promise.all([
    askForPrimary(connection, group),
    connection.ask('sentinel', 'master', group),
  ]);
  if (answer.kind === 'fault') return answer.fault;
  return {
    opinion: opinionOf(answer, 0),
    downAfterMs: Number(readFields(master.kind === 'reply' && master.reply).get('down-after-milliseconds') ?? 0),
    status: `names ${hostPortText(answer.address)} in epoch ${answer.after.epoch}`,
  };
}

/** Examines a replica like the primary, and compares their clocks. Nothing is an error, because grants still work. */
async function examineReplica(
  node: IoredisNodeOptions,
  replica: HostPort,
  primary: UsableNode,
  clockLagMs: number,
): Promise<readonly Symptom[]> {
  const id = `replica ${hostPortText(replica)}`;
  const { found, symptoms } = await examineNode({
    ...node,
    id,
    address: addressAt(node.address, replica),
    isReplica: true,
  });
  const warning = { severity: 'warning', subject: id } as const;
  const findings = symptoms.map((each) => (each.severity === 'error' ? { ...each, ...warning } : each));
  if (typeof found === 'string') return findings;
  const offsetMs = (found.status.clockUs - primary.status.clockUs) / 1_000 - (found.receivedMs - primary.receivedMs);
  const finding = `its clock is ${Math.round(offsetMs)} ms away from the primary's, so a failover is unsafe`;
  return Math.abs(offsetMs) > clockLagMs
    ? [...findings, { ...warning, cause: 'clock_offset', finding, remedy: 'synchronise both' }]
    : findings;
}
