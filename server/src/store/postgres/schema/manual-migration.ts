import { checkStandbys } from '../asynchronous-standbys.js';
import type { Connection } from '../connection/connection.js';
import { ConnectionError } from '../connection/connection-error.js';
import { ConnectionPool, type ServerFacts } from '../connection/connection-pool.js';
import { checkRequirements, type DatabaseRequirements } from '../connection/requirements.js';
import type { OpenPostgresStoreOptions } from '../open-postgres-store.js';
import { BEGIN, LOCK_SCHEMA, migrate, missingSteps } from './migrate.js';
import { MIGRATIONS, type Migration, sqlOf } from './migrations.js';
import { isViewOutdated, OUTDATED_VIEW } from './outdated-view.js';

type Options = Pick<OpenPostgresStoreOptions, 'address' | 'callDeadlineMs' | 'clock' | 'random'> & DatabaseRequirements;

/** Formats migrations as a single-transaction script for `psql`. */
export function migrationText(steps: readonly Migration[] = MIGRATIONS): string {
  return steps.length === 0 ? '-- nothing is missing\n' : `${BEGIN}\n${LOCK_SCHEMA}\n${sqlOf(steps)}commit;\n`;
}

export function missingMigrations(options: Options): Promise<readonly Migration[]> {
  return onConnection(options, async (connection) => {
    const steps = await missingSteps(connection);
    if (steps.length > 0) await checkStandbys(connection, options);
    return steps;
  });
}

/** Returns the versions that were applied. */
export function applyMigrations(options: Options, warn?: (text: string) => void): Promise<readonly number[]> {
  return onConnection(options, async (connection) => {
    const applied = await migrate(connection, true, () => checkStandbys(connection, options));
    if (await isViewOutdated(connection)) warn?.(`${OUTDATED_VIEW.finding}; ${OUTDATED_VIEW.remedy}`);
    return applied;
  });
}

/**
 * Runs `work` on a temporary connection to the primary, without reconnecting. A rejection has a code only if a failed
 * login kept `work` from starting.
 */
export function onConnection<Result>(
  options: Options,
  work: (connection: Connection, facts: ServerFacts) => Promise<Result>,
): Promise<Result> {
  const { address, callDeadlineMs: deadlineMs, clock, random } = options;
  return new Promise((resolve, reject) => {
    // The pool serves only to find the primary. `work` runs as its check of the first connection, and the pool calls
    // `changed` once that connection has succeeded or failed.
    let result: { readonly value: Result } | undefined;
    let hasStarted = false;
    const verify = async (connection: Connection) => {
      const facts = await checkRequirements(connection, options);
      hasStarted = true;
      result = { value: await work(connection, facts) };
      return facts;
    };
    const database = new ConnectionPool({ address, connections: 1, deadlineMs, clock, random, verify, changed });
    function changed(): void {
      const fault = hasStarted ? new ConnectionError(database.fault?.message ?? '', undefined) : database.fault;
      void database.close().then(() => (result === undefined ? reject(fault) : resolve(result.value)));
    }
  });
}
