import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { newLeaseDatabase, openStoreOn } from '#support/postgres/postgres-stores.js';
import { resourceKey } from '../../../server/src/core/names.js';

describe('the SQL sessions that keep a name from being granted', () => {
  let database: TestDatabase;
  let store: Awaited<ReturnType<typeof openStoreOn>>;
  const blockers = async (name: string) => (await store.nodes.blockers?.(resourceKey('default', name))) ?? [];

  before(async () => {
    database = await newLeaseDatabase(await sharedPostgres());
    store = await openStoreOn(database, { lockKeys: 'registry' });
  });
  afterEach(() => database.client.query('rollback'));
  after(async () => {
    await store.close();
    await database.stop();
  });

  const INSERT = `insert into holdfast.leases (namespace, name) values ('default', 'a') on conflict do nothing`;
  for (const [what, sql, text, isCertain] of [
    ['an uncommitted insert', `begin; ${INSERT}`, 'perhaps this one', false],
    ['a row lock', `begin; ${INSERT}; commit; begin; select from holdfast.leases for share`, 'its row', true],
    ['a table lock', 'begin; lock holdfast.leases', 'the table of leases', true],
    [
      'an advisory lock',
      `select holdfast.lock_key('a'); commit; begin; select pg_advisory_xact_lock(holdfast.lock_key('a'))`,
      'advisory lock',
      true,
    ],
  ] as const) {
    it(`include another role's session with ${what}`, async () => {
      expect(await blockers('a')).to.deep.equal([]);
      const { rows } = await database.client.query('select pg_backend_pid() as pid');
      await database.client.query(sql);
      const blocker = await eventually(PATIENCE_MS, 'the blocker', async () => (await blockers('a'))[0]);
      expect(blocker.description).to.include(text).and.include(`pg_terminate_backend(${rows[0].pid})`);
      expect(blocker.isCertain).to.equal(isCertain);
      if (what !== 'a table lock') expect((await blockers('b')).filter((each) => each.isCertain)).to.deep.equal([]);
    });
  }
});
