import { flagOf } from '../../config/options.js';
import type { PostgresConfig, ServerConfig } from '../../config/server-config.js';
import type { Symptom } from '../../core/diagnostics/symptom.js';
import type { OpenAdvisoryStoreOptions } from '../../store/postgres/advisory/open-advisory-store.js';
import { EXIT, StartRefused } from '../exit-codes.js';
import { postgresOptions } from './postgres-options.js';
import type { OpenedStore, StoreContext, StoreDescriptor } from './store-descriptor.js';

/**
 * Opens, checks and diagnoses the postgres store, and logs its events. Leases and idempotency records (intents) are in
 * one database, with separate connection pools.
 */
export function postgresDescriptor(store: PostgresConfig, config: ServerConfig): StoreDescriptor {
  return {
    open: (context) => openPostgres(store, config, context),
    check: (print) => checkDatabase(store, config, print),
    diagnose: async () => {
      const { diagnoseDatabase } = await import('../../store/postgres/diagnosis.js');
      // No server is started here, so the name of the command stands in for the server id.
      return diagnoseDatabase(await postgresOptions(store, config, 'doctor'));
    },
  };
}

async function openPostgres(
  settings: PostgresConfig,
  config: ServerConfig,
  { serverId, clock, logger, onRefusal }: StoreContext,
): Promise<OpenedStore> {
  const options = await postgresOptions(settings, config, serverId);
  const node = 'postgres';
  // How often, and when last, the database was found to lack commits that it had acknowledged.
  const losses = { count: 0, lastAt: '' };
  const { promise: checked, resolve: onChecked } = Promise.withResolvers<void>();
  const all: OpenAdvisoryStoreOptions = {
    ...options,
    lockKeys: settings.lockKeys,
    events: {
      up: ({ version }) => {
        logger.log('node_up', { node, version });
        onChecked();
      },
      down: ({ message }) => {
        logger.log('node_down', { node, kind: 'unreachable', cause: message });
        onChecked();
      },
      paused: (leftMs) => logger.log('node_quarantined', { node, leftMs: Math.ceil(leftMs) }),
      failedOver: (leftMs) => logger.log('postgres_failover', { leftMs: Math.ceil(leftMs) }),
      clockJumped: (byMs) => logger.log('clock_shifted', { node, byMs: Math.round(byMs) }),
      purgeFailing: (cause) => logger.log('postgres_purge_failing', { cause }),
      tooSlow: (tookMs) => logger.log('postgres_too_slow', { tookMs }),
      split: (cause) => logger.log('postgres_split_brain', { cause }),
      scopeMismatch: (others) => logger.log('postgres_scope_mismatch', { scope: options.scope, others }),
      commitsLost: () => {
        losses.count += 1;
        losses.lastAt = new Date(clock.wallMs()).toISOString();
        logger.log('postgres_commits_lost', {});
      },
      unfit: (reason) => onRefusal(`the database at ${options.shown} cannot be used: ${reason}`),
    },
  };
  const { openAdvisoryStore } = await import('../../store/postgres/advisory/open-advisory-store.js');
  const { openPostgresStore } = await import('../../store/postgres/open-postgres-store.js');
  const { openPostgresIntents } = await import('../../store/postgres/intents/open-postgres-intents.js');
  const store = settings.scope === 'advisory' ? openAdvisoryStore(all) : openPostgresStore(all);
  // `primaries` monitors which host is the primary. `split` is set while several hosts are writable.
  const { primaries } = store;
  return {
    store,
    checked,
    intents: openPostgresIntents({
      ...options,
      ...config.intents,
      primaries,
      onLongerKeep: (keepMs) => logger.log('intents_kept_longer', { keepMs }),
    }).connect(),
    readings: () => [
      { metric: 'holdfast_postgres_split_brain', labels: {}, value: primaries.split ? 1 : 0 },
      { metric: 'holdfast_postgres_commit_losses_total', labels: {}, value: losses.count },
    ],
    symptoms: () => (losses.count === 0 ? [] : [falseDeclaration(losses.lastAt)]),
  };
}

/** Reports that the database lost commits, although `--postgres-lossless-failover` declares that it cannot. */
function falseDeclaration(time: string): Symptom {
  return {
    severity: 'error',
    subject: flagOf('postgresLosslessFailover'),
    finding: `the declaration is false: the database lacked acknowledged commits at ${time}`,
    remedy: 'see HoldfastPostgresCommitsLost in docs/operations/runbook.md',
  };
}

async function checkDatabase(
  store: PostgresConfig,
  config: ServerConfig,
  print: (line: string) => void,
): Promise<StartRefused | undefined> {
  const { checkCanGrant } = await import('../../store/postgres/dry-run.js');
  const { shown } = store.database;
  try {
    const { version } = await checkCanGrant(await postgresOptions(store, config, 'check'));
    print(`the database at ${shown} answers: ${version}`);
    return undefined;
  } catch (error) {
    if (error instanceof StartRefused) return error;
    const why = error instanceof Error ? error.message : String(error);
    return new StartRefused(`the database at ${shown} cannot be used: ${why}`, EXIT.storeRefused);
  }
}
