import type { Connection } from '../connection/connection.js';
import { ConnectionError, connectionError } from '../connection/connection-error.js';
import { UnusableDatabaseError } from '../connection/requirements.js';
import { MIGRATIONS, type Migration, objectsAt, REPAIR, SCHEMA_VERSION, sqlOf } from './migrations.js';

/** With stricter isolation, a migration that waited for another would not see what that one applied. */
export const BEGIN = 'begin isolation level read committed;';
/**
 * Serializes migrations; the key is `holdfast` in ASCII. Running servers queue behind a migration that waits for a
 * table, so that wait is short.
 */
export const LOCK_SCHEMA = `set local lock_timeout = '10s'; select pg_advisory_xact_lock(${0x686f6c6466617374n});
  set local lock_timeout = '2s'; set local client_min_messages = warning;`;
const INSUFFICIENT_PRIVILEGE = '42501';
/** Reads the catalog: within a transaction, `to_regclass` may miss what another transaction has created. */
const LIST_OBJECTS = `select o.name from pg_namespace n
  join (select relname, relnamespace from pg_class union all select proname, pronamespace from pg_proc) o(name, schema)
    on o.schema = n.oid
  where n.nspname = 'holdfast'`;
const LAST_APPLIED = 'select version, needs_server from holdfast.migrations order by version desc limit 1';

/**
 * Applies the missing migrations in one transaction and returns their versions. If several servers start together, one
 * migrates and the others find nothing to do. Rejects as `missingSteps` does, or as `approve` does, which runs only
 * if there is something to apply.
 */
export async function migrate(
  connection: Connection,
  allowed = true,
  approve?: () => Promise<void>,
): Promise<readonly number[]> {
  if ((await missingSteps(connection, allowed)).length === 0) return [];
  await approve?.();
  const run = (text: string): Promise<unknown> => connection.ask({ text, values: [] });
  await run(BEGIN);
  try {
    await run(LOCK_SCHEMA);
    const steps = await missingSteps(connection);
    // One message, so that no table stays locked if this process stalls.
    await run(`${sqlOf(steps)}commit`);
    return steps.map(({ version }) => version);
  } catch (error) {
    await run('rollback').catch(() => undefined);
    throw migrationError(error);
  }
}

/** Adds the remedy to a migration's lack of privileges. */
export function migrationError(error: unknown): unknown {
  const { code, message } = connectionError(error);
  if (code !== INSUFFICIENT_PRIVILEGE) return error;
  const remedy = 'run holdfast-server migrate as a role with that privilege';
  return new ConnectionError(`its schema holdfast is not up to date, and ${message}: ${remedy}`, code);
}

/** Returns the migrations to apply. Rejects if the schema is too new, or if there are some and `allowed` is false. */
export async function missingSteps(connection: Connection, allowed = true): Promise<readonly Migration[]> {
  const steps = await findSteps(connection);
  if (allowed || steps.length === 0) return steps;
  throw new UnusableDatabaseError('its schema holdfast is not up to date: run holdfast-server migrate', undefined);
}

async function findSteps(connection: Connection): Promise<readonly Migration[]> {
  const list = async () => new Set((await connection.ask({ text: LIST_OBJECTS, values: [] })).map(([name]) => name));
  const objects = await list();
  const [last] = objects.has('migrations') ? await connection.ask({ text: LAST_APPLIED, values: [] }) : [];
  // `REPAIR` reapplies every migration to an incomplete schema, such as one with leases but no migration records.
  if (last === undefined) return objects.has('leases') ? REPAIR : MIGRATIONS;
  const [version = 0, needsServer = 0] = last.map(Number);
  // `needsServer` is the lowest schema version that a server must know. A newer schema is usable if this one does.
  if (needsServer > SCHEMA_VERSION) {
    const remedy = 'upgrade this server';
    const problem = `its schema holdfast is version ${version}, and this server knows ${SCHEMA_VERSION}: ${remedy}`;
    throw new UnusableDatabaseError(problem, undefined);
  }
  if (version > SCHEMA_VERSION) return [];
  const expected = objectsAt(version);
  const isPartial = (found: typeof objects): boolean => expected.some((name) => !found.has(name));
  // Another server may have migrated between the two queries above.
  if (isPartial(objects) && isPartial(await list())) return REPAIR;
  return MIGRATIONS.filter((step) => step.version > version);
}
