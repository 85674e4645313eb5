import { readFileSync } from 'node:fs';
import { uptime } from 'node:os';
import { flagOf, type OptionName } from '../../config/options.js';
import type { PostgresSetting } from '../../config/postgres-values.js';
import type { PostgresConfig, ServerConfig } from '../../config/server-config.js';
import { errorCode } from '../../core/error-code.js';
import { CommitCounter } from '../../store/postgres/failover/commit-counter.js';
import type { OpenPostgresStoreOptions } from '../../store/postgres/open-postgres-store.js';
import { EXIT, StartRefused } from '../exit-codes.js';
import { systemClock } from '../system-clock.js';
import { systemRandom } from '../system-random.js';

/** Builds the options of the postgres store. Rejects with `StartRefused` if a certificate file is unusable. */
export async function postgresOptions(
  {
    database,
    direct,
    connections,
    deadlineMs,
    migrates,
    withoutFsync,
    losslessFailover,
    trustsFailover,
    scope,
    lockKeys,
  }: PostgresConfig,
  { acceptsAsynchronous, core }: ServerConfig,
  serverId: string,
): Promise<Omit<OpenPostgresStoreOptions, 'events'>> {
  return {
    address: addressOf(database, 'postgresUrl'),
    // The address without credentials, for messages.
    shown: database.shown,
    // A connection that bypasses the pooler.
    direct: direct && addressOf(direct, 'postgresDirectUrl'),
    // Whether leases are only rows or also advisory locks, and for the latter, how names map to lock keys.
    scope: scope === 'row' ? scope : `${scope}/${lockKeys}`,
    connections,
    callDeadlineMs: deadlineMs,
    migrates,
    withoutFsync,
    acceptsAsynchronous,
    // If failovers are declared lossless, counting commits lets the pause in granting after a failover end early.
    commits: losslessFailover ? new CommitCounter(serverId) : undefined,
    trustsFailover,
    maxTtlMs: core.limits.maxTtlMs,
    clockRateDrift: core.clockRateDrift,
    clockMarginMs: core.clockMarginMs,
    serverId,
    clock: systemClock,
    // Unlike `clock`, the uptime includes the time for which the machine was suspended.
    sinceBootMs: () => uptime() * 1_000,
    random: systemRandom(),
  };
}

type Address = OpenPostgresStoreOptions['address'];

/**
 * Builds the address and credentials of a database; throws `StartRefused` if a certificate file is unusable. New
 * connections call `reload` to pick up rotated passwords and certificates. The last good ones stay in use while a file
 * is being replaced, or if the connection string now names another database.
 */
export function addressOf(initial: PostgresSetting, option: OptionName): Address {
  let setting = initial;
  let address = withCertificates(setting, option);
  // Identifies the hosts and the database. PostgreSQL defaults the database name to the user name.
  const target = ({ shown, database, user }: PostgresSetting): string => `${shown} ${database ?? user}`;
  const reload = (): Address => {
    const current = initial.reread();
    if (current !== undefined && target(current) === target(initial)) setting = current;
    try {
      address = withCertificates(setting, option);
    } catch (error) {
      if (!(error instanceof StartRefused)) throw error;
    }
    return address;
  };
  return { ...address, reload };
}

function withCertificates({ tls, ...setting }: PostgresSetting, option: OptionName): Address {
  const pem = (keyword: string, path: string | undefined): string | undefined =>
    path && readPem(`${keyword} in ${flagOf(option)}`, path);
  return {
    ...setting,
    tls: {
      ...tls,
      ca: pem('sslrootcert', tls.ca),
      crl: pem('sslcrl', tls.crl),
      cert: pem('sslcert', tls.cert),
      key: pem('sslkey', tls.key),
    },
  };
}

function readPem(parameter: string, path: string): string {
  let text: string;
  try {
    text = readFileSync(path, 'utf8');
  } catch (error) {
    throw refused(parameter, path, `cannot be read (${errorCode(error) ?? String(error)})`);
  }
  if (!text.includes('-----BEGIN ')) throw refused(parameter, path, 'is not PEM');
  return text;
}

function refused(parameter: string, path: string, problem: string): StartRefused {
  const message = `the file ${path} of ${parameter} ${problem}`;
  return new StartRefused(message, EXIT.configuration);
}
