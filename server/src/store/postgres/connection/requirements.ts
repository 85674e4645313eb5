import type { Connection } from './connection.js';
import { ConnectionError } from './connection-error.js';
import type { ServerFacts } from './connection-pool.js';

/** PostgreSQL 14, as a `server_version_num`. */
const OLDEST = 140_000;
const READ_SETTINGS = `select current_setting('server_version'), current_setting('server_version_num'), pg_is_in_recovery(),
  current_setting('fsync'), current_setting('server_encoding'),
  current_setting('default_transaction_read_only'), pg_backend_pid(),
  current_setting('default_transaction_isolation') = 'read committed'
    and current_setting('extra_float_digits')::int > 0 and current_setting('array_nulls')::boolean`;
/**
 * Restores the PostgreSQL defaults that calls rely on. Stricter isolation would fail concurrent calls on one resource.
 * Each setting ends with the transaction, because a pooler may pass the session on to an application.
 */
const USE_STANDARD_SETTINGS = [
  `set transaction_isolation = 'read committed'`,
  `select set_config('extra_float_digits', '1', true), set_config('array_nulls', 'on', true)`,
];

/** The database is unusable until an operator changes its configuration. */
export class UnusableDatabaseError extends ConnectionError {}

export interface DatabaseRequirements {
  /** Accepts `fsync = off`, because the platform makes writes durable. Omitted if the operator has no such option. */
  readonly withoutFsync?: boolean;
  /** Allows creating or migrating the schema on a primary that has only asynchronous standbys. */
  readonly acceptsAsynchronous?: boolean;
}

/** Prepares a new connection. Rejects unless the database is writable, durable, UTF-8 and a supported version. */
export async function checkRequirements(
  connection: Connection,
  { withoutFsync }: DatabaseRequirements,
): Promise<ServerFacts> {
  const [row = []] = await connection.ask({ text: READ_SETTINGS, values: [] });
  const [version, versionNumber, isStandby, fsync, encoding, readOnly, backend, hasStandardSettings] = row;
  if (isStandby === 't') throw new ConnectionError('it is a standby', undefined);
  if (readOnly === 'on') throw new ConnectionError('it is read-only', undefined);
  if (Number(versionNumber) < OLDEST) throw unfit(`PostgreSQL ${version} is too old: use 14 or later`);
  if (encoding !== 'UTF8') throw unfit(`its encoding is ${encoding}: create the database with encoding 'UTF8'`);
  if (fsync !== 'on' && !withoutFsync) {
    const override = ', or add --postgres-without-fsync if the platform makes writes durable by other means';
    throw unfit(
      `its fsync is off, so a crash could lose committed data: turn it on${withoutFsync === undefined ? '' : override}`,
    );
  }
  // Prepared statements need a direct connection, whose login reports the real backend process id.
  connection.usesPreparedStatements = connection.isProcess(backend);
  if (hasStandardSettings === 'f') connection.preamble = USE_STANDARD_SETTINGS;
  return { version: `postgres ${version?.split(' ', 1)[0]}` };
}

function unfit(message: string): UnusableDatabaseError {
  return new UnusableDatabaseError(message, undefined);
}
