import { choiceOf } from '../../config/options.js';
import type { RedlockConfig, ServerConfig } from '../../config/server-config.js';
import type { Symptom } from '../../core/diagnostics/symptom.js';
import type { MembershipEvent, RedlockOptions } from '../../store/redlock/open-redlock-store.js';
import type { Logger } from '../../telemetry/logger.js';
import { NodeMetrics } from '../../telemetry/node-metrics.js';
import { EXIT, StartRefused } from '../exit-codes.js';
import { IntentsAdmission } from './intents-admission.js';
import { IntentsAgreement } from './intents-agreement.js';
import { checkAdmission, checkIntents, diagnoseIntents, openIntents } from './intents-database.js';
import { redlockOptions } from './redlock-options.js';
import type { OpenedStore, StoreContext, StoreDescriptor } from './store-descriptor.js';

const REPLICA_RISK = 'is the only node and has a replica: a failover can give one lock two holders';
const WITHOUT_REPLICA = 'three or five independent nodes, --redis-sentinels or PostgreSQL';

/**
 * Opens, checks and diagnoses the redlock store, and logs its events. Leases are on a quorum of Redis nodes.
 * Idempotency records (intents) are optional and go to PostgreSQL, because Redis can lose acknowledged writes.
 */
export function redlockDescriptor(store: RedlockConfig, config: ServerConfig): StoreDescriptor {
  return {
    open: (context) => openRedlock(store, config, context),
    check: (print) =>
      checkNodes(store, config, print).catch((error: unknown) => {
        if (error instanceof StartRefused) return error;
        throw error;
      }),
    diagnose: async () => (await Promise.all([diagnoseNodes(store, config), diagnoseIntents(config)])).flat(),
  };
}

async function openRedlock(
  settings: RedlockConfig,
  config: ServerConfig,
  { serverId, clock, logger, startNodeSpan: asked, onRefusal }: StoreContext,
): Promise<OpenedStore> {
  const options = await redlockOptions(settings, config, serverId);
  const { openRedlockStore, sharesKeys } = await import('../../store/redlock/open-redlock-store.js');
  const { NODE_FAULTS, VOTES_AGAINST } = await import('../../store/redlock/observed-node.js');
  const counts = new NodeMetrics(NODE_FAULTS, VOTES_AGAINST);
  const start = startCheck(settings, options, onRefusal);
  let reach: 'unreached' | 'reached' = 'unreached';
  const store = openRedlockStore({
    ...options,
    // Observes the calls to nodes: `fault` counts a call without a vote, `refused` a vote against, and `asked` traces.
    counts: { fault: (kind) => counts.fault(kind), refused: (vote) => counts.refused(vote), asked },
    events: {
      event: (event) => {
        logNodeEvent(logger, event);
        start.observe(event);
        if (event.kind === 'node_up') reach = 'reached';
      },
      fatal: onRefusal,
    },
  });
  const { nodes } = store;
  // A string explains why there is no intent store.
  const intents = await openIntents(config, { logger, onRefusal }, () => admission.admit());
  const records = typeof intents === 'string' ? undefined : intents;
  const admission: IntentsAdmission = new IntentsAdmission({
    ...{ serverId, clock, onRefusal },
    readIds: async () => (await records?.place?.()) ?? {},
    messaging: () => (store.messagingFault === undefined ? 'subscribed' : reach),
  });
  return {
    store,
    sharesKeys: sharesKeys(settings),
    checked: Promise.allSettled([start.checked, records?.probe?.(), records && admission.admit()]),
    intents,
    ...(records && { agreement: new IntentsAgreement({ intents: records, clock, logger, admission }) }),
    readings: () => counts.readings(nodes.report(), nodes.quorum),
  };
}

/**
 * Refuses to create a cluster on a single node that has a replica. Only the first connection counts: on a later one,
 * a node that has lost its data looks new, and clients depend on this server.
 */
function startCheck(
  { acceptsReplica, group, nodes }: RedlockConfig,
  options: RedlockOptions,
  onRefusal: StoreContext['onRefusal'],
): { readonly checked: Promise<void>; observe(event: MembershipEvent): void } {
  let isOver = acceptsReplica || group !== undefined || nodes.length > 1;
  const { promise: checked, resolve: onChecked } = Promise.withResolvers<void>();
  if (isOver) onChecked();
  const refuseIfNew = async (): Promise<void> => {
    const { examineNodes } = await import('../../store/redlock/open-redlock-store.js');
    const { replicated } = await examineNodes(options, options.maxTtlMs);
    if (replicated?.isNew) onRefusal(replicaRefusal(replicated.id));
  };
  const observe = ({ kind }: MembershipEvent): void => {
    if (isOver) return;
    // The replica is reported before `node_up`.
    isOver = kind === 'single_node_replicated' || kind === 'node_up';
    if (kind === 'single_node_replicated') void refuseIfNew().then(onChecked);
    else if (kind === 'node_up' || kind === 'node_down') onChecked();
  };
  return { checked, observe };
}

function replicaRefusal(id: string): string {
  const choice = choiceOf('redisReplicaNeverPromoted');
  return `${id} ${REPLICA_RISK}. Use ${WITHOUT_REPLICA}, or if nothing ever promotes the replica, set ${choice}`;
}

async function diagnoseNodes(store: RedlockConfig, config: ServerConfig): Promise<readonly Symptom[]> {
  const { examineNodes } = await import('../../store/redlock/open-redlock-store.js');
  // The command's name stands in for the server id. The options fail only if a TLS file is unusable.
  return redlockOptions(store, config, 'doctor').then(
    async (options) => {
      const { replicated, symptoms } = await examineNodes(options, config.core.limits.defaultTtlMs);
      if (replicated === undefined) return symptoms;
      const severity = store.acceptsReplica ? 'note' : 'warning';
      const remedy = `never promote the replica, or use ${WITHOUT_REPLICA}`;
      return [...symptoms, { severity, subject: replicated.id, finding: REPLICA_RISK, remedy }];
    },
    ({ message }: Error) => [{ severity: 'error', subject: 'store', finding: message, remedy: 'fix the file' }],
  );
}

async function checkNodes(
  store: RedlockConfig,
  config: ServerConfig,
  print: (line: string) => void,
): Promise<StartRefused | undefined> {
  const { examineNodes } = await import('../../store/redlock/open-redlock-store.js');
  const options = await redlockOptions(store, config, 'check');
  const examination = await examineNodes(options, config.core.limits.defaultTtlMs);
  const { sentinels = [], nodes, problem, pauseMs, replicated } = examination;
  for (const { id, status } of sentinels) print(`Sentinel ${id} ${status}`);
  for (const { id, address, found } of nodes) {
    // `found` is a text if the node could not be examined.
    print(`node ${id} at ${address} ${typeof found === 'string' ? found : `answers: ${found.facts.version}`}`);
  }
  if (pauseMs !== undefined) {
    print(`the group is new or has had a failover: grants pause for about ${Math.ceil(pauseMs / 1_000)} s in all`);
  }
  // An existing cluster fails the check too, because it is created anew if Redis and the servers restart together.
  const refusal = problem ?? (replicated && !store.acceptsReplica ? replicaRefusal(replicated.id) : undefined);
  if (refusal !== undefined) return new StartRefused(refusal, EXIT.storeRefused);
  return (await checkIntents(config)) ?? checkAdmission(config, options);
}

function logNodeEvent(logger: Pick<Logger, 'log'>, event: MembershipEvent): void {
  switch (event.kind) {
    case 'node_up':
      logger.log(event.kind, { node: event.node, version: event.version });
      break;
    case 'node_down':
      logger.log(event.kind, { node: event.node, kind: event.fault.kind, cause: event.fault.message });
      break;
    case 'node_admitted':
    case 'node_copy_started':
      logger.log(event.kind, { node: event.node });
      break;
    case 'node_quarantined':
      logger.log(event.kind, { node: event.node, leftMs: Math.ceil(event.leftMs) });
      break;
    case 'node_copied':
      logger.log(event.kind, { node: event.node, durationMs: Math.ceil(event.durationMs) });
      break;
    case 'node_not_copied':
      logger.log(event.kind, { node: event.node, cause: event.cause });
      break;
    case 'redis_failover':
      logger.log(event.kind, { node: event.node, primary: event.primary, leftMs: Math.ceil(event.leftMs) });
      break;
    case 'node_evicts':
      logger.log(event.kind, { node: event.node, evictedKeys: event.evictedKeys });
      break;
    case 'clock_shifted':
      logger.log(event.kind, { node: event.node, byMs: Math.round(event.byMs) });
      break;
    // A clock may have jumped, so this server stops granting until it has measured the clocks again (`self_trusted`).
    case 'self_suspected':
      logger.log(event.kind, { why: 'shift' });
      break;
    case 'self_trusted':
      logger.log(event.kind, {});
      break;
    case 'node_full':
    case 'single_node_replicated':
      logger.log(event.kind, { node: event.node });
      break;
    case 'members_changed':
      logger.log(event.kind, { generation: event.generation, nodes: event.members });
      break;
    case 'database_shared':
      logger.log(event.kind, { node: event.node, database: event.database });
      break;
    case 'configuration_conflict':
      logger.log(event.kind, { cause: event.message });
      break;
  }
}
