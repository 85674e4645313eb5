import { connect, InvalidArgumentError, LeaseLostError, UnavailableError } from '@holdfast/client';
import { LockClient } from '@holdfast/client/fetch';
import { type Fence, type FenceOptions, fence, fencedTransaction } from '@holdfast/client/postgres';
import { expect } from 'chai';
import pg from 'pg';
import { errorOf } from '#support/postgres/ledger.js';
import { startPgBouncer } from '#support/postgres/pgbouncer.js';
import { endPool, sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { PREVIOUS_RELEASE } from '#support/releases.js';
import { startServer } from '#support/server-process.js';

const LIMITS = `select array_agg(setting::int) as ms from pg_settings
  where name in ('statement_timeout', 'idle_in_transaction_session_timeout', 'tcp_user_timeout')`;

const leaseOf = (name: string, token: bigint, ttlMs: number) => ({ tokens: new Map([[name, token]]), ttlMs });
const limitsOf = async (client: pg.ClientBase | pg.Pool): Promise<number[]> => (await client.query(LIMITS)).rows[0].ms;

describe('the limits of a fenced transaction', () => {
  let database: TestDatabase;
  let pool: pg.Pool;

  /** Both forms run a transaction, and return its timeouts. */
  const FORMS = {
    fencedTransaction: (lease: Fence | string, options?: FenceOptions) =>
      fencedTransaction(pool, lease, limitsOf, options),
    async fence(lease: Fence | string, options?: FenceOptions): Promise<number[]> {
      const client = await pool.connect();
      try {
        await client.query('begin');
        await fence(client, lease, options);
        return await limitsOf(client);
      } finally {
        await client.query('commit').finally(() => client.release());
      }
    },
  };

  before(async () => {
    database = await (await sharedPostgres()).newDatabase();
    pool = new pg.Pool({ connectionString: database.url });
    pool.on('connect', (client) => client.on('error', () => undefined));
    // The limits need no upgrade of the schema.
    await PREVIOUS_RELEASE.postgresClient().installGuard(pool);
  });
  beforeEach(() => pool.query('truncate holdfast_guard.tokens'));
  after(async () => {
    await endPool(pool);
    await database.stop();
  });

  it('are the TTL of a lease or a lock handle, and end with the transaction', async () => {
    const server = await startServer({ args: ['--http-listen', '127.0.0.1:0', '--default-ttl', '40s'] });
    try {
      await using client = await connect(server.address);
      const locks = new LockClient(server.httpUrl);
      for (const transaction of Object.values(FORMS)) {
        expect(await client.using('a', (lease) => transaction(lease))).to.deep.equal([40_000, 40_000, 40_000]);
        await using given = await locks.acquire('b', { ttlMs: 20_000 });
        expect(await transaction(given)).to.deep.equal([20_000, 20_000, 20_000]);
        expect(await transaction(given, { withinMs: 7_000 })).to.deep.equal([7_000, 7_000, 7_000]);
        await using usual = await locks.acquire('c');
        for (const ms of await transaction(usual)) expect(ms).to.be.within(usual.remainingMs(), 40_000);
        expect(await limitsOf(pool)).to.deep.equal([0, 0, 0]);
      }
    } finally {
      await server.stop();
    }
  });

  it("come from a sequencer up to a minute, which has only the receiver's rows checked", async () => {
    const server = await startServer({ args: ['--http-listen', '127.0.0.1:0', '--max-ttl', '5m'] });
    const namespace = 'shop';
    try {
      await using client = await connect(server.address, { namespace });
      const locks = new LockClient(server.httpUrl, { namespace });
      for (const transaction of Object.values(FORMS)) {
        const lease = await client.acquire(['a', 'b', 'c'], { ttlMs: 300_000 });
        const stale = lease.sequencer;
        expect(await transaction(stale, { lock: ['a', 'b'], namespace })).to.deep.equal(Array(3).fill(60_000));
        await lease.release();
        const handle = await locks.acquire('a', { ttlMs: 20_000 });
        expect(await transaction(handle.sequencer, { lock: 'a', namespace })).to.deep.equal(Array(3).fill(20_000));
        await handle.release();
        expect(await errorOf(transaction(stale, { lock: 'a', namespace }))).to.be.instanceOf(LeaseLostError);
        for (const ended of [lease, handle]) expect(() => ended.sequencer).to.throw(LeaseLostError);
        await using permits = await client.acquire({ name: 'p', of: 2, permits: 2 });
        await transaction(permits.sequencer, { semaphore: 'p', namespace });
      }
      const { rows } = await pool.query('select namespace, name from holdfast_guard.tokens order by name');
      expect(rows).to.deep.equal(['a', 'b', 'p (permit 0)', 'p (permit 1)'].map((name) => ({ namespace, name })));
    } finally {
      await server.stop();
    }
  });

  for (const [name, transaction] of Object.entries(FORMS)) {
    it(`of ${name} must be valid, and a stale token is refused (S2)`, async () => {
      const tokens = new Map([['a', 7n]]);
      for (const withinMs of [undefined, 0, -1, Number.NaN]) {
        expect(await errorOf(transaction(tokens, { withinMs }))).to.include({ field: 'withinMs' });
      }
      expect(await errorOf(transaction(new Map(), { withinMs: 9_000 }))).to.be.instanceOf(InvalidArgumentError);
      expect(await transaction(tokens, { withinMs: Infinity })).to.deep.equal(Array(3).fill(2 ** 31 - 1));
      expect(await errorOf(transaction(leaseOf('a', 6n, 9_000)))).to.be.instanceOf(LeaseLostError);
    });

    it(`of ${name} end the wait for a transaction without a limit`, async () => {
      const error = await fencedTransaction(pool, leaseOf('a', 7n, Infinity), () =>
        errorOf(transaction(leaseOf('a', 8n, 1_100), { withinMs: 1_000 })),
      );
      expect(error).to.be.instanceOf(UnavailableError);
      expect(String(error)).to.match(/guard timed out: .*\["a"].* 3300 ms/);
    });
  }

  it("report the database's shorter lock_timeout in the same way", async () => {
    const { client } = database;
    await client.query('begin; set local lock_timeout = 50');
    const error = await fencedTransaction(pool, leaseOf('a', 7n, Infinity), () =>
      errorOf(fence(client, leaseOf('a', 8n, 30_000))),
    );
    await client.query('rollback');
    expect(error).to.be.instanceOf(UnavailableError);
  });

  for (const way of ['directly', 'behind PgBouncer']) {
    it(`end a holder that freezes ${way}, and its successor needs no retry`, async () => {
      const bouncer = way === 'directly' ? undefined : await startPgBouncer(database.server, 8);
      const url = database.url.replace(`:${database.server.port}/`, `:${bouncer?.port ?? database.server.port}/`);
      const successors = new pg.Pool({ connectionString: url });
      const lastStatements = {
        idle: 'select 1',
        // The pause begins when most of the successor's own limit has passed.
        'after a slow statement': 'select pg_sleep(2)',
        'reading rows': "select repeat('x', 1000) from generate_series(1, 100000)",
      };
      try {
        await Promise.all(
          Object.entries(lastStatements).map(async ([name, statement]) => {
            const frozen = new pg.Client(url).on('error', () => undefined);
            await frozen.connect();
            await frozen.query('begin');
            await fence(frozen, leaseOf(name, 7n, 3_000));
            frozen.connection.stream.pause();
            const thawed = errorOf(frozen.query(statement).then(() => frozen.query('commit')));
            await fencedTransaction(successors, leaseOf(name, 8n, 3_000), () => undefined).finally(() =>
              frozen.connection.stream.resume(),
            );
            expect(await thawed, name).to.be.instanceOf(Error);
            await frozen.end();
          }),
        );
      } finally {
        await endPool(successors);
        await bouncer?.stop();
      }
    });
  }
});
