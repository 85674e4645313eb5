import { AsyncLocalStorage } from 'node:async_hooks';
import { randomUUID } from 'node:crypto';
import type { Attempt, OnceOptions } from '@holdfast/client';
import { postgresRecords } from '@holdfast/client/postgres';
import { expect } from 'chai';
import pg from 'pg';
import { errorOf, type Ledger, pay, startLedger } from '#support/postgres/ledger.js';
import { endPool } from '#support/postgres/postgres-server.js';

describe('once with an ORM that finds its transaction in the asynchronous context', () => {
  const context = new AsyncLocalStorage<pg.PoolClient>();
  let ledger: Ledger;
  let pool: pg.Pool;
  let key: string;

  before(async () => {
    ledger = await startLedger();
    pool = new pg.Pool({ connectionString: ledger.url, max: 2 });
  });
  beforeEach(() => {
    key = randomUUID();
  });
  after(() => endPool(pool).then(ledger.stop));

  const orm = { query: (text: string) => (context.getStore() ?? pool).query(text) };
  const once = (options: OnceOptions<unknown>, work: (attempt: Attempt) => unknown, name = key) =>
    ledger.client.once(
      name,
      { records: postgresRecords(orm), requireCompletion: !('ifUnknown' in options), ...options },
      work,
    );
  const paying = (tx: pg.PoolClient) => once({}, async (attempt) => attempt.complete(orm, await pay(tx, key)));

  async function transaction<T>(ending: 'commit' | 'rollback', work: (tx: pg.PoolClient) => Promise<T>): Promise<T> {
    const tx = await pool.connect();
    try {
      await tx.query('begin');
      return await context.run(tx, work, tx);
    } finally {
      await tx.query(ending);
      tx.release();
    }
  }

  it('refuses external work whose record a rollback would erase, and leaves its key free', async () => {
    for (const ifUnknown of ['fail', () => expect.fail('asked')] as const) {
      const error = await errorOf(transaction('commit', () => once({ ifUnknown }, () => expect.fail('called'))));
      expect(String(error)).to.match(/^TypeError: once inside an open transaction.*Call once outside/);
    }
    expect(await once({ ifUnknown: 'fail' }, () => 1)).to.include({ replayed: false });
    expect(await transaction('commit', () => once({ ifUnknown: 'fail' }, () => 2))).to.include({ result: 1 });
  });

  it("keeps one caller's statements out of another caller's transaction", async () => {
    const records = postgresRecords(orm);
    const [inner, outer] = [randomUUID(), key].map((key) => ({ namespace: 'default', key, attemptId: key, token: 1n }));
    const options = { fingerprint: '', clientName: '', takeOver: false };
    await transaction('rollback', async () => {
      await Promise.all([
        records.begin(inner, { ...options, repeatable: true }),
        context.exit(() => records.begin(outer, options)),
      ]);
      const seen = await Promise.all([records.find(inner), context.exit(() => records.find(inner))]);
      expect(seen.map((record) => record?.state)).to.deep.equal(['in_progress', undefined]);
    });
    expect(await records.find(outer)).to.include({ attemptId: key });
  });

  it('commits transactional work once, although duplicates fill the pool', async () => {
    await transaction('rollback', paying);
    const answers = await Promise.all([1, 2, 3, 4].map(() => transaction('commit', paying)));
    expect(answers.filter(({ replayed }) => !replayed)).to.have.length(1);
    expect(await ledger.paid(key)).to.equal(1);
  });

  it("leaves the transaction's durability and lock timeout as they were", async () => {
    const show = "select current_setting('synchronous_commit') as sync, current_setting('lock_timeout') as lock";
    for (const sync of ['remote_apply', 'local', 'off']) {
      await transaction('rollback', async (tx) => {
        await tx.query(`set local synchronous_commit = ${sync}; set local lock_timeout = '7s'`);
        await errorOf(once({ ifUnknown: 'retry' }, () => Promise.reject(new Error('failed'))));
        expect((await tx.query(show)).rows).to.deep.equal([{ sync, lock: '7s' }]);
        await once({ ifUnknown: 'retry' }, () => 1);
        await once({}, (attempt) => attempt.complete(orm, 1), randomUUID());
        expect((await tx.query(show)).rows).to.deep.equal([{ sync, lock: '7s' }]);
      });
    }
  });

  it('refuses a completion in a second transaction instead of waiting for the first', async () => {
    const second = (attempt: Attempt) => attempt.transaction(pool, (tx) => pay(tx, key), { withinMs: 5_000 });
    const error = await errorOf(transaction('commit', () => once({}, second)));
    expect(String(error)).to.include('completion in another transaction');
    expect(await ledger.paid(key)).to.equal(0);
  });

  it('passes on the serialization failure of a duplicate with an older snapshot', async () => {
    const late = transaction('commit', async (tx) => {
      await tx.query('set transaction isolation level repeatable read; select 1');
      await transaction('commit', paying);
      return await paying(tx);
    });
    expect(await errorOf(late)).to.include({ code: '40001' });
    expect(await ledger.paid(key)).to.equal(1);
  });
});
