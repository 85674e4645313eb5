import { connect, LeaseLostError } from '@holdfast/client';
import {
  fence,
  fencedTransaction,
  installGuard,
  installRecords,
  postgresOnce,
  postgresRecords,
} from '@holdfast/client/postgres';
import { expect } from 'chai';
import pg from 'pg';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { errorOf } from '#support/postgres/ledger.js';
import { startPgBouncer } from '#support/postgres/pgbouncer.js';
import { endPool, sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { RELEASES } from '#support/releases.js';
import { startServer } from '#support/server-process.js';

const BLOCKS = ['docs/guides/fencing.md', 'docs/reference/guard.md'].flatMap((page) => blocksOf(page, pageText(page)));
const WRITE = 'update orders set count = count + 1';

const leaseOf = (token: bigint) => ({ tokens: new Map([['a', token]]), ttlMs: 30_000 });
const recipe = (words: string): string => BLOCKS.find(({ text }) => text.includes(words))?.text ?? expect.fail(words);

async function expectRefusal(write: Promise<unknown>, what?: string): Promise<void> {
  expect(await errorOf(write), what).to.include({ code: 'HF004' });
}

describe('a table that requires the guard', () => {
  let database: TestDatabase;
  let client: pg.Client;
  let pool: pg.Pool;

  const fenced = (statement: string, token = 7n) =>
    fencedTransaction(pool, leaseOf(token), (tx) => tx.query(statement));
  const count = async (): Promise<number> => (await pool.query('select count from orders')).rows[0].count;

  before(async () => {
    database = await (await sharedPostgres()).newDatabase();
    ({ client } = database);
    pool = new pg.Pool({ connectionString: database.url });
  });
  beforeEach(async () => {
    await client.query('rollback');
    await client.query(`drop schema if exists public, holdfast_guard cascade; create schema public;
      create table orders (id int, state text, count int); insert into orders values (1, 'new', 0)`);
    await installGuard(pool);
    await pool.query(recipe('require_guard('));
  });
  after(async () => {
    await endPool(pool);
    await database.stop();
  });

  it('refuses every kind of unguarded write, and accepts it after the guard', async () => {
    for (const statement of [
      WRITE,
      'insert into orders values (2)',
      'merge into orders using (values (3)) as given (id) on false when not matched then insert values (3)',
      "copy orders (id) from program 'echo 4'",
      'delete from orders where id = 1',
      'truncate orders',
    ]) {
      await expectRefusal(pool.query(statement), statement);
      await fenced(statement);
    }
    expect(String(await errorOf(pool.query('truncate orders')))).to.include(
      'unguarded write: TRUNCATE on public.orders',
    );
  });

  it('refuses a write after a savepoint has undone the guard or its refusal', async () => {
    await fenced(WRITE, 8n);
    for (const token of [7n, 9n]) {
      await client.query('begin; savepoint early');
      await fence(client, leaseOf(token)).catch((error) => expect(error).to.be.instanceOf(LeaseLostError));
      await expectRefusal(client.query(`rollback to early; ${WRITE}`));
      await client.query('rollback');
    }
    await client.query('begin; savepoint early');
    await fence(client, leaseOf(9n));
    await client.query(`release early; savepoint late; ${WRITE}; rollback to late; ${WRITE}; commit`);
    expect(await count()).to.equal(2);
  });

  it('does not take a transaction of once for a guarded one', async () => {
    await installRecords(pool);
    const once = postgresOnce<pg.PoolClient>(pool);
    await expectRefusal(once.once('a', {}, (tx) => tx.query(WRITE).then(() => 1)));
    await once.once('a', {}, (tx) => fence(tx, leaseOf(7n)).then(async () => void (await tx.query(WRITE))));
    const server = await startServer();
    try {
      await using locks = await connect(server.address);
      const attempt = (isFenced: boolean) =>
        locks.once('b', { records: postgresRecords(pool), requireCompletion: true }, (each) =>
          each.transaction(pool, async (tx) => {
            if (isFenced) await fence(tx, each.lease);
            await tx.query(WRITE);
          }),
        );
      await expectRefusal(attempt(false));
      await attempt(true);
    } finally {
      await server.stop();
    }
    expect(await count()).to.equal(2);
  });

  for (const release of RELEASES) {
    it(`upgrades the schema of ${release.version}, and works with its client and after its installGuard`, async () => {
      const old = release.postgresClient();
      const write = (token: bigint) =>
        release.isAtLeast('0.17.0')
          ? old.fencedTransaction(pool, leaseOf(token), (tx) => tx.query(WRITE))
          : old.guardedTransaction(pool, leaseOf(token).tokens, (tx) => tx.query(WRITE));
      await pool.query('drop schema holdfast_guard cascade');
      await old.installGuard(pool);
      await write(7n);
      await installGuard(pool);
      await pool.query(recipe('require_guard('));
      await old.installGuard(pool);
      expect(await errorOf(write(6n))).to.include({ code: 'LEASE_LOST' });
      await write(7n);
      await fenced(WRITE);
      await expectRefusal(pool.query(WRITE));
      expect(await count()).to.equal(3);
    });
  }

  it('covers partitions and child tables, whichever the statement names', async () => {
    await pool.query(`create table "Log; --" (id int) partition by list (id);
      create table early partition of "Log; --" for values in (1, 2) partition by list (id);
      create table leaf partition of early for values in (1, 2);
      create table base (id int); create table child () inherits (base);
      select holdfast_guard.require_guard('"Log; --"'), holdfast_guard.require_guard('base');
      create table late partition of "Log; --" for values in (3)`);
    await fenced('insert into "Log; --" values (1), (3); insert into child values (1)');
    await expectRefusal(pool.query('delete from late'));
    await pool.query(`select holdfast_guard.require_guard('"Log; --"')`);
    for (const table of ['"Log; --"', 'early', 'leaf', 'late', 'base', 'child']) {
      for (const verb of ['delete from', 'truncate']) await expectRefusal(pool.query(`${verb} ${table}`), table);
    }
    await fenced('update "Log; --" set id = 3; truncate "Log; --", base');
  });

  it('needs no further grants for a writer, who cannot remove the requirement', async () => {
    // The rollback also removes the role, which all databases of the server would share.
    await client.query(`begin; create role writer; revoke execute on all functions in schema holdfast_guard from public;
      revoke usage on language plpgsql from public;
      ${recipe('grant usage').replaceAll('to app', 'to writer')}
      grant usage on schema public to writer; grant select, update on orders to writer;
      set local role writer; savepoint start`);
    await expectRefusal(client.query(WRITE));
    const removal = client.query(`rollback to start; ${recipe('drop trigger')}`);
    expect(await errorOf(removal)).to.include({ code: '42501' });
    await client.query('rollback to start');
    await fence(client, leaseOf(7n));
    expect((await client.query(WRITE)).rowCount).to.equal(1);
  });

  it('never takes the marker from an earlier transaction of a pooled connection', async () => {
    const bouncer = await startPgBouncer(database.server, 1);
    const pooled = new pg.Pool({
      connectionString: database.url.replace(`:${database.server.port}/`, `:${bouncer.port}/`),
    });
    const keepMarker = "select set_config('holdfast.guard_passed', current_setting('holdfast.guard_passed'), false)";
    try {
      for (const statement of [WRITE, keepMarker]) {
        await fencedTransaction(pooled, leaseOf(7n), (tx) => tx.query(statement));
        await expectRefusal(pooled.query(WRITE), statement);
      }
    } finally {
      await endPool(pooled);
      await bouncer.stop();
    }
    await client.query('begin');
    await fence(client, leaseOf(7n));
    await expectRefusal(client.query(`commit and chain; ${WRITE}`));
  });

  it('can be required by replicas at once, and again without waiting for a writer', async () => {
    const start = async (): Promise<void> => {
      await installGuard(pool);
      await pool.query(recipe('require_guard('));
    };
    await pool.query('drop schema holdfast_guard cascade');
    await Promise.all([1, 2, 3, 4].map(start));
    await fencedTransaction(pool, leaseOf(7n), (tx) => tx.query(WRITE).then(start));
    await expectRefusal(pool.query(WRITE));
  });

  it("lets the guide's migration pass, and can be freed again", async () => {
    await fencedTransaction(pool, new Map([['migrations', 7n]]), async () => undefined, { withinMs: 60_000 });
    for (const _ of [1, 2]) await client.query(recipe("set state = 'open' where"));
    expect((await pool.query('select state from orders')).rows).to.deep.equal([{ state: 'open' }]);
    await pool.query(
      `alter table orders alter count type bigint; ${recipe('drop trigger')}; ${WRITE}; truncate orders`,
    );
  });
});
