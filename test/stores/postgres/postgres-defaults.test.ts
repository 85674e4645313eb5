import { expect } from 'chai';
import type pg from 'pg';
import { ISOLATION_LEVELS, sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { addressOn, defaults, newLeaseDatabase, openStoreOn } from '#support/postgres/postgres-stores.js';
import { acquireEntry, adoptEntry, claims, extendEntry, grantee, hashOf } from '#support/stores/store-entries.js';
import { StoreOperations, tokenOf } from '#support/stores/store-operations.js';
import { Connection } from '../../../server/src/store/postgres/connection/connection.js';
import { checkRequirements } from '../../../server/src/store/postgres/connection/requirements.js';
import type { PostgresStore } from '../../../server/src/store/postgres/postgres-store.js';

const SHARED = { mode: 'shared' } as const;
const READ_CLAIMS = claims('a').map((claim) => ({ ...claim, ...SHARED }));
const UNUSUAL = '-c default_transaction_isolation=serializable -c extra_float_digits=-15 -c array_nulls=off';

describe('the PostgreSQL store under other defaults', () => {
  let database: TestDatabase;
  let store: PostgresStore;
  /** Calls the functions with the session's settings. */
  let released: pg.Client;
  const on = new StoreOperations(() => store);

  before(async () => {
    database = await newLeaseDatabase(await sharedPostgres());
  });
  after(() => database.stop());

  beforeEach(async () => {
    store = await openStoreOn(database, { address: { ...addressOn(database), options: UNUSUAL } });
    released = await database.server.client(database.name);
  });
  afterEach(async () => {
    await Promise.all([store.close(), released.end()]);
    await database.clear();
  });

  const read = async (who: string, ttlMs: number): Promise<bigint> => {
    const answers = await on.batch.acquire([{ ...acquireEntry('a', grantee(who, { ttlMs })), claims: READ_CLAIMS }]);
    return answers.map(tokenOf)[0] ?? 0n;
  };

  /** Runs a statement whose snapshot is older than `meanwhile`, and repeats it after a serialization failure. */
  async function overlap(level: string, statement: string, meanwhile: () => Promise<unknown>): Promise<void> {
    await released.query(`begin isolation level ${level}; select 1`);
    await meanwhile();
    await released.query(`${statement}; commit`).catch(async (error: unknown) => {
      expect(error).to.include({ code: '40001' });
      await released.query('rollback');
      await released.query(statement);
    });
  }

  /** One reader prolongs its lease from 10 s to 40 s while a reader with a longer lease leaves. */
  async function expectWriterRefused(prolong: (token: bigint) => Promise<unknown>): Promise<void> {
    for (const level of ISOLATION_LEVELS) {
      await database.clear();
      await read('leaving', 60_000);
      const token = await read('staying', 10_000);
      const release = `select holdfast.release_shared('old', '{default}', '{a}', '{"{${hashOf('leaving')}}"}', '{null}', '{f}')`;
      await overlap(level, release, () => prolong(token));
      await database.age(11_000);
      expect(await on.acquire('a', grantee('writer')), level).to.include({ kind: 'held' });
      await database.age(30_000);
      expect(await on.acquire('a', grantee('writer')), level).to.include({ kind: 'granted' });
    }
  }

  it('keeps writers out while a reader that extended during a release is valid (S1)', () =>
    expectWriterRefused((token) => on.batch.extend([{ ...extendEntry('a', 'staying', token, 40_000), ...SHARED }])));

  it('keeps writers out while a reader that resumed during a release is valid (S1)', () =>
    expectWriterRefused((token) => {
      const entry = adoptEntry('a', ['staying'], token, grantee('resumed', { ttlMs: 40_000 }));
      return on.batch.adopt([{ ...entry, claims: READ_CLAIMS }]);
    }));

  it('keeps the TTL ceiling of a server that registered during a heartbeat (S1)', async () => {
    await store.close();
    const heartbeat = (id: string, longestMs: number): string =>
      `select holdfast.heartbeat('${id}', 'row', 'infinity', ${longestMs}, '0/0', false, '', 0)`;
    for (const level of ISOLATION_LEVELS) {
      await database.client.query('delete from holdfast.servers; update holdfast.state set longest_ms = 90000');
      await overlap(level, heartbeat('short', 1_000), () => database.client.query(heartbeat('long', 90_000)));
      const { rows } = await database.client.query('select longest_ms from holdfast.state');
      expect(rows, level).to.deep.equal([{ longest_ms: 90_000 }]);
    }
  });

  it('reports the exact TTL ceiling to a session that rounds numbers', async () => {
    await released.query('set extra_float_digits = -15');
    const { rows } = await released.query(
      `select ceiling_ms from holdfast.heartbeat('old', 'row', 0, 123456, '0/0', false, '', 0)`,
    );
    expect(rows).to.deep.equal([{ ceiling_ms: 123_456 }]);
  });

  it('overrides the defaults for each call, and leaves the session as it was', async () => {
    const address = { ...addressOn(database), options: UNUSUAL };
    const host = { host: '127.0.0.1', port: database.server.port };
    const connection = await Connection.open({ ...defaults(''), address, host, deadlineMs: 5_000 }, () => undefined);
    await checkRequirements(connection, { withoutFsync: true });
    const settings = `current_setting('transaction_isolation'), 123456::float8`;
    const during = await connection.ask({ text: `select ${settings}, ($1::int[])[1]`, values: ['{null}'] });
    const afterwards = await connection.ask({ text: `select ${settings}`, values: [] });
    await connection.close();
    expect(during).to.deep.equal([['read committed', '123456', null]]);
    expect(afterwards).to.deep.equal([['serializable', '1e+05']]);
  });
});
