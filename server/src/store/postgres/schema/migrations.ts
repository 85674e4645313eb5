import { plainArray } from '../sql-call.js';
import { FUNCTIONS, MIGRATION_FILES } from './gen/sql-files.js';

/** One file of `server/sql/migrations`. */
export interface Migration {
  readonly version: number;
  /** A server can use the migrated database if it knows at least this schema version. */
  readonly needsServer: number;
  /** Changes tables. */
  readonly beforeFunctions: string;
  /** Changes triggers, the view and data. */
  readonly afterFunctions: string;
}

/** In ascending order of version. */
export const MIGRATIONS: readonly Migration[] = MIGRATION_FILES;
/** The version of this server's functions. */
export const SCHEMA_VERSION: number = MIGRATIONS.at(-1)?.version ?? 0;

/**
 * Reapplies every migration to a schema that lacks some tables or functions, as after a partial restore. Leases may be
 * missing too, so the last step changes the stored database identity, which makes the servers pause grants.
 */
export const REPAIR: readonly Migration[] = MIGRATIONS.map((step) => {
  // An earlier definition of a view cannot replace a later one that has more columns.
  const before = step === MIGRATIONS[0] ? 'drop view if exists holdfast.locks;\n' : '';
  const after = step === MIGRATIONS.at(-1) ? `update holdfast.state set identity = 'partial copy';\n` : '';
  return { ...step, beforeFunctions: before + step.beforeFunctions, afterFunctions: step.afterFunctions + after };
});

const TABLE = /(?<=^create (?:unlogged )?table if not exists holdfast\.)\w+/gm;
const FUNCTION = /^-- since: (\d+)\ncreate or replace function holdfast\.(\w+)/gm;
/** Every table and function, with the schema version that introduced it. */
const OBJECTS: readonly { readonly name: string; readonly since: number }[] = [
  ...MIGRATIONS.flatMap(({ version, beforeFunctions }) =>
    (beforeFunctions.match(TABLE) ?? []).map((name) => ({ name, since: version })),
  ),
  ...[...FUNCTIONS.matchAll(FUNCTION)].map(([, since, name = '']) => ({ name, since: Number(since) })),
];

/** Returns the names of the tables and functions that a complete schema of that version has. */
export function objectsAt(version: number): readonly string[] {
  return OBJECTS.filter(({ since }) => since <= version).map(({ name }) => name);
}

/** A printed script can be run long after it was made. */
const REFUSE_NEWER_SCHEMA = `do $do$
begin
  if exists (select from holdfast.migrations where version > ${SCHEMA_VERSION}) then
    raise exception 'schema too new: this script would replace its functions with those of version ${SCHEMA_VERSION}';
  end if;
end
$do$;`;

/** The functions that only operators call. */
const OPERATOR_FUNCTIONS = ['accept_restore', 'lower_ceiling', 'update_view'];
const SERVER_OBJECTS = plainArray(objectsAt(SCHEMA_VERSION).filter((name) => !OPERATOR_FUNCTIONS.includes(name)));
/** What the records have needed since schema 24. */
const RECORD_OBJECTS = plainArray([
  'retentions',
  'retention_ms',
  'renew_retention',
  'retention_start',
  'probe_intents',
  'has_asynchronous_standby',
  'jobs',
  'declare_job',
  'retire_job',
  'list_jobs',
  'store_job',
  'list_newest_ticks',
  'reopen_intent',
  'own_keep_ms',
  'has_expired',
  'finished_outcome',
  'begin_kept_intents',
]);

/** A query for the privileges that a server needs and a role lacks. `role` is an SQL expression for its name. */
export function missingPrivileges(role: string): string {
  return `select privilege, 'table' as kind, relname as name, c.oid::regclass::text as object
      from pg_class c, unnest('{select,insert,update,delete}'::text[]) privilege
      where relnamespace = 'holdfast'::regnamespace and relname = any ('${SERVER_OBJECTS}')
        and (relname <> 'migrations' or privilege = 'select') and not has_table_privilege(${role}, c.oid, privilege)
      union all
      select 'execute', 'function', proname, f.oid::regprocedure::text from pg_proc f
      where pronamespace = 'holdfast'::regnamespace and proname = any ('${SERVER_OBJECTS}')
        and not has_function_privilege(${role}, f.oid, 'execute')`;
}

/**
 * Keeps running servers working, whose calls now use the new tables and functions. A role that may update
 * `holdfast.leases` gets both. That includes the table's owner, because another role may be migrating. A role that was
 * granted `acquire` gets the functions, however it reaches the tables. The role of `--intents-url` may have only
 * `holdfast.intents` or `begin_intents`, and then gets only what the records need.
 */
const GRANT_NEW_OBJECTS = `do $do$
declare
  needed record;
begin
  for needed in
    select r.role, m.* from (
      select coalesce(pg_get_userbyid(nullif(a.grantee, 0)), 'public'), true, c.relname = 'leases'
      from pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
      where c.oid in ('holdfast.leases'::regclass, 'holdfast.intents'::regclass) and a.privilege_type = 'UPDATE'
      union
      select pg_get_userbyid(a.grantee), false, f.proname = 'acquire' from pg_proc f, aclexplode(f.proacl) a
      where f.pronamespace = 'holdfast'::regnamespace and f.proname in ('acquire', 'begin_intents') and a.grantee <> 0
    ) r(role, gets_tables, uses_leases), lateral (
      ${missingPrivileges('r.role')}
      union all
      select 'select', 'table', 'locks', 'holdfast.locks'
      where not has_table_privilege(r.role, to_regclass('holdfast.locks'), 'select')
    ) m
    where (r.gets_tables or m.kind = 'function') and (r.uses_leases or m.name = any ('${RECORD_OBJECTS}'))
  loop
    execute format('grant %s on %s %s to %I', needed.privilege, needed.kind, needed.object, needed.role);
  end loop;
end
$do$;`;

/**
 * Returns the statements that apply migrations and record them, to be run in one transaction. `steps` must end with the
 * latest migration, because the functions are those of the latest version.
 */
export function sqlOf(steps: readonly Migration[]): string {
  if (steps.length === 0) return '';
  const records = steps.map(({ version, needsServer }) => `(${version}, ${needsServer})`).join(', ');
  return [
    ...steps.map(({ beforeFunctions }) => beforeFunctions),
    REFUSE_NEWER_SCHEMA,
    FUNCTIONS,
    ...steps.map(({ afterFunctions }) => afterFunctions),
    GRANT_NEW_OBJECTS,
    `insert into holdfast.migrations (version, needs_server) values ${records} on conflict do nothing;\n`,
  ].join('\n');
}
