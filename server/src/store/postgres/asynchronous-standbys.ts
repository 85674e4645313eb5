import type { Symptom } from '../../core/diagnostics/symptom.js';
import type { Connection } from './connection/connection.js';
import { type DatabaseRequirements, UnusableDatabaseError } from './connection/requirements.js';

/**
 * Returns a row if the database has standbys, and commits wait for none. Subscribers and backups are no standbys.
 * Only a subscriber's sender is connected to a database, and it is so before it has a slot.
 * `holdfast.has_asynchronous_standby` has the same query, but is missing when the schema is about to be installed.
 */
export const ONLY_ASYNCHRONOUS_STANDBYS = `select 1 from pg_stat_replication r
  where current_setting('synchronous_standby_names') = ''
    and r.application_name !~ '^(pg_receivewal|pg_basebackup|barman)'
    and not exists (select from pg_stat_get_activity(r.pid) a where a.datid is not null)`;

const RISK = 'has only asynchronous standbys, so a failover can lose idempotency records and repeat payments';

/** Why the schema is not created or migrated on such a database. */
export const STANDBYS_REFUSED = `it ${RISK}. Use synchronous replication, or accept that risk with HOLDFAST_POSTGRES_ASYNCHRONOUS_STANDBYS=true`;

/** Returns what `holdfast doctor` says about such a database. */
export function standbySymptom(subject: string, { acceptsAsynchronous }: DatabaseRequirements): Symptom {
  const remedy = 'use synchronous replication: see "Lossless failover" in docs/reference/platforms.md';
  return { severity: acceptsAsynchronous ? 'note' : 'warning', subject, finding: RISK, remedy };
}

/** Answers false if the role is denied the monitoring views, which neither locks nor records need. */
export async function hasOnlyAsynchronousStandbys(connection: Connection): Promise<boolean> {
  return (await connection.ask({ text: ONLY_ASYNCHRONOUS_STANDBYS, values: [] }).catch(() => [])).length > 0;
}

/** Runs before a schema is created or migrated. An operator is present then, and no running server depends on it. */
export async function checkStandbys(connection: Connection, requirements: DatabaseRequirements): Promise<void> {
  if (requirements.acceptsAsynchronous || !(await hasOnlyAsynchronousStandbys(connection))) return;
  throw new UnusableDatabaseError(STANDBYS_REFUSED, undefined);
}
