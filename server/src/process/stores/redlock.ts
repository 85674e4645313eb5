import type { RedlockConfig, ServerConfig } from '../../config/server-config.js';
import type { Symptom } from '../../core/diagnostics/symptom.js';
import type { MembershipEvent } from '../../store/redlock/open-redlock-store.js';
import type { Logger } from '../../telemetry/logger.js';
import { NodeMetrics } from '../../telemetry/node-metrics.js';
import { EXIT, StartRefused } from '../exit-codes.js';
import { IntentsAgreement } from './intents-agreement.js';
import { diagnoseIntents, openIntents } from './intents-database.js';
import { redlockOptions } from './redlock-options.js';
import type { OpenedStore, StoreContext, StoreDescriptor } from './store-descriptor.js';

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
  const store = openRedlockStore({
    ...options,
    // Observes the calls to nodes: `fault` counts a call without a vote, `refused` a vote against, and `asked` traces.
    counts: { fault: (kind) => counts.fault(kind), refused: (vote) => counts.refused(vote), asked },
    events: {
      event: (event) => logNodeEvent(logger, event),
      fatal: onRefusal,
    },
  });
  const { nodes } = store;
  // A string explains why there is no intent store. `IntentsAgreement` checks that all servers use the same database.
  const intents = await openIntents(config, logger);
  return {
    store,
    sharesKeys: sharesKeys(settings),
    intents,
    ...(typeof intents !== 'string' && {
      agreement: new IntentsAgreement({ intents, clock, logger }),
    }),
    readings: () => counts.readings(nodes.report(), nodes.quorum),
  };
}

async function diagnoseNodes(store: RedlockConfig, config: ServerConfig): Promise<readonly Symptom[]> {
  const { examineNodes } = await import('../../store/redlock/open-redlock-store.js');
  // The command's name stands in for the server id. The options fail only if a TLS file is unusable.
  return redlockOptions(store, config, 'doctor').then(
    async (options) => (await examineNodes(options, config.core.limits.defaultTtlMs)).symptoms,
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
  const { sentinels = [], nodes, problem, pauseMs } = await examineNodes(options, config.core.limits.defaultTtlMs);
  for (const { id, status } of sentinels) print(`Sentinel ${id} ${status}`);
  for (const { id, address, found } of nodes) {
    // `found` is a text if the node could not be examined.
    print(`node ${id} at ${address} ${typeof found === 'string' ? found : `answers: ${found.facts.version}`}`);
  }
  if (pauseMs !== undefined) {
    print(`the group is new or has had a failover: grants pause for about ${Math.ceil(pauseMs / 1_000)} s in all`);
  }
  return problem === undefined ? undefined : new StartRefused(problem, EXIT.storeRefused);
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
