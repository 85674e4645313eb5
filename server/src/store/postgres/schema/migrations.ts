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

/** Gives every role that may update `holdfast.leases` access to the tables that a migration has added. */
const GRANT_NEW_TABLES = `do $do$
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
    GRANT_NEW_TABLES,
    `insert into holdfast.migrations (version, needs_server) values ${records} on conflict do nothing;\n`,
  ].join('\n');
}
