import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { type PgBouncer, startPgBouncer } from '#support/postgres/pgbouncer.js';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import {
  addressOn,
  defaults,
  newLeaseDatabase,
  openAdvisoryOn,
  openStoreOn,
} from '#support/postgres/postgres-stores.js';
import { grantee, storeListener, TTL_MS } from '#support/stores/store-entries.js';
import { StoreOperations } from '#support/stores/store-operations.js';
import type { LeaseStore, StoreCapabilities } from '../../../server/src/core/ports/index.js';
import { Connection } from '../../../server/src/store/postgres/connection/connection.js';
import { describeLeaseStore } from './lease-store-contract.js';
import type { StoreFactory } from './store-under-test.js';

/**
 * A wide margin, so that a stall of several seconds does not expire leases that tests age to their last millisecond.
 */
const TERMS = { clockMarginMs: 10_000, clockRateDrift: 0.01 };
const UNUSUAL_DEFAULTS = [
  'default_transaction_isolation = serializable',
  'extra_float_digits = -15',
  'array_nulls = off',
  'client_min_messages = error',
  'client_encoding = latin1',
  'standard_conforming_strings = off',
  'synchronous_commit = off',
  'quote_all_identifiers = on',
  `search_path = ''`,
  `timezone = 'Pacific/Chatham'`,
  'datestyle = german',
  'intervalstyle = sql_standard',
];

describe('the PostgreSQL store on a real database', () => {
  let database: TestDatabase;
  before(async () => {
    database = await newLeaseDatabase(await sharedPostgres());
  });
  after(() => database.stop());

  describeLeaseStore(
    'postgres',
    factory(
      () => openStoreOn(database, TERMS),
      () => database,
    ),
  );

  describe('with an advisory lock for every lease', () => {
    describeLeaseStore(
      'postgres',
      factory(
        () => openAdvisoryOn(database, TERMS),
        () => database,
        { resumeAfterRestart: false, sharedClaims: false },
      ),
    );
  });

  it('falls back to unprepared statements when prepared ones are on another backend or invalid', async () => {
    const options = { ...defaults(database.url), address: addressOn(database) };
    const host = { host: '127.0.0.1', port: database.server.port };
    const connection = await Connection.open({ ...options, host, deadlineMs: 5_000 }, () => undefined);
    const ask = () => connection.ask({ text: 'select $1::int + 1', values: ['1'], plan: 'sum' });
    const plans = async () =>
      (await connection.ask({ text: 'select name from pg_prepared_statements', values: [] }))[0];
    connection.usesPreparedStatements = true;
    await ask();
    expect(await plans()).to.deep.equal(['sum']);
    await connection.ask({ text: 'deallocate all', values: [] });
    expect(await ask()).to.deep.equal([['2']]);
    expect(await plans()).to.equal(undefined);
    const change = (text: string) => connection.ask({ text, values: [] });
    const read = () => connection.ask({ text: 'select $1::int, t.* from changing t', values: ['1'], plan: 'read' });
    connection.usesPreparedStatements = true;
    await change('create temporary table changing as select 2 as a');
    await read();
    await change('alter table changing add b int default 3');
    expect(await read()).to.deep.equal([['1', '2', '3']]);
    await connection.close();
  });

  describe('behind PgBouncer in transaction mode, as a role with unusual defaults', () => {
    let bouncer: PgBouncer;
    before(async () => {
      for (const setting of UNUSUAL_DEFAULTS) {
        await database.client.query(`alter role holdfast in database ${database.name} set ${setting}`);
      }
      bouncer = await startPgBouncer(database.server, 2);
    });
    after(() => bouncer.stop());

    const open = (changes = {}) => openStoreOn(database, { ...TERMS, ...changes, port: bouncer.port });

    describeLeaseStore(
      'postgres',
      factory(open, () => database),
    );

    it('shares backends with other servers, and receives notifications only over a direct connection', async () => {
      const direct = { ...addressOn(database), hosts: [{ host: '127.0.0.1', port: database.server.port }] };
      const stores = await Promise.all([open(), open(), open({ direct })]);
      const names = Array.from({ length: 50 }, (_, index) => `n${index}`);
      const granted = await Promise.all(
        stores.flatMap((store, at) =>
          names.map((name) => new StoreOperations(() => store).granted(`${at} ${name}`, grantee(name))),
        ),
      );
      expect(granted).to.have.length(150);
      const backends = `select from pg_stat_activity where datname = '${database.name}' and usename = 'holdfast'`;
      expect((await database.client.query(backends)).rowCount).to.be.at.most(2);
      for (const store of stores) store.listen(storeListener());
      await eventually(PATIENCE_MS, 'hints', () => stores[2]?.messagingFault === undefined || undefined);
      expect(stores[0]?.messagingFault).to.be.a('string');
      await eventually(
        PATIENCE_MS,
        'the cause',
        () => stores[1]?.messagingFault?.match(/--postgres-direct-url/) ?? undefined,
      );
      await Promise.all(stores.map((store) => store.close()));
    });
  });
});

function factory(
  start: () => Promise<LeaseStore>,
  database: () => TestDatabase,
  changes: Partial<StoreCapabilities> = {},
): StoreFactory {
  return {
    capabilities: {
      resumeAfterRestart: true,
      severalServers: true,
      maxClaims: 16,
      sharedClaims: true,
      listsLeases: false,
      onlyNamespace: undefined,
      ...changes,
    },
    tokensRiseStoreWide: false,
    expirySlackMs: TTL_MS * TERMS.clockRateDrift + TERMS.clockMarginMs,
    open: async () => {
      let store = await start();
      return {
        get store() {
          return store;
        },
        passTime: (ms) => database().age(ms),
        restart: async () => {
          await store.close();
          store = await start();
        },
        cleanUp: async () => {
          await store.close();
          await database().clear();
        },
      };
    },
  };
}
