import pg from 'pg';
import { checkKeySequence, type SequenceLag } from './advisory/key-sequence.js';
import { checkStandbys } from './asynchronous-standbys.js';
import type { Connection } from './connection/connection.js';
import { ConnectionError, connectionError } from './connection/connection-error.js';
import type { ServerFacts } from './connection/connection-pool.js';
import { refusePooler } from './connection/pooler-probe.js';
import { pauseText } from './database-node.js';
import { PrimaryMonitor } from './failover/primary-monitor.js';
import type { OpenPostgresStoreOptions } from './open-postgres-store.js';
import { onConnection } from './schema/manual-migration.js';
import { BEGIN, LOCK_SCHEMA, migrationError, missingSteps } from './schema/migrate.js';
import { MIGRATIONS, missingPrivileges, sqlOf } from './schema/migrations.js';
import { IS_VIEW_OUTDATED } from './schema/outdated-view.js';
import type { Row } from './sql-call.js';

/** Raises an error that lists the privileges that the current role lacks on Holdfast's tables and functions. */
const CHECK_PRIVILEGES = `do $do$
declare
  missing text;
begin
  select string_agg(m.privilege || ' on holdfast.' || m.name, ', ') into missing
    from (${missingPrivileges('current_user')}) m;
  if missing is not null then
    raise exception 'missing privileges: grant % to %', missing, current_user;
  end if;
end
$do$;`;
/**
 * Writes a test row, then reads the columns of `DryRunResult`. Reports only a pause in granting that has already begun.
 * A pause that the first heartbeat would start or shorten is ignored, because it cannot end in time until a server
 * runs: the subquery reads `holdfast.state` as it was before the heartbeat in the same statement. A database identity
 * that starts with `-/` was made without the WAL functions. `witnesses` are the servers that were registered at the
 * last promotion.
 */
const writeAndRead = (
  scope: string,
): string => `insert into holdfast.leases (namespace, name) values ('', gen_random_uuid())
    on conflict (namespace, name) do nothing;
  select (select extract(epoch from resumes_at) - extract(epoch from clock_timestamp()) from holdfast.state
      where resumes_at <= holdfast.latest_pause_end(longest_ms)) * 1000,
    h.ceiling_ms, starts_with(h.current_identity, '-/'), h.other_scopes,
    exists (select from holdfast.servers where scope is null),
    (select max(longest_ms) from holdfast.servers where seen_at > clock_timestamp() - interval '30 s'),
    (select coalesce(json_agg(json_build_object(
        'id', id, 'isSilent', seen_at < clock_timestamp() - interval '30 s', 'trustsFailover', trusts_failover
      ) order by id), '[]') from holdfast.servers where scope is not null),
    to_json(array(
      select unnest(witnesses || array(select id from holdfast.servers)) from holdfast.promotion where not ended
      except select unnest(confirmed) from holdfast.promotion order by 1)),
    ${IS_VIEW_OUTDATED}
  from holdfast.heartbeat('rehearsal', ${pg.escapeLiteral(scope)}, 0, 0, '0/0', false, '', 0) h;`;

type Options = Omit<OpenPostgresStoreOptions, 'events'>;

/** A row of `holdfast.servers`. */
interface Registration {
  readonly id: string;
  /** Whether the server has sent no heartbeat for 30 s. `holdfast.lower_ceiling` removes such registrations. */
  readonly isSilent: boolean;
  /** Whether the server runs with `--postgres-trusted-failover`. */
  readonly trustsFailover: boolean;
}

/** The findings of a successful dry run. */
export interface DryRunResult extends ServerFacts, Pick<PrimaryMonitor, 'split' | 'unchecked'> {
  /** How much longer grants are paused because the database may have lost leases, as after a failover. */
  readonly pauseLeftMs: number;
  /** The longest lease that any server may have granted, which sets the length of such a pause. */
  readonly ceilingMs: number;
  /** The longest lease of the servers that are running. */
  readonly runningLongestMs: number;
  readonly hasSchema: boolean;
  /** Whether a starting server would create or migrate the schema. */
  readonly isOutdated: boolean;
  readonly isViewOutdated: boolean;
  readonly lacksWalFunctions: boolean;
  /** Servers up to 0.2.0 stay registered after they have stopped. */
  readonly hasLegacyServers: boolean;
  /** The other registered servers. */
  readonly servers: readonly Registration[];
  /** The servers that have not confirmed the last promotion, if its pause could still end early. */
  readonly unconfirmed: readonly string[];
  /** The `--postgres-scope` values (row or advisory locks) of running servers that differ from this server's. */
  readonly otherScopes: string | undefined;
  readonly sequenceLag: SequenceLag | undefined;
}

/** Rejects if a server with these options could not grant now. Changes nothing. */
export async function checkCanGrant(options: Options): Promise<ServerFacts> {
  const result = await dryRun(options, async (connection, found) => {
    if (found.isOutdated) await checkStandbys(connection, options);
    return found;
  });
  const { sequenceLag: lag } = result;
  if (lag !== undefined) throw new ConnectionError(`${lag.finding}; ${lag.remedy}`, undefined);
  const pause = pauseText(result);
  if (pause !== undefined) throw new ConnectionError(pause, undefined);
  return result;
}

/**
 * Tests the database for `--check` and `holdfast doctor`: runs the missing migrations, a write and a heartbeat as a
 * starting server would, and rolls them back. Then passes the connection and the findings to `use`.
 */
export async function dryRun<Result>(
  options: Options,
  use: (connection: Connection, result: DryRunResult) => Promise<Result>,
): Promise<Result> {
  // Every scope but `row` takes session advisory locks, which do not work through a transaction pooler.
  if (options.scope !== 'row') {
    const address = options.direct ?? options.address;
    await onConnection({ ...options, address }, (connection) => refusePooler(connection, connection.options));
  }
  const primaries = new PrimaryMonitor(options);
  return onConnection(options, async (connection, facts) => {
    const steps = await missingSteps(connection, options.migrates);
    // Identifying a primary needs `holdfast.identity()`, which an empty database lacks.
    const hasSchema = steps.length < MIGRATIONS.length;
    if (hasSchema) await primaries.admit(connection);
    const migration = steps.length === 0 ? '' : LOCK_SCHEMA + sqlOf(steps);
    const [leftMs, ceilingMs, lacksWal, otherScopes, legacy, runningMs, servers, unconfirmed, oldView] =
      await writeAndUndo(connection, migration, options.scope);
    const numbersNames = hasSchema && options.scope === 'advisory/registry';
    return use(connection, {
      ...facts,
      split: primaries.split,
      unchecked: hasSchema ? primaries.unchecked : [],
      pauseLeftMs: Math.max(0, Number(leftMs)),
      ceilingMs: Number(ceilingMs),
      runningLongestMs: Number(runningMs),
      hasSchema,
      isOutdated: steps.length > 0,
      isViewOutdated: oldView === 't',
      lacksWalFunctions: lacksWal === 't',
      hasLegacyServers: legacy === 't',
      servers: JSON.parse(servers ?? '[]'),
      unconfirmed: JSON.parse(unconfirmed ?? '[]'),
      otherScopes: otherScopes ?? undefined,
      sequenceLag: numbersNames ? await checkKeySequence(connection) : undefined,
    });
  }).finally(() => primaries.close());
}

/**
 * Runs the test statements, rolls them back to a savepoint, and commits. The commit has nothing left to change, but it
 * waits for the disk and for synchronous standbys as a grant does.
 */
async function writeAndUndo(connection: Connection, migration: string, scope: string): Promise<Row> {
  const text = `${BEGIN} set local synchronous_commit = on; savepoint rehearsal;
    ${migration}${CHECK_PRIVILEGES}${writeAndRead(scope)} rollback to rehearsal; commit`;
  try {
    const rows = await connection.ask({ text, values: [] });
    return rows.at(-1) ?? [];
  } catch (error) {
    const { code, message } = connectionError(error);
    // An error with a code explains itself. One without, such as a timeout, needs a hint.
    if (code !== undefined) throw migration === '' ? error : migrationError(error);
    const remedy = 'look for locks on the tables of schema holdfast, and for a missing synchronous standby';
    throw new ConnectionError(`test write failed: ${message}; ${remedy}`, undefined);
  }
}
