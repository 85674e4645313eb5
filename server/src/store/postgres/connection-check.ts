import { checkStandbys } from './asynchronous-standbys.js';
import type { Connection } from './connection/connection.js';
import type { ServerFacts } from './connection/connection-pool.js';
import { checkRequirements, type DatabaseRequirements } from './connection/requirements.js';
import { migrate } from './schema/migrate.js';

export interface ConnectionCheckOptions extends DatabaseRequirements {
  /** Whether to apply pending migrations on connecting. */
  readonly migrates: boolean;
}

/**
 * Returns the check of a pool's new connections, which also migrates the schema. Standbys count only until the first
 * connection has passed, so that a running server still repairs the schema after a restore.
 */
export function connectionCheck(
  options: ConnectionCheckOptions,
  onRefusal?: (reason: string) => void,
): (connection: Connection) => Promise<ServerFacts> {
  let isStarting = true;
  return async (connection) => {
    const facts = await checkRequirements(connection, options);
    await migrate(connection, options.migrates, async () => {
      if (!isStarting) return;
      await checkStandbys(connection, options).catch((error: Error) => {
        onRefusal?.(error.message);
        throw error;
      });
    });
    isStarting = false;
    return facts;
  };
}
