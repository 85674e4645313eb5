import { getEventListeners } from 'node:events';
import { Writable } from 'node:stream';
import { finished, pipeline } from 'node:stream/promises';
import { type Client, connect } from '@holdfast/client';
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
import QueryStream from 'pg-query-stream';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { errorOf } from '#support/postgres/ledger.js';
import { startPgBouncer } from '#support/postgres/pgbouncer.js';
import { endPool, sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { TcpProxy } from '#support/tcp-proxy.js';

/** No timeout of the guard ends a wait before the test does. */
const LEASE = { tokens: new Map([['a', 7n]]), ttlMs: 10 * PATIENCE_MS };
const REASON = new Error('the caller has left');

type Work = (tx: pg.PoolClient) => Promise<unknown>;

const insert: Work = async (tx) => void (await tx.query('insert into entries values (1)'));
const fenced =
  (work: Work, signal?: AbortSignal): Work =>
  (tx) =>
    fence(tx, LEASE, { signal }).then(() => work(tx));

describe('a cancelled transaction', () => {
  let database: TestDatabase;
  let server: ServerProcess;
  let client: Client;
  let others: pg.Pool;
  let pool: pg.Pool;
  let signal: AbortSignal;
  let abort: () => void;

  const poolAt = (port: number): pg.Pool =>
    new pg.Pool({ connectionString: database.url.replace(`:${database.server.port}/`, `:${port}/`), max: 1 });
  const count = async (rows: string) => (await database.client.query(`select from ${rows}`)).rowCount;
  const waiters = (expected: number) =>
    eventually(PATIENCE_MS, `${expected} waiting backends`, async () => {
      const waiting = await count("pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'");
      return waiting === expected || undefined;
    });
  const insertAndAbort: Work = (tx) => insert(tx).then(abort);

  const FORMS: Record<string, (pool: pg.Pool, work: Work, signal?: AbortSignal) => Promise<unknown>> = {
    fencedTransaction: (pool, work, signal) => fencedTransaction(pool, LEASE, work, { signal }),
    postgresOnce: (pool, work, signal) => postgresOnce(pool).once('k', { signal, rollBackOnAbort: true }, fenced(work)),
    'fence in postgresOnce': (pool, work, signal) => postgresOnce(pool).once('k', { signal }, fenced(work, signal)),
    'attempt.transaction': (pool, work, signal) =>
      client.once('k', { records: postgresRecords(pool), requireCompletion: true, signal }, (attempt) =>
        attempt.transaction(pool, fenced(work), { signal }),
      ),
  };

  before(async () => {
    database = await (await sharedPostgres()).newDatabase();
    server = await startServer();
    client = await connect(server.address);
    others = poolAt(database.server.port);
    await installGuard(others);
    await installRecords(others);
    await others.query('create table entries (id int unique deferrable initially deferred)');
  });
  beforeEach(async () => {
    const controller = new AbortController();
    [signal, abort] = [controller.signal, () => controller.abort(REASON)];
    pool = poolAt(database.server.port);
    await others.query('truncate entries, holdfast_once.intents');
  });
  afterEach(() => endPool(pool));
  after(async () => {
    await client.close();
    await server.stop();
    await endPool(others);
    await database.stop();
  });

  async function leavesTheGuard(through: pg.Pool, transaction = FORMS['fencedTransaction']): Promise<void> {
    const backend = async () => (await through.query('select pg_backend_pid() as pid')).rows[0].pid;
    const first = await backend();
    await fencedTransaction(others, LEASE, async () => {
      const error = errorOf(transaction(through, insert, signal));
      await waiters(1);
      abort();
      expect(await error).to.equal(REASON);
      await waiters(0);
      expect(await backend(), 'the backend after the cancellation').not.to.equal(first);
    });
    await transaction(through, insert);
    expect(await count('entries')).to.equal(1);
  }

  for (const [name, transaction] of Object.entries(FORMS)) {
    it(`of ${name} leaves the guard, as does its backend`, () => leavesTheGuard(pool, transaction));

    it(`of ${name} stops waiting for the pool`, async () => {
      const taken = await pool.connect();
      try {
        const error = errorOf(transaction(pool, insert, signal));
        await eventually(PATIENCE_MS, 'a place in the queue', () => pool.waitingCount || undefined);
        abort();
        expect(await error).to.equal(REASON);
        // The calls of `once` share their lookups, so a lookup stays.
        expect(pool.waitingCount).to.equal(name === 'fencedTransaction' ? 0 : 1);
      } finally {
        taken.release();
      }
    });

    it(`of ${name} starts no commit`, async () => {
      expect(await errorOf(transaction(pool, insertAndAbort, signal))).to.equal(REASON);
      expect(await errorOf(transaction(pool, insert, signal))).to.equal(REASON);
      await pool.query('commit');
      expect(await count('entries')).to.equal(0);
    });

    it(`of ${name} reports a commit that was already sent`, async () => {
      // The commit checks the deferred constraint, and so waits for this transaction.
      await others.query('begin; insert into entries values (1)');
      const committed = transaction(pool, insert, signal);
      await waiters(1);
      const listeners = getEventListeners(signal, 'abort');
      abort();
      await others.query('rollback');
      await committed;
      expect(listeners).to.deep.equal([]);
      expect(await count('entries')).to.equal(1);
    });
  }

  it('leaves the guard behind PgBouncer', async () => {
    const bouncer = await startPgBouncer(database.server, 1);
    const bounced = poolAt(bouncer.port);
    await leavesTheGuard(bounced).finally(() => endPool(bounced).then(bouncer.stop));
  });

  it('gives up the connection to a database that does not answer', async () => {
    const proxy = await TcpProxy.start(`127.0.0.1:${database.server.port}`);
    const proxied = poolAt(Number(proxy.address.split(':')[1]));
    const work: Work = (tx) => {
      proxy.treat('down', { kind: 'swallow' });
      setImmediate(abort);
      return insert(tx);
    };
    try {
      expect(await errorOf(fencedTransaction(proxied, LEASE, work, { signal }))).to.equal(REASON);
      expect(proxied.totalCount).to.equal(0);
    } finally {
      await proxy.stop();
    }
  });

  const SERIES = 'select generate_series(1, 1000)';
  const READERS: Record<string, Work> = {
    'a query stream': async (tx) => {
      for await (const _ of tx.query(new QueryStream('select generate_series(1, 1e12)'))) abort();
    },
    'a stream whose consumer is stuck': (tx) =>
      pipeline(tx.query(new QueryStream(SERIES)), new Writable({ objectMode: true, write: abort })),
    'a stream that starts after the abort': (tx) => {
      abort();
      return tx.query(new QueryStream(SERIES)).toArray();
    },
    'a stream that ignores its callback, as those of COPY do': async (tx) => {
      abort();
      const stream = new Writable();
      const copy = {
        submit: () => undefined,
        callback: () => undefined,
        handleError: stream.emit.bind(stream, 'error'),
      };
      await finished(await tx.query(Object.assign(stream, copy)));
    },
    'the close of a cursor': async (tx) => {
      const { cursor } = new QueryStream(SERIES);
      await tx.query(cursor);
      await cursor.read(1);
      abort();
      await eventually(PATIENCE_MS, 'the end of the connection', () => pool.totalCount === 0 || undefined);
      await cursor.read(1).finally(() => cursor.close());
    },
    'the last rows of a cursor': async (tx) => {
      const { cursor } = new QueryStream('select pg_sleep(0.15)');
      await tx.query(cursor);
      await Promise.all([cursor.read(2), abort()]);
    },
    'the rollback behind an open cursor': async (tx) => {
      tx.query(new QueryStream(SERIES));
      setImmediate(abort);
      throw REASON;
    },
  };
  for (const [name, work] of Object.entries(READERS)) {
    it(`stops waiting for ${name}`, async () => {
      expect(await errorOf(fencedTransaction(pool, LEASE, work, { signal }))).to.equal(REASON);
      await fencedTransaction(pool, LEASE, insert);
    });
  }

  it('fails all queries of a pipeline, and settles only after its work', async () => {
    const options = { connectionString: database.url, pipeline: true };
    const pipelined = new pg.Pool(options);
    let hasEnded = false;
    const work: Work = async (tx) => {
      const [first] = [1, 2, 3].map(() => tx.query('select pg_sleep(600)'));
      abort();
      await errorOf(first);
      await fencedTransaction(others, LEASE, insert);
      hasEnded = true;
    };
    expect(await errorOf(fencedTransaction(pipelined, LEASE, work, { signal }))).to.equal(REASON);
    expect([hasEnded, pipelined.totalCount]).to.deep.equal([true, 0]);
  });

  for (const [what, rewrite, interval] of [
    ['has', (text: string) => text, '250ms'],
    ['lacks', (text: string) => text.replace(/check_interval(?=.)/g, '$&_unknown'), '0'],
    ['refuses', (text: string) => text.replace(/\b250\b/, '-1').replace('version()', "'x86_64-windows'"), '0'],
  ] as const) {
    it(`can begin where PostgreSQL ${what} the check of the connection`, async () => {
      const connect = async () => {
        const connection = await pool.connect();
        const query = (text: string) => connection.query(rewrite(text));
        return { query, release: connection.release };
      };
      const shown = async (tx: Awaited<ReturnType<typeof connect>>) =>
        (await tx.query('show client_connection_check_interval')).rows[0].client_connection_check_interval;
      expect(await fencedTransaction({ connect }, LEASE, shown)).to.equal(interval);
      const own = await connect();
      await own.query('begin');
      const inOwn = fence(own, LEASE).then(() => shown(own));
      expect(await inOwn.finally(() => own.release(true))).to.equal(interval);
    });
  }

  it('returns a connection that was still being opened', async () => {
    const error = errorOf(fencedTransaction(pool, LEASE, insert, { signal }));
    abort();
    expect(await error).to.equal(REASON);
    expect((await pool.query('select from entries')).rowCount).to.equal(0);
  });

  it('still commits in postgresOnce, unless the call asks for the rollback', async () => {
    await postgresOnce(pool).once('k', { signal }, insertAndAbort);
    expect(await count('entries')).to.equal(1);
  });

  it('still records external work', async () => {
    const options = { records: postgresRecords(pool), ifUnknown: 'fail' } as const;
    await client.once('k', { ...options, signal }, (attempt) => {
      abort();
      return attempt.transaction(pool, fenced(insert, signal), { signal });
    });
    expect(await client.once('k', options, () => expect.fail('ran again'))).to.include({ replayed: true });
  });
});
