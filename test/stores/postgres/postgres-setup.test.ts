import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import {
  addressOn,
  defaults,
  newLeaseDatabase,
  openAdvisoryOn,
  openStoreOn,
  type StoreChanges,
} from '#support/postgres/postgres-stores.js';
import { grantee } from '#support/stores/store-entries.js';
import { StoreOperations } from '#support/stores/store-operations.js';
import { systemClock } from '../../../server/src/process/system-clock.js';
import { diagnoseDatabase } from '../../../server/src/store/postgres/diagnosis.js';
import { checkCanGrant } from '../../../server/src/store/postgres/dry-run.js';
import type { PostgresStore } from '../../../server/src/store/postgres/postgres-store.js';
import { applyMigrations, missingMigrations } from '../../../server/src/store/postgres/schema/manual-migration.js';

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
const PAUSED = 'nothing is granted for another';

describe('a database as administrators set it up', () => {
  let database: TestDatabase;
  const stores: { close(): Promise<void> }[] = [];

  beforeEach(async () => {
    database = await newLeaseDatabase(await sharedPostgres());
  });
  afterEach(async () => {
    await Promise.all(stores.splice(0).map((store) => store.close()));
    await database.stop();
  });

  const sql = async (text: string) => (await database.client.query(text)).rows;
  const options = (user = 'holdfast') => ({ ...defaults(database.url), address: { ...addressOn(database), user } });
  const check = (changes: StoreChanges = {}) => checkCanGrant({ ...options(), ...changes }).then(() => 'ok', String);
  const findings = async () => (await diagnoseDatabase(options())).map((s) => `${s.severity} ${s.finding}`).join('\n');
  const operations = (store: PostgresStore): StoreOperations => new StoreOperations(() => store);
  async function open(changes: StoreChanges = {}): Promise<PostgresStore> {
    const store = await openStoreOn(database, { clockRateDrift: 0, clockMarginMs: 0, ...changes });
    stores.push(store);
    return store;
  }

  it('works with an empty schema and without the WAL functions, and then pauses after a restart', async () => {
    await sql('drop schema holdfast cascade');
    expect(await check({ migrates: true })).to.include('permission denied');
    await sql(`create schema holdfast authorization holdfast;
      revoke execute on function pg_current_wal_lsn, pg_current_wal_flush_lsn, pg_walfile_name from public`);
    expect(await check()).to.include('run holdfast-server migrate');
    expect(await check({ migrates: true })).to.equal('ok');
    await operations(await open({ migrates: true })).granted('a', grantee('h'));
    await operations(await open({ address: options('postgres').address })).granted('b', grantee('h'));
    expect(await findings()).to.include('note the WAL functions are unavailable');
    await sql(`update holdfast.state
      set identity = replace(identity, extract(epoch from pg_postmaster_start_time())::text, '1')`);
    expect((await open()).nodes.blockingReason()).to.include(PAUSED);
    expect(await check()).to.include(PAUSED);
  });

  it('is completed if it is a partial copy, keeps its leases, and pauses (S1)', async () => {
    const first = await open();
    const token = await operations(first).granted('a', grantee('h', { ttlMs: MINUTE_MS }));
    await first.close();
    for (const damage of [
      'truncate holdfast.migrations',
      'truncate holdfast.state',
      'drop table holdfast.wants cascade',
      'drop function holdfast.hindrance',
    ]) {
      await sql(`update holdfast.state set resumes_at = '-infinity'; ${damage}`);
      await applyMigrations(options('postgres'));
      expect(await missingMigrations(options()), damage).to.deep.equal([]);
      const store = await open();
      expect(await operations(store).acquire('b', grantee('x')), damage)
        .to.have.property('message')
        .that.includes(PAUSED);
      await sql(`update holdfast.state set replaced_at = replaced_at - interval '3 s'`);
      expect(await operations(store).extend('a', 'h', token), damage).to.equal('renewed');
      await store.close();
    }
  });

  it('passes the check if only a server can correct its pause', async () => {
    await sql(`update holdfast.state set resumes_at = now() + interval '1 day'`);
    expect(await check()).to.equal('ok');
  });

  it('fails the check and the doctor if a privilege is missing', async () => {
    expect(await check()).to.equal('ok');
    expect(await sql('select from holdfast.servers union all select from holdfast.leases')).to.deep.equal([]);
    await sql('revoke update on holdfast.leases from holdfast');
    expect(await check()).to.include('grant update on holdfast.leases to holdfast');
    expect(await findings()).to.match(/^error .*missing privileges/);
  });

  it('skips only the checks whose monitoring view the role may not read, with a note', async () => {
    const usual = (await findings()).split('\n').filter(Boolean);
    for (const view of ['pg_stat_replication', 'pg_stat_activity', 'pg_settings', 'pg_replication_slots']) {
      await sql(`revoke select on ${view} from public`);
      const note = `note a check was skipped: permission denied for view ${view}`;
      expect((await findings()).split('\n')).to.have.members([...usual, note]);
      await sql(`grant select on ${view} to public`);
    }
    await sql('revoke select on pg_roles from public');
    expect(await findings()).to.equal(usual.join('\n'));
    const asSuperuser = await diagnoseDatabase(options('postgres'));
    expect(asSuperuser.map(({ finding }) => finding)).to.include('is used as a superuser');
  });

  it('fails the check and the doctor until the sequence of lock keys is advanced', async () => {
    const scope = 'advisory/registry';
    expect(await check({ scope })).to.equal('ok');
    await sql(`insert into holdfast.lock_keys overriding system value
      select 'default', n, n from generate_series(3, 50) n`);
    expect(await check(), 'in the row scope').to.equal('ok');
    expect(await check({ scope }), 'at an unused number').to.include('sequence behind');
    const failure = (await diagnoseDatabase({ ...options(), scope })).find(({ preventsGrants }) => preventsGrants);
    expect(failure?.finding, 'at a used number').to.include('sequence behind');

    const store = await openAdvisoryOn(database);
    stores.push(store);
    for (const name of ['new', 'newer']) {
      await sql(failure?.remedy.split(': ')[1] ?? '');
      expect(await check({ scope })).to.equal('ok');
      await new StoreOperations(() => store).granted(name, grantee(name));
    }
    expect(await sql(`select from holdfast.lock_keys where namespace = ''`)).to.deep.equal([]);
  });

  it('reports servers with another lock scope until they stop', async () => {
    const advisory = await openAdvisoryOn(database);
    stores.push(advisory);
    const reported: string[] = [];
    await open({ events: { ...options().events, scopeMismatch: (others) => void reported.push(others) } });
    expect(reported).to.deep.equal(['advisory/registry']);
    expect(await findings()).to.include('error lock scope mismatch');
    await advisory.close();
    expect(await findings()).to.not.include('scope');
  });

  it('does not block advisory locks while a transaction registers a name', async () => {
    const store = await openAdvisoryOn(database);
    stores.push(store);
    const on = new StoreOperations(() => store);
    await sql(`begin; select pg_advisory_xact_lock(holdfast.lock_key('new'))`);
    const [contested] = await Promise.all([on.acquire('new', grantee('x')), on.granted('free', grantee('h'))]);
    expect(contested).to.include({ kind: 'held' });
    await sql('rollback');
    await on.granted('new', grantee('x'));
    expect(await sql(`select pg_try_advisory_lock(holdfast.lock_key('new')) as free`)).to.deep.equal([{ free: false }]);
  });

  describe('has a TTL ceiling that', () => {
    /** A server that registers lowers the ceiling if it may. */
    async function ceilingMs(): Promise<number> {
      await (await open({ maxTtlMs: MINUTE_MS })).close();
      return (await sql('select longest_ms from holdfast.state'))[0].longest_ms;
    }
    const silence = () => sql(`update holdfast.servers set seen_at = now() - interval '1 h'`);
    const PAGE = 'docs/operations/postgres-failover.md';
    const documented = (name: string): string =>
      blocksOf(PAGE, pageText(PAGE)).find(({ text }) => text.includes(name))?.text ?? 'missing';

    it('comes down only when the server and the leases that raised it are gone (S1)', async () => {
      const long = await open({ maxTtlMs: DAY_MS });
      expect(await ceilingMs()).to.equal(DAY_MS);
      await operations(long).granted('a', grantee('h', { ttlMs: DAY_MS }));
      await long.close();
      expect(await ceilingMs()).to.equal(DAY_MS);
      await database.age(DAY_MS);
      expect(await ceilingMs()).to.equal(MINUTE_MS);
    });

    it('comes down after a server that stopped while it opened a connection', async () => {
      const long = await open({ maxTtlMs: DAY_MS });
      await silence();
      // The row lock delays the next registration, and calls that overlap make the pool grow.
      await sql('begin; select from holdfast.state for update');
      for (const message of ['a', 'b']) long.broadcast([message]);
      await eventually(
        PATIENCE_MS,
        'a heartbeat',
        async () => (await sql('select from pg_locks where not granted'))[0],
      );
      const closed = long.close();
      await Promise.race([closed, sql('select pg_sleep(0.1)')]);
      await sql('commit');
      await closed;
      expect(await ceilingMs()).to.equal(MINUTE_MS);
    });

    it('need not cover a long-silent server, which extends nothing before its next heartbeat (S1)', async () => {
      let silentMs = 0;
      const on = operations(await open({ clock: { ...systemClock, nowMs: () => systemClock.nowMs() + silentMs } }));
      const token = await on.granted('a', grantee('h', { ttlMs: MINUTE_MS }));
      silentMs = 4 * MINUTE_MS;
      expect(await on.extend('a', 'h', token)).to.equal('unknown');
      await eventually(
        PATIENCE_MS,
        'an extension',
        async () => (await on.extend('a', 'h', token)) === 'renewed' || undefined,
      );
    });

    it('forgets a crashed server, but a server of 0.2.0 only by command', async () => {
      await sql(`select holdfast.heartbeat('legacy ${DAY_MS}', null, 0, ${DAY_MS}, '0/0', false, '', 0);
        select holdfast.heartbeat('crashed', 'row', 0, ${2 * DAY_MS}, '0/0', false, '', 0)`);
      await sql(documented('lower_ceiling'));
      expect(await ceilingMs()).to.equal(2 * DAY_MS);
      await silence();
      expect(await ceilingMs()).to.equal(DAY_MS);
      expect(await findings()).to.include('warning a failover pauses grants for over 86400 s');
      await sql(documented('lower_ceiling'));
      expect(await ceilingMs()).to.equal(MINUTE_MS);
    });

    it('stays during a pause, when leases may be missing, unless an operator lowers it (S1)', async () => {
      await (await open({ maxTtlMs: DAY_MS })).close();
      await sql(documented('accept_restore'));
      await open();
      expect(await ceilingMs()).to.equal(DAY_MS);
      await sql(documented('lower_ceiling'));
      expect((await open()).nodes.report()[0]?.quarantineLeftMs).to.be.within(MINUTE_MS / 2, MINUTE_MS + 3_000);
    });
  });
});
