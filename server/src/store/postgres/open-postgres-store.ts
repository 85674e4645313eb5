import { type ConnectionCheckOptions, connectionCheck } from './connection-check.js';
import { PrimaryMonitor } from './failover/primary-monitor.js';
import { PostgresStore, type PostgresStoreOptions } from './postgres-store.js';

export interface OpenPostgresStoreOptions extends Omit<PostgresStoreOptions, 'verify'>, ConnectionCheckOptions {}

/** Opens the store. Returns immediately and connects in the background. */
export function openPostgresStore(options: OpenPostgresStoreOptions): PostgresStore {
  const verify = connectionCheck(options);
  return new PostgresStore({ ...options, verify }, new PrimaryMonitor(options, options.events.split));
}
