import { expect } from 'chai';
import { pageText } from '#support/markdown-blocks.js';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { addressOn, defaults, openStoreOn } from '#support/postgres/postgres-stores.js';
import { runServer } from '#support/server-process.js';
import { grantee } from '#support/stores/store-entries.js';
import { StoreOperations } from '#support/stores/store-operations.js';
import {
  applyMigrations,
  migrationText,
  missingMigrations,
} from '../../../server/src/store/postgres/schema/manual-migration.js';
import { MIGRATIONS } from '../../../server/src/store/postgres/schema/migrations.js';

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
union all select pg_get_triggerdef(t.oid) from pg_trigger t join relations r on r.oid = tgrelid where not tgisinternal
order by 1`;
const LATEST = MIGRATIONS.at(-1)?.version ?? 0;

describe('the PostgreSQL store schema', () => {
  let database: TestDatabase;
  beforeEach(async () => {
    database = await (await sharedPostgres()).newDatabase();
  });
  afterEach(() => database.stop());

  const options = () => ({ ...defaults(database.url), address: addressOn(database) });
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

  it('is the one that the reference shows', async () => {
    await database.client.query(pageText('docs/reference/postgres-schema.sql'));
    const shown = await database.client.query(DEFINITIONS);
    await database.client.query('drop schema holdfast cascade');
    await applyMigrations(options());
    expect(shown.rows).to.have.length.greaterThan(100);
    expect(shown.rows).to.deep.equal((await database.client.query(DEFINITIONS)).rows);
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
    await database.client.query(migrationText(MIGRATIONS.slice(0, 1)));
    await database.client.query(`update holdfast.migrations set version = 3;
      insert into holdfast.state (identity) values (substring(holdfast.identity() from '^[^/]+/[^/]+'))`);
    await applyMigrations(options());
    const { rows } = await database.client.query('select identity = holdfast.identity() as same from holdfast.state');
    expect(rows).to.deep.equal([{ same: true }]);
  });

  it('may be newer than the server unless it is marked incompatible', async () => {
    await applyMigrations(options());
    await record(LATEST + 1, LATEST);
    expect(await applyMigrations(options())).to.deep.equal([]);
    await record(LATEST + 2, LATEST + 2);
    const refusal = await applyMigrations(options()).catch((error: Error) => error.message);
    expect(refusal).to.include(`is version ${LATEST + 2}, and this server knows ${LATEST}: upgrade this server`);
  });
});
