import { Connection, type ConnectionOptions } from '../connection.js';
import { UnfitDatabaseError } from '../inspection.js';

/** A pooler's other clients can make a round look as it does without one: they take a process and give it back at the right moments. */
const ROUNDS_BEHIND_A_PROXY = 20;

/**
 * Makes sure that a connection keeps its process of PostgreSQL, since locks are that process's. A pooler that gives one out for a
 * transaction at a time gives the same one again as long as nobody else wants any: so somebody does, in between.
 */
export async function refusePooler(connection: Connection, options: ConnectionOptions): Promise<void> {
  const other = await Connection.open(options, () => undefined);
  try {
    if (await keepsBackend(connection, other)) return;
  } finally {
    other.drop('it has served its purpose');
  }
  const remedy = 'name the database itself with --postgres-direct-url';
  throw new UnfitDatabaseError(`a pooler is in between, which lets go of advisory locks: ${remedy}`, undefined);
}

async function keepsBackend(connection: Connection, other: Connection): Promise<boolean> {
  const own = await backendOf(connection);
  const rounds = connection.isProcess(own) ? 1 : ROUNDS_BEHIND_A_PROXY;
  for (let round = 0; round < rounds; round += 1) {
    await other.ask({ text: 'begin', values: [] });
    // The other one is asked first: if it has a pooler's only process, this connection would wait for it in vain.
    if ((await backendOf(other)) === own || (await backendOf(connection)) !== own) return false;
    await other.ask({ text: 'rollback', values: [] });
    if ((await backendOf(connection)) !== own) return false;
  }
  return true;
}

async function backendOf(connection: Connection): Promise<string | null | undefined> {
  const [row] = await connection.ask({ text: 'select pg_backend_pid()', values: [] });
  return row?.[0];
}
