import { LeaseLostError } from '@holdfast/client';
import { fence, fencedTransaction, GUARD_SCHEMA, installGuard } from '@holdfast/client/postgres';
import { expect } from 'chai';
import { sql } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/node-postgres';
import knex from 'knex';
import pg from 'pg';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { endPool, ISOLATION_LEVELS, sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';

const leaseOf = (token: bigint, ...names: readonly string[]) => ({
  tokens: new Map(names.map((name) => [name, token])),
  ttlMs: 60_000,
});

/** Resolves to the rejection reason of a promise. */
const refusal = (promise: PromiseLike<unknown>): Promise<unknown> =>
  Promise.resolve(promise).then(
    () => undefined,
    (error: unknown) => error,
  );

describe('the PostgreSQL fencing guard', () => {
  let database: TestDatabase;
  let pool: pg.Pool;

  before(async () => {
    database = await (await sharedPostgres()).newDatabase();
    pool = new pg.Pool({ connectionString: database.url });
    await installGuard(pool);
    // Installing is repeatable, since every deployment does it.
    await installGuard(pool);
    await pool.query('create table balance (amount int)');
  });

  beforeEach(async () => {
    await pool.query('truncate balance, holdfast_guard.tokens');
    await pool.query('insert into balance values (0)');
  });

  after(async () => {
    await endPool(pool);
    await database.stop();
  });

  const balance = async (): Promise<number> =>
    (await database.client.query('select amount from balance')).rows[0].amount;
  const add = (amount: number) => (client: { query(text: string): PromiseLike<unknown> }) =>
    client.query(`update balance set amount = amount + ${amount}`);

  it('accepts the greatest token so far and rejects lower ones (S2)', async () => {
    await fencedTransaction(pool, leaseOf(7n, 'a'), add(1));
    await fencedTransaction(pool, leaseOf(7n, 'a'), add(10));
    await fencedTransaction(pool, leaseOf(9n, 'a'), add(100));
    const error = await refusal(fencedTransaction(pool, leaseOf(8n, 'a'), add(1_000)));
    expect(error).to.be.instanceOf(LeaseLostError);
    expect(error).to.include({ resource: 'a', how: 'displaced' });
    await fencedTransaction(pool, leaseOf(1n, 'b'), add(10_000));
    expect(await balance()).to.equal(10_111);
  });

  it('checks the rows of default and of the lease, unless the option names one (S2)', async () => {
    const lease = (token: bigint) => ({ ...leaseOf(token, 'a'), namespace: 'billing' });
    const inOwnTransaction = async (token: bigint): Promise<void> => {
      await database.client.query('begin');
      await fence(database.client, lease(token)).finally(() => database.client.query('commit'));
    };
    let token = 0n;
    for (const write of [(own: bigint) => fencedTransaction(pool, lease(own), add(1)), inOwnTransaction]) {
      for (const namespace of ['default', 'billing']) {
        token += 10n;
        await fencedTransaction(pool, leaseOf(token, 'a'), add(1), { namespace });
        expect(await refusal(write(token - 1n)), namespace).to.be.instanceOf(LeaseLostError);
        await write(token + 1n);
        const stale = fencedTransaction(pool, leaseOf(token, 'a'), add(1), { namespace });
        expect(await refusal(stale), namespace).to.be.instanceOf(LeaseLostError);
      }
    }
    await fencedTransaction(pool, leaseOf(1_000n, 'a'), add(1), { namespace: 'default' });
    await fencedTransaction(pool, lease(999n), add(1), { namespace: 'billing' });
  });

  it('refuses a call without a namespace only if one of its names has a token in another (S2)', async () => {
    for (const namespace of ['billing', 'default', 'shop'])
      await fencedTransaction(pool, leaseOf(9n, namespace), add(1), { namespace });
    const inSql = (name: string) =>
      pool.query(`set local holdfast.guard = 'on'; select holdfast_guard.pass(array['${name}'], array[9])`);
    for (const name of ['billing', 'shop']) {
      const { tokens } = leaseOf(8n, 'new', name);
      const error = await refusal(fencedTransaction(pool, tokens, add(10), { withinMs: 60_000 }));
      expect(error).to.include({ code: 'INVALID_ARGUMENT', field: 'namespace' });
      expect(await refusal(inSql(name))).to.include({ code: 'HF005' });
      await fencedTransaction(pool, { ...leaseOf(8n, name), namespace: 'default' }, add(100));
    }
    for (const name of ['default', 'new']) await inSql(name);
    expect(await refusal(fencedTransaction(pool, leaseOf(8n, 'new'), add(10)))).to.be.instanceOf(LeaseLostError);
    expect(await balance()).to.equal(203);
  });

  it('reads only a few rows for a call without a namespace, even with a plan from an empty table', async () => {
    const { client } = database;
    const read = `select seq_tup_read + idx_tup_fetch as rows from pg_stat_xact_user_tables where relname = 'tokens'`;
    await client.query('analyze holdfast_guard.tokens; begin');
    try {
      for (let call = 0; call < 10; call += 1) await fence(client, leaseOf(7n, 'a'));
      await client.query(`insert into holdfast_guard.tokens
        select namespace, n, 1 from unnest(array['default', 'shop']) namespace, generate_series(1, 1000) n`);
      const before = Number((await client.query(read)).rows[0].rows);
      await fence(client, leaseOf(7n, 'a'));
      expect((await client.query(read)).rows[0].rows - before).to.be.within(1, 10);
    } finally {
      await client.query('rollback');
    }
  });

  for (const level of ISOLATION_LEVELS) {
    it(`lets no transaction at ${level} work from a snapshot older than the last guarded commit (S2)`, async () => {
      await fencedTransaction(pool, leaseOf(7n, 'known'), add(1));
      const outcomes: unknown[] = [];
      for (const [name, token] of [
        ['known', 7n],
        ['new', 7n],
        ['known', 9n],
        ['known', 10n],
      ] as const) {
        const late = await pool.connect();
        await late.query(`begin isolation level ${level}; select 1`);
        await fencedTransaction(pool, leaseOf(9n, name), add(1));
        const error = await refusal(fence(late, leaseOf(token, name)));
        if (error === undefined) outcomes.push((await late.query('select amount from balance')).rows[0].amount);
        else outcomes.push(error instanceof LeaseLostError ? 'stale' : (error as pg.DatabaseError).code);
        await late.query('rollback');
        late.release();
      }
      expect(outcomes).to.deep.equal(level === 'read committed' ? ['stale', 'stale', 4, 5] : Array(4).fill('40001'));
    });
  }

  it('prevents a commit after a rejection', async () => {
    await fencedTransaction(pool, leaseOf(9n, 'a'), add(1));
    const client = await pool.connect();
    await client.query('begin');
    await add(10)(client);
    await refusal(fence(client, leaseOf(8n, 'a')));
    expect((await client.query('commit')).command).to.equal('ROLLBACK');
    client.release();
    expect(await balance()).to.equal(1);
  });

  it('refuses to run outside a transaction', async () => {
    expect(await refusal(fence(pool, leaseOf(7n, 'a')))).to.include({ code: 'HF002' });
    expect(await refusal(fence(database.client, leaseOf(7n, 'a')))).to.include({ code: 'HF002' });
    // A finished transaction on the same connection does not count either.
    await database.client.query('begin');
    await fence(database.client, leaseOf(7n, 'a'));
    await database.client.query('commit');
    expect(await refusal(fence(database.client, leaseOf(7n, 'a')))).to.include({ code: 'HF002' });
  });

  it('serializes transactions on the same resources, in any listed order', async () => {
    const names = ['a', 'b', "c'; drop table balance --", 'd?$1\\', 'ü \u{1f512}'];
    const work = async (client: pg.PoolClient): Promise<void> => {
      const { rows } = await client.query('select amount from balance');
      await client.query(`update balance set amount = ${rows[0].amount + 1}`);
    };
    const orders = Array.from({ length: 20 }, (_, at) => (at % 2 === 0 ? names : [...names].reverse()));
    await Promise.all(orders.map((order) => fencedTransaction(pool, leaseOf(7n, ...order), work)));
    expect(await balance()).to.equal(20);
    const { rows } = await database.client.query('select name from holdfast_guard.tokens');
    expect(rows.map(({ name }) => name)).to.have.members(names);
  });

  it("limits the transaction to the lease's remaining validity", async () => {
    const work = (client: pg.PoolClient) => client.query('select pg_sleep(10)');
    const late = fencedTransaction(pool, leaseOf(7n, 'a'), work, { withinMs: 1_000 });
    expect(await refusal(late)).to.include({ code: '57014' });
    expect(await fencedTransaction(pool, leaseOf(7n, 'a'), () => 'next')).to.equal('next');
  });

  it('fails the transaction after a failed statement, even if the error was caught', async () => {
    const work = async (client: pg.PoolClient): Promise<void> => {
      await add(1)(client);
      await client.query('select nonsense').catch(() => undefined);
    };
    const error = await refusal(fencedTransaction(pool, leaseOf(7n, 'a'), work));
    expect(error).to.be.instanceOf(Error).with.property('message').that.includes('rolled back');
    expect(await balance()).to.equal(0);
  });

  it('survives a connection closed by the idle timeout', async () => {
    const work = async (client: pg.PoolClient): Promise<unknown> => {
      await new Promise((resolve) => client.once('end', resolve));
      return client.query('select 1');
    };
    expect(await refusal(fencedTransaction(pool, leaseOf(7n, 'a'), work, { withinMs: 50 }))).to.be.instanceOf(Error);
    expect(await fencedTransaction(pool, leaseOf(7n, 'a'), () => 'next')).to.equal('next');
  });

  it('warns once of each blocked guard, and the runbook finds and ends the blocking transaction', async () => {
    const page = 'docs/operations/runbook.md';
    const recipe = (words: string) =>
      blocksOf(page, pageText(page)).find(({ text }) => text.includes(words))?.text ?? '';
    const warnings: string[] = [];
    const onWarning = ({ code, message }: Error & { code?: string }): void => {
      if (code === 'HOLDFAST_GUARD_BLOCKED') warnings.push(message);
    };
    process.on('warning', onWarning);
    const frozen = (await pool.connect()).on('error', () => undefined);
    try {
      await frozen.query('begin');
      await fence(frozen, leaseOf(7n, 'a', 'b'));
      const successors = Promise.all([
        fencedTransaction(pool, leaseOf(8n, 'a'), add(1)),
        fencedTransaction(pool, leaseOf(8n, 'free'), (tx) => fence(tx, leaseOf(8n, 'b'))),
      ]);
      await eventually(PATIENCE_MS, 'two warnings', () => warnings[1]);
      const { rows } = await pool.query(recipe('pg_blocking_pids'));
      expect(rows.map(({ state }) => state)).to.deep.equal(['idle in transaction']);
      const end = recipe('pg_terminate_backend').replace('12345', rows[0].pid);
      expect((await pool.query(end)).rowCount, 'another transaction of the backend').to.equal(0);
      await pool.query(end.replace(/'2026.*'/, `'${rows[0].xact_start}'`));
      await successors;
      expect(warnings.map((text) => /\[.*]/.exec(text)?.[0])).to.have.members(['["a"]', '["b"]']);
    } finally {
      process.off('warning', onWarning);
      frozen.release(true);
    }
  });

  it('matches the schema in the reference', () => {
    expect(pageText('docs/reference/guard-schema.sql')).to.equal(GUARD_SCHEMA);
  });

  it('passes for another role with the grants in the fencing guide', async () => {
    const page = 'docs/guides/fencing.md';
    const grants = blocksOf(page, pageText(page)).find(({ text }) => text.startsWith('grant '))?.text ?? '';
    const { client } = database;
    // The rollback also removes the role, which all databases of the server would share.
    await client.query('begin');
    try {
      await client.query(`create role app; revoke execute on function holdfast_guard.pass from public; ${grants}`);
      await client.query('set local role app');
      for (const token of [7n, 8n]) await fence(client, leaseOf(token, 'a'));
      expect(await refusal(fence(client, leaseOf(7n, 'a')))).to.be.instanceOf(LeaseLostError);
    } finally {
      await client.query('rollback');
    }
  });

  it('works with Knex and Drizzle', async () => {
    const builder = knex({ client: 'pg', connection: database.url });
    const orm = drizzle(pool);
    const throughKnex = (token: bigint) =>
      builder.transaction(async (trx) => {
        await fence((text) => trx.raw(text), leaseOf(token, 'a ? :b'));
        await trx('balance').increment('amount', 1);
      });
    const throughDrizzle = (token: bigint) =>
      orm.transaction(async (tx) => {
        await fence((text) => tx.execute(sql.raw(text)), leaseOf(token, 'a ? :b'));
        await tx.execute(sql`update balance set amount = amount + 10`);
      });
    await throughKnex(7n);
    await throughDrizzle(8n);
    expect(await refusal(throughKnex(7n))).to.be.instanceOf(LeaseLostError);
    expect(await refusal(throughDrizzle(7n))).to.be.instanceOf(LeaseLostError);
    await builder.destroy();
    expect(await balance()).to.equal(11);
  });

  it('recognizes its rejection inside a Prisma error', async () => {
    const database = async (text: string): Promise<void> => {
      if (!text.includes('pass')) return;
      const cause = {
        kind: 'postgres',
        code: 'HF001',
        originalCode: 'HF001',
        message: 'token 7 is stale',
        detail: 'a',
      };
      const meta = { driverAdapterError: { name: 'DriverAdapterError', cause } };
      throw Object.assign(new Error('Raw query failed. Code: `HF001`'), { code: 'P2010', meta });
    };
    const error = await refusal(fence(database, leaseOf(7n, 'a'), { namespace: 'default' }));
    expect(error).to.be.instanceOf(LeaseLostError).and.to.include({ resource: 'a', message: 'token 7 is stale' });
  });

  it('recognizes a stale token in any wrapper, and names the namespace option', async () => {
    await fencedTransaction(pool, leaseOf(9n, 'a'), add(1));
    const wrappers = [
      ...['parent', 'driverError', 'nativeError'].map(
        (name) => (error: Error) => Object.assign(new Error('failed'), { [name]: error }),
      ),
      (error: Error) => new AggregateError([error], 'failed'),
      (error: Error) => new Error(`query failed: ${error.message}`),
    ];
    for (const wrap of wrappers) {
      await database.client.query('begin');
      const adapter = (text: string) => database.client.query(text).catch((error) => Promise.reject(wrap(error)));
      const error = await refusal(fence(adapter, leaseOf(8n, 'a')));
      await database.client.query('rollback');
      expect(error).to.be.instanceOf(LeaseLostError).with.property('message').that.includes('`namespace` option');
    }
    expect(String(await refusal(fencedTransaction(pool, leaseOf(8n, 'a'), add(1))))).to.include('`namespace` option');
  });

  it('refuses an adapter that runs nothing or hides errors, and accepts one that only discards results', async () => {
    const builder = knex({ client: 'pg', connection: database.url });
    const through = (adapter: (query: Promise<unknown>) => unknown) =>
      builder.transaction(async (trx) => {
        await fence((text) => adapter(trx.raw(text)) as Promise<unknown>, leaseOf(7n, 'a'));
        await trx('balance').increment('amount', 1);
      });
    const errors = [
      await refusal(through(() => undefined)),
      await refusal(through(async () => undefined)),
      await refusal(
        through((query) =>
          query.then(
            () => undefined,
            () => undefined,
          ),
        ),
      ),
    ];
    await through(async (query) => void (await query));
    await builder.destroy();
    for (const error of errors) expect(String(error)).to.include('query adapter did not run');
    expect(await balance()).to.equal(1);
  });
});
