import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { addressOn, defaults, openIntentsOn, openStoreOn } from '#support/postgres/postgres-stores.js';
import { itWith, PREVIOUS_RELEASE, RELEASES, V0_10, V0_11, V0_12 } from '#support/releases.js';
import { runServer } from '#support/server-process.js';
import { grantee } from '#support/stores/store-entries.js';
import { StoreOperations } from '#support/stores/store-operations.js';
import { diagnoseDatabase } from '../../../server/src/store/postgres/diagnosis.js';
import { checkCanGrant } from '../../../server/src/store/postgres/dry-run.js';
import { CommitCounter } from '../../../server/src/store/postgres/failover/commit-counter.js';
import {
  applyMigrations,
  migrationText,
  missingMigrations,
} from '../../../server/src/store/postgres/schema/manual-migration.js';
import { MIGRATIONS, objectsAt, SCHEMA_VERSION } from '../../../server/src/store/postgres/schema/migrations.js';

/** The tables of schema version 1, without its functions: the starting point of the oldest upgrade. */
const FIRST_TABLES = `
create schema holdfast;
create table holdfast.leases (
  namespace text collate "C" not null, name text collate "C" not null, token bigint not null default 0,
  expires_at timestamptz not null default '-infinity', hash uuid, ttl_ms double precision, granted_at timestamptz,
  lease_id text, session_id text, client_name text, primary key (namespace, name)
);
create table holdfast.floors (namespace text collate "C" primary key, token bigint not null);
create unlogged table holdfast.wants (
  namespace text collate "C" not null, name text collate "C" not null, server text not null, until timestamptz not null,
  primary key (namespace, name, server)
);
create table holdfast.migrations (
  version integer primary key, needs_server integer not null, applied_at timestamptz not null default now()
);
insert into holdfast.migrations (version, needs_server) values (1, 1);`;
/** Every definition in the schema, as PostgreSQL prints it. */
const DEFINITIONS = `
with relations as (select * from pg_class where relnamespace = 'holdfast'::regnamespace)
select pg_get_functiondef(oid) as text from pg_proc where pronamespace = 'holdfast'::regnamespace
union all select concat_ws(' ', relname, relkind, relpersistence, reloptions, pg_get_indexdef(oid), pg_get_viewdef(oid),
  obj_description(oid, 'pg_class')) from relations
union all select concat_ws(' ', table_name, column_name, ordinal_position, udt_name, collation_name, is_nullable,
  column_default, is_identity) from information_schema.columns where table_schema = 'holdfast'
union all select pg_get_constraintdef(c.oid) from pg_constraint c join relations r on r.oid = conrelid
union all select concat(pg_get_triggerdef(t.oid), tgenabled) from pg_trigger t join relations r on r.oid = tgrelid
  where not tgisinternal
union all select description from pg_description join relations r on r.oid = objoid
order by 1`;
const OBJECTS = `select relname as name from pg_class where relnamespace = 'holdfast'::regnamespace and relkind = 'r'
  union all select proname from pg_proc where pronamespace = 'holdfast'::regnamespace`;
/** The functions of earlier schemas that the upgrade drops. */
const DROPPED = ['pulse', 'adopt', 'adopt_shared'];
const PULSE = `pulse(600000, '0/0', false)`;
const HEARTBEAT = `heartbeat('old', 'row', 0, 600000, '0/0', false, '', 0)`;
/** Fills the tables that every release has. */
const fill = (
  schema: number,
): string => `select holdfast.${schema < 30 ? PULSE : HEARTBEAT}, holdfast.lock_key('numbered');
  select holdfast.acquire('old', 'infinity', 0, '0/0', false, '{default}', '{held}', array[gen_random_uuid()],
    '{"{}"}', '{l}', '{s}', '{c}', '{600000}', '{600000}', '{f}');
  select holdfast.acquire_shared('old', 'infinity', 0, '0/0', '{1}', '{1}', '{default}', '{read}',
    array[gen_random_uuid()], '{"{}"}', '{l}', '{s}', '{c}', '{600000}', '{600000}', '{f}');
  select holdfast.begin_intents(600000, '{default}', '{invoice}', '{f}', '{l}', '{7}', '{i}', '{c}', '{f}');
  insert into holdfast.floors values ('default', 99)`;
const DATA = ['leases', 'shares', 'floors', 'intents', 'lock_keys', 'state']
  .map((table) => `(select to_json(t) as row from holdfast.${table} t order by t)`)
  .join(' union all ');

describe('the PostgreSQL store schema', () => {
  let database: TestDatabase;
  beforeEach(async () => {
    database = await (await sharedPostgres()).newDatabase();
  });
  afterEach(() => database.stop());

  const sql = async (text: string) => (await database.client.query(text)).rows;
  const install = async ({ program }: { readonly program: string }) =>
    sql((await runServer({ program, args: ['migrate', '--print'] })).stdout);
  const options = () => ({ ...defaults(database.url), address: addressOn(database) });
  const asOwner = () => ({ ...options(), migrates: true });
  const record = (version: number, needsServer: number) =>
    database.client.query(
      `insert into holdfast.migrations (version, needs_server) values (${version}, ${needsServer})`,
    );

  it('is created once when several servers start together', async () => {
    await database.client.query(`alter database ${database.name} set default_transaction_isolation = serializable`);
    const applied = await Promise.all([1, 2, 3].map(() => applyMigrations(options())));
    expect(applied.filter(({ length }) => length > 0)).to.deep.equal([MIGRATIONS.map(({ version }) => version)]);
  });

  it('can be created manually from the printed SQL', async () => {
    const printed = await runServer({ args: ['migrate', '--print'] });
    expect(printed.code, printed.stderr).to.equal(0);
    expect(printed.stdout).to.equal(migrationText());
    await database.client.query(printed.stdout);
    expect(await missingMigrations(options())).to.deep.equal([]);
    const again = await runServer({ args: ['migrate', '--postgres-url', database.url, '--postgres-without-fsync'] });
    expect(again.stdout).to.match(/^the schema holdfast of postgres:.* was up to date\n$/);
  });

  describe('with the settings of a Redis server', () => {
    const NOBODY = 'postgres://127.0.0.1:1/none';
    const REDIS = { HOLDFAST_STORE: 'redlock', HOLDFAST_REDIS_NODES: 'a=redis://127.0.0.1:1' };
    const migrate = (records: string, ...args: readonly string[]) =>
      runServer({
        args: ['migrate', '--postgres-without-fsync', ...args],
        env: { ...REDIS, HOLDFAST_INTENTS_URL: records },
      });

    it('is migrated in the database of the records', async () => {
      expect(await migrate(database.url)).to.include({ code: 0, stderr: '' });
      expect(await missingMigrations(options())).to.deep.equal([]);
    });

    it('is migrated in the database of --postgres-url, if that is set too', async () => {
      expect(await migrate(NOBODY, '--postgres-url', database.url)).to.include({ code: 0, stderr: '' });
      expect(await missingMigrations(options())).to.deep.equal([]);
    });

    it('is printed whole without a connection', async () => {
      expect(await migrate(NOBODY, '--print')).to.include({ code: 0, stdout: migrationText() });
    });

    it('is not migrated if the server keeps no records', async () => {
      const { code, stderr } = await migrate('');
      expect(stderr).to.include('no database to migrate: set --postgres-url or --intents-url');
      expect(code).to.equal(2);
    });
  });

  for (const release of RELEASES) {
    it(`of ${release.version} is upgraded to that of a new database, with its data and without a pause`, async () => {
      await install(release);
      const objects = (await sql(OBJECTS)).map(({ name }) => name).filter((name) => !DROPPED.includes(name));
      expect(objects).to.have.members(objectsAt(release.schema));
      await sql(fill(release.schema));
      const before = await sql(DATA);
      expect(before).to.have.length(7);

      const newer = MIGRATIONS.map(({ version }) => version).filter((version) => version > release.schema);
      expect(await applyMigrations(options()), 'no repair').to.deep.equal(newer);
      const after = await sql(DATA);
      for (const [at, { row }] of before.entries()) expect(after[at].row).to.deep.include(row);
      const store = await openStoreOn(database);
      const on = new StoreOperations(() => store);
      const answers = await Promise.all(['held', 'read', 'free'].map((name) => on.acquire(name, grantee(name))));
      await store.close();
      expect(answers.map(({ kind }) => kind)).to.deep.equal(['held', 'held', 'granted']);

      const upgraded = await sql(DEFINITIONS);
      await sql('drop schema holdfast cascade');
      await applyMigrations(options());
      expect(upgraded).to.have.length.greaterThan(100);
      expect(upgraded).to.deep.equal(await sql(DEFINITIONS));
    });
  }

  it('lets vacuum truncate no logged table, whose lock would cancel a dump on a standby', async () => {
    await applyMigrations(options());
    const tables =
      await sql(`select c.relname, c.reloptions from pg_class t join pg_class c on c.oid in (t.oid, t.reltoastrelid)
      where t.relnamespace = 'holdfast'::regnamespace and t.relkind = 'r' and t.relpersistence = 'p'`);
    expect(tables).to.have.length.above(12);
    expect(tables.filter(({ reloptions }) => !reloptions?.includes('vacuum_truncate=false'))).to.deep.equal([]);
  });

  it('has no dependency on a table that an earlier dump would not drop', async () => {
    await applyMigrations(options());
    // The triggers and constraints of a table also have an automatic dependency, and are dropped with it.
    const dependents = await sql(`select distinct pg_describe_object(d.classid, d.objid, 0) as name
      from pg_class c join pg_type t on t.oid = c.reltype join pg_depend d on d.refobjid in (c.oid, t.oid, t.typarray)
      where c.relnamespace = 'holdfast'::regnamespace and d.deptype = 'n'
        and not exists (select from pg_depend a where (a.objid, a.refobjid, a.deptype) = (d.objid, c.oid, 'a'))`);
    const fromSchema10 = [
      'function holdfast.intent_for_update(text,text,double precision)',
      'function holdfast.intent_row(holdfast.intents)',
      'rule _RETURN on view holdfast.locks',
    ];
    expect(dependents.map(({ name }) => name)).to.have.members(fromSchema10);
  });

  const until = (query: string) => eventually(PATIENCE_MS, query, async () => (await sql(query))[0]);
  const LOCK_WAIT = `select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'`;

  it('is upgraded in the middle of a heartbeat of the previous release', async () => {
    await install(PREVIOUS_RELEASE);
    const [blocker, server] = [
      await database.server.client(database.name),
      await database.server.client(database.name),
    ];
    const heartbeat = `select from holdfast.heartbeat(gen_random_uuid()::text, 'row', 0, 1, '0/0', false, '', 0)`;
    await server.query(heartbeat);
    await blocker.query('begin; select from holdfast.state for update');
    const running = server.query(heartbeat);
    await until(LOCK_WAIT);
    await applyMigrations(options()).finally(() => blocker.end());
    expect(await running.finally(() => server.end())).to.include({ rowCount: 1 });
  });

  itWith(V0_12, 'is upgraded beside autovacuum, and waits for a manual vacuum without stopping grants', async () => {
    await install(V0_12);
    await sql(`alter table holdfast.leases set (autovacuum_vacuum_cost_delay = 100, autovacuum_vacuum_cost_limit = 1);
      insert into holdfast.leases (namespace, name) select 'n', generate_series(1, 50000)`);
    const vacuuming = (type: string) =>
      until(`select pid from pg_stat_progress_vacuum p join pg_stat_activity using (pid)
        where p.datname = current_database() and relid = 'holdfast.leases'::regclass and backend_type = '${type}'`);
    const operator = await database.server.client(database.name);
    await operator.query('set vacuum_cost_delay = 100; set vacuum_cost_limit = 1');
    const vacuum = operator.query('vacuum holdfast.leases').catch(() => operator.end());
    const { pid } = await vacuuming('client backend');
    const refusal = applyMigrations(options()).catch(String);
    await until(LOCK_WAIT);
    await sql(`set local lock_timeout = '100ms'; ${fill(V0_12.schema)}`);
    expect(await refusal).to.include('lock timeout');
    await Promise.all([vacuum, sql(`select pg_cancel_backend(${pid})`)]);

    await vacuuming('autovacuum worker');
    expect(await applyMigrations(options())).to.include(25);
  });

  itWith(V0_10, 'keeps the token bound of a pause that is running at the upgrade (S2)', async () => {
    await install(V0_10);
    await sql(`select holdfast.count_commit('old', 1, 0, 1);
      update holdfast.state set resumes_at = now() + interval '1 day'`);
    await applyMigrations(options());
    expect(
      (await sql(`select left_ms from holdfast.heartbeat('new', 'row', 0, 1, '0/0', false, '', 0)`))[0].left_ms,
    ).to.be.above(80_000_000);
  });

  const FUNCTIONS = 'grant usage on schema holdfast to ROLE; grant execute on function holdfast.acquire to ROLE';
  for (const [role, privileges] of Object.entries({
    granted: 'grant usage on schema holdfast to ROLE; grant all on all tables in schema holdfast to ROLE',
    owner: 'alter schema holdfast owner to ROLE; alter table holdfast.leases owner to ROLE',
    global: `grant pg_read_all_data, pg_write_all_data to ROLE; ${FUNCTIONS}`,
  })) {
    itWith(V0_10, `gives the functions that servers need to a role with ${role} access to the tables`, async () => {
      await sql('alter default privileges revoke execute on functions from public');
      await install(V0_10);
      const user = `${role}_role`;
      await sql(`create role ROLE login; ${privileges}`.replaceAll('ROLE', user));
      await applyMigrations(options());
      await checkCanGrant({ ...options(), address: { ...addressOn(database), user } });
      const [allowed] = await sql(`select
        has_function_privilege('${user}', 'holdfast.accept_restore()', 'execute') as operator,
        has_function_privilege('${user}', 'holdfast.require_sole_primary()', 'execute') as server,
        has_function_privilege('public', 'holdfast.checked_time()', 'execute') as everyone`);
      expect(allowed).to.deep.equal({ operator: false, server: true, everyone: false });
      await sql(`drop owned by ${user} cascade; drop role ${user}`);
    });
  }

  itWith(V0_11, 'keeps a role working that may write only the records', async () => {
    const user = 'records_role';
    await sql('alter default privileges revoke execute on functions from public');
    await install(V0_11);
    await sql(`create role ${user} login; grant usage on schema holdfast to ${user};
      grant select on holdfast.migrations, holdfast.state to ${user}; grant all on holdfast.intents to ${user};
      grant execute on all functions in schema holdfast to ${user};
      revoke execute on function holdfast.acquire from ${user}`);
    await applyMigrations(options());
    const store = openIntentsOn(database, { address: { ...addressOn(database), user } });
    await Promise.all([store.probe(), store.find({ namespace: 'n', key: 'k' })]).finally(() => store.close());
    const [allowed] = await sql(`select has_table_privilege('${user}', 'holdfast.leases', 'update') as leases`);
    expect(allowed).to.deep.equal({ leases: false });
    await sql(`drop owned by ${user}; drop role ${user}`);
  });

  itWith(V0_10, 'is upgraded from 0.10.0 during a dump, while a script that has to wait gives up', async () => {
    await install(V0_10);
    const tables = await sql(`select 'holdfast.' || tablename as name from pg_tables where schemaname = 'holdfast'`);
    const dump = await database.server.client(database.name);
    await dump.query(`begin; lock table ${tables.map(({ name }) => name)} in access share mode`);
    await dump.query(`select pg_get_viewdef('holdfast.locks')`);
    expect(await sql(migrationText()).catch(String)).to.include('lock timeout');
    await sql('rollback');
    await sql(migrationText(await missingMigrations(options())));
    await dump.end();
    expect(await missingMigrations(options())).to.deep.equal([]);
  });

  for (const release of RELEASES.filter(({ schema }) => schema >= 22)) {
    it(`of ${release.version} is checked and migrated beside pg_dump's locks, with advice for a skipped view`, async () => {
      await install(release);
      // Schema 23 brings the view, and can be applied again.
      await sql(`delete from holdfast.migrations where version > 22; ${MIGRATIONS[0]?.afterFunctions}`);
      const tables = await sql(`select 'holdfast.' || tablename as name from pg_tables where schemaname = 'holdfast'`);
      const dump = await database.server.client(database.name);
      await dump.query(`begin; lock table holdfast.locks, ${tables.map(({ name }) => name)} in access share mode`);
      const findings = async () => JSON.stringify(await diagnoseDatabase(asOwner()));
      await checkCanGrant(asOwner());
      expect(await findings()).to.include('view not updated');
      const args = ['migrate', '--postgres-url', database.url, '--postgres-without-fsync'];
      const { code, stderr } = await runServer({ args }).finally(() => dump.end());
      expect(code, stderr).to.equal(0);
      expect(await findings()).to.include('view not updated');
      await sql(/view not updated.*run "(.*)"/.exec(stderr)?.[1] ?? expect.fail(stderr));
      expect(await findings()).not.to.include('view not updated');
    });
  }

  it('gets the registration of a legacy server from the printed SQL only before version 11', async () => {
    await applyMigrations(options());
    await sql(`update holdfast.state set longest_ms = 5000; ${migrationText()}`);
    expect(await sql('select id from holdfast.servers')).to.deep.equal([]);
    await sql(`delete from holdfast.migrations where version > 10; ${migrationText()}`);
    expect(await sql('select id from holdfast.servers')).to.deep.equal([{ id: 'legacy 5000' }]);
    const symptoms = await diagnoseDatabase({ ...options(), commits: new CommitCounter('a') });
    await sql(symptoms.find(({ finding }) => finding.includes('0.2.0'))?.remedy.split(': ')[1] ?? '');
    expect(await sql('select id from holdfast.servers')).to.deep.equal([]);
  });

  it('preserves leases, token order and role privileges when migrated (S1, S2)', async () => {
    const token = 99_999_999_999_999_999n;
    await database.client.query(`${FIRST_TABLES}
      insert into holdfast.leases (namespace, name, token, expires_at, hash) values
        ('default', 'held', ${token}, now() + interval '1 min', gen_random_uuid()),
        ('default', 'free', ${token}, '-infinity', null);`);
    await database.client.query(`create role upgraded login; grant usage on schema holdfast to upgraded;
      grant select, insert, update, delete on all tables in schema holdfast to upgraded`);
    await applyMigrations(options());
    const address = { ...addressOn(database), user: 'upgraded' };
    const store = await openStoreOn(database, { address });
    const on = new StoreOperations(() => store);
    expect(await on.acquire('held', grantee('x'))).to.include({ kind: 'held' });
    expect(await on.granted('free', grantee('x'))).to.equal(token + 1n);
    await store.close();
    await database.client.query('drop owned by upgraded; drop role upgraded');
  });

  it('is not created by an unprivileged role, which gets a clear error', async () => {
    await database.client.query('create role guest login');
    const address = { ...addressOn(database), user: 'guest' };
    const refusal = await applyMigrations({ ...options(), address }).catch((error: Error) => error.message);
    expect(refusal)
      .to.include('permission denied')
      .and.to.include('run holdfast-server migrate as a role with that privilege');
    await database.client.query('drop role guest');
  });

  it('does not mistake an older, shorter database identity for another database', async () => {
    await applyMigrations(options());
    await sql(`truncate holdfast.migrations;
      update holdfast.state set identity = substring(holdfast.identity() from '^[^/]+/[^/]+')`);
    await record(3, 1);
    await applyMigrations(options());
    const { rows } = await database.client.query('select identity = holdfast.identity() as same from holdfast.state');
    expect(rows).to.deep.equal([{ same: true }]);
  });

  it('keeps its functions if it is newer than a server or a printed script, even if it lacks some', async () => {
    await applyMigrations(options());
    await record(SCHEMA_VERSION + 1, 1);
    await sql('alter function holdfast.acquire reset jit; drop function holdfast.seal');
    const newer = await sql(DEFINITIONS);
    await applyMigrations(options());
    expect(await sql(migrationText()).catch(String)).to.include('schema too new');
    await sql('commit');
    expect(await sql(DEFINITIONS)).to.deep.equal(newer);
  });

  it('may be newer than the server unless it is marked incompatible', async () => {
    await applyMigrations(options());
    await record(SCHEMA_VERSION + 1, SCHEMA_VERSION);
    expect(await applyMigrations(options())).to.deep.equal([]);
    await record(SCHEMA_VERSION + 2, SCHEMA_VERSION + 2);
    const refusal = await applyMigrations(options()).catch((error: Error) => error.message);
    expect(refusal).to.include(
      `is version ${SCHEMA_VERSION + 2}, and this server knows ${SCHEMA_VERSION}: upgrade this server`,
    );
  });
});
