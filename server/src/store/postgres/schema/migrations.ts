import { ACQUIRES } from './acquire.js';
import { INTENTS } from './intents.js';
import { LOCK_KEYS } from './lock-keys.js';
import { LOCKS_VIEW } from './locks-view.js';
import { PASSING } from './passing.js';
import { PURGE } from './purge.js';
import { SHARING } from './sharing.js';
import { STATE } from './state.js';
import { TABLES } from './tables.js';

/** A step of the schema. A server knows all up to some version. */
export interface Migration {
  readonly version: number;
  /** Servers that know no later version than this minus one cannot work with it. */
  readonly needsServer: number;
  readonly sql: string;
}

/** Which step a database has reached, and what the servers need to know that use it. */
const MIGRATIONS_TABLE = `
create table if not exists holdfast.migrations (
  version integer primary key,
  needs_server integer not null,
  applied_at timestamptz not null default now()
);
`;

/** Servers may log in as somebody who was granted the tables one by one: whoever may use the first may use the others. */
const PRIVILEGES = `
do $do$
declare
  grantee text;
begin
  for grantee in
    select distinct a.grantee::regrole::text from pg_class c, aclexplode(c.relacl) a
    where c.oid = 'holdfast.leases'::regclass and a.privilege_type = 'UPDATE' and a.grantee not in (0, c.relowner)
  loop
    execute format('grant select, insert, update, delete on all tables in schema holdfast to %s', grantee);
  end loop;
end
$do$;
`;

/**
 * Everything, so that it mends whatever an earlier version has left: tables that are there stay, functions are replaced. One that
 * takes other parameters stands beside the older one, which older servers go on calling.
 */
const SCHEMA = [
  'set local client_min_messages = warning;',
  'create schema if not exists holdfast;',
  MIGRATIONS_TABLE,
  TABLES,
  STATE,
  ...ACQUIRES,
  ...PASSING,
  ...SHARING,
  PURGE,
  LOCK_KEYS,
  LOCKS_VIEW,
  INTENTS,
  PRIVILEGES,
];

export const MIGRATIONS: readonly Migration[] = [{ version: 10, needsServer: 1, sql: SCHEMA.join('\n') }];

/** A step as it is applied, and recorded. */
export function sqlOf({ version, needsServer, sql }: Migration): string {
  return `${sql}\ninsert into holdfast.migrations (version, needs_server) values (${version}, ${needsServer});\n`;
}
