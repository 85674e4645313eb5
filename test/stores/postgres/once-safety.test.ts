import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  AfterCommitError,
  connect,
  FinalError,
  InProgressError,
  InvalidArgumentError,
  KeyReusedError,
  NothingDoneError,
  type OnceAnswer,
  OutcomeUnknownError,
  UnavailableError,
  type Verdict,
} from '@holdfast/client';
import {
  installGuard,
  installRecords,
  postgresOnce,
  postgresRecords,
  type TransactionOptions,
} from '@holdfast/client/postgres';
import { expect } from 'chai';
import { drizzle } from 'drizzle-orm/node-postgres';
import pg from 'pg';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { errorOf, type Ledger, pay, startLedger } from '#support/postgres/ledger.js';
import { endPool, ISOLATION_LEVELS, PostgresServer } from '#support/postgres/postgres-server.js';
import { TcpProxy } from '#support/tcp-proxy.js';
import { isSampled } from '../../../client/src/once/key.js';

type Options = TransactionOptions & {
  readonly pool?: pg.Pool;
  readonly fingerprint?: unknown;
  readonly waitMs?: number;
  readonly signal?: AbortSignal;
};
type Run = (key: string, work?: (tx: pg.PoolClient) => unknown, options?: Options) => Promise<OnceAnswer<unknown>>;

const crash = (): Promise<never> => Promise.reject(new Error('crashed'));

describe('once in a real application', () => {
  let ledger: Ledger;
  let key: string;

  before(async () => {
    ledger = await startLedger();
  });
  beforeEach(() => {
    key = randomUUID();
  });
  after(() => ledger.stop());

  const leased: Run = (key, work = (tx) => pay(tx, key), { pool = ledger.pool, isolation, ...options } = {}) =>
    ledger.client.once(
      key,
      {
        records: postgresRecords((text) => pool.query(text)),
        requireCompletion: !('ifUnknown' in options),
        ...options,
      },
      (attempt) => attempt.transaction(pool, work, { isolation }),
    );
  const leaseFree: Run = (key, work = (tx) => pay(tx, key), { pool = ledger.pool, ...options } = {}) =>
    postgresOnce<pg.PoolClient>(pool).once(key, options, work);
  const external = (work: () => unknown) =>
    ledger.client.once(key, { records: postgresRecords(ledger.pool), ifUnknown: () => ({ done: false }) }, work);
  const age = () =>
    ledger.pool.query(
      "update holdfast_once.intents set expires_at = expires_at - interval '8 days', begun_at = '2000-01-01' where key = $1",
      [key],
    );
  const isStored = async (): Promise<boolean> =>
    (await ledger.pool.query('select from holdfast_once.intents where key = $1', [key])).rowCount === 1;

  it('repeats a begin whose reply was lost as the same attempt', async () => {
    const records = postgresRecords(ledger.pool);
    const begin = records.begin.bind(records);
    records.begin = async (...args) => {
      records.begin = begin;
      await begin(...args);
      throw new UnavailableError('no reply');
    };
    expect(await ledger.client.once(key, { records, ifUnknown: 'fail' }, () => 1)).to.include({ result: 1 });
  });

  for (const [name, run] of Object.entries({ 'with a lease': leased, 'without a lease': leaseFree })) {
    describe(name, () => {
      it('replays a result until it expires, and refuses another fingerprint', async () => {
        const first = await run(key);
        expect(await run(key)).to.deep.equal({ ...first, replayed: true });
        expect(await errorOf(run(key, undefined, { fingerprint: 2 }))).to.be.instanceOf(KeyReusedError);
        await age();
        for (const replayed of [false, true])
          expect(await run(key, undefined, { fingerprint: 2 })).to.include({ replayed });
      });

      it('records a bigint as an integer, and gives the first caller its own value', async () => {
        const result = { small: 7n, large: [-9007199254740993n], text: '7' };
        expect((await run(key, () => result)).result).to.equal(result);
        expect((await run(key)).result).to.deep.equal({ ...result, small: 7 });
      });

      it('warns the first caller of a result or error data that cannot be recorded', async () => {
        const [[ofResult]] = await Promise.all([once(process, 'warning'), run(key, () => new Map())]);
        expect(ofResult.code).to.equal('HOLDFAST_RESULT_MISSING');
        expect(ofResult.message).to.include(key).and.include('it is a Map');
        const declined = run(randomUUID(), () => Promise.reject(new FinalError('declined', new Set())));
        const [[ofData]] = await Promise.all([once(process, 'warning'), errorOf(declined)]);
        expect(ofData.message).to.include('error data not recorded');
      });

      it('waits for the database until waitMs, a cancellation or the end of the pool', async () => {
        const { host } = new URL(ledger.url);
        const proxy = await TcpProxy.start(host);
        const pool = new pg.Pool({ connectionString: ledger.url.replace(host, proxy.address) });
        proxy.cut(true);
        const abort = new AbortController();
        const patient = run(key, undefined, { pool, waitMs: 600_000 });
        const cancelled = errorOf(run(key, undefined, { pool, waitMs: 600_000, signal: abort.signal }));
        expect(await errorOf(run(key, undefined, { pool, waitMs: 100 }))).to.be.instanceOf(UnavailableError);
        abort.abort();
        expect(await cancelled).to.equal(abort.signal.reason);
        proxy.heal();
        expect(await patient).to.include({ replayed: false });
        await endPool(pool);
        await proxy.stop();
        expect(await errorOf(run(key, undefined, { pool, waitMs: 600_000 }))).to.be.instanceOf(UnavailableError);
      });

      it('does not start over after an outage inside the work', async () => {
        let runs = 0;
        await errorOf(run(key, () => (runs++ === 0 ? Promise.reject(new UnavailableError('down')) : 1)));
        expect(runs).to.equal(1);
      });

      it('refuses a duplicate that will not wait', async () => {
        let error: unknown;
        await run(key, async () => {
          error = await errorOf(run(key, undefined, { waitMs: 0 }));
        });
        expect(error).to.be.instanceOf(InProgressError);
      });

      it("commits an ORM's nested transaction only with the record", async () => {
        const nested = (tx: pg.PoolClient) =>
          drizzle(tx).transaction(() => pay(tx, key), { isolationLevel: 'read committed' });
        expect(await errorOf(run(key, (tx) => nested(tx).then(crash)))).to.include({ message: 'crashed' });
        await run(key, async (tx) => {
          await errorOf(drizzle(tx).transaction(() => pay(tx, key).then(crash)));
          await nested(tx);
        });
        expect(await ledger.paid(key)).to.equal(1);
      });

      it('commits nothing if the work ends the transaction', async () => {
        const endings = [
          'COMMIT',
          'end;',
          'commit and chain',
          'rollback',
          'abort; select 1',
          "/* /* */ ' */ commit",
          "select e'\\'' as a$$; -- '\ncommit -- $$",
          'begin; commit',
        ];
        for (const ending of endings) {
          await errorOf(
            run(key, async (tx) => {
              await pay(tx, key);
              await tx.query(ending).catch(() => undefined);
              await pay(tx, key).catch(() => undefined);
            }),
          );
          expect(await ledger.paid(key), ending).to.equal(0);
        }
      });

      it('keeps the connection until the commit, even if the work releases it', async () => {
        const pool = new pg.Pool({ connectionString: ledger.url, max: 1 });
        let neighbor: Promise<unknown> = Promise.resolve();
        const work = async (tx: pg.PoolClient) => {
          await pay(tx, key);
          neighbor = pool.query('commit');
          tx.release();
          await tx.query('select');
          await crash();
        };
        const error = await errorOf(run(key, work, { pool }));
        await neighbor;
        await endPool(pool);
        expect(await ledger.paid(key)).to.equal(0);
        expect(error).to.include({ message: 'crashed' });
      });

      it('allows savepoints and quoted keywords, but no query after the end', async () => {
        let late: () => Promise<unknown> = crash;
        await run(key, async (tx) => {
          await tx.query(
            `savepoint a; select '; commit', $x$; end$x$ as "; abort"; rollback to a; do $$ begin null; end $$`,
          );
          late = () => pay(tx, key);
        });
        expect(String(await errorOf(late()))).to.include('transaction already ended');
      });

      it('answers from the record when the reply to a commit is lost', async () => {
        const connect = async () => {
          const connection = await ledger.pool.connect();
          const query = (text: string) =>
            connection.query(text).then((result) => (text.endsWith('commit') ? crash() : result));
          return { query, release: connection.release };
        };
        const pool = { connect, query: (text: string) => ledger.pool.query(text) } as pg.Pool;
        expect(await run(key, () => 7, { pool })).to.deep.equal({ result: 7, replayed: false });
      });

      it('accepts any text in keys and final errors, and rolls those back', async () => {
        for (const text of ['\0', '\ud800', '\ud801', "'\\", `${'🔒'.repeat(999)}a`, `${'🔒'.repeat(999)}b`]) {
          const work = (tx: pg.PoolClient) => pay(tx, key).then(() => Promise.reject(new FinalError(text, text)));
          for (const replayed of [false, true]) {
            expect(await errorOf(run(text + key, work, { fingerprint: { [text]: text } }))).to.include({
              data: text,
              replayed,
            });
          }
        }
        expect(await ledger.paid(key)).to.equal(0);
      });

      it('runs unrelated keys in serializable transactions without conflicts', async () => {
        const show = async (tx: pg.PoolClient) =>
          (await tx.query('show transaction_isolation')).rows[0].transaction_isolation;
        expect(await run(key, show, { isolation: 'serializable' })).to.include({ result: 'serializable' });
        await Promise.all(
          Array.from({ length: 100 }, (_, index) => run(key + index, undefined, { isolation: 'serializable' })),
        );
      });

      it('pays each of many unrelated keys once if the database defaults to serializable', async () => {
        const pool = new pg.Pool({
          connectionString: ledger.url,
          options: '-c default_transaction_isolation=serializable',
        });
        // The statements that begin and purge records are then serializable too. PostgreSQL resolves a conflict by
        // failing such a statement, unless it is already committing. Only then may the work fail, as the guide says.
        const runOrRetry = (key: string): Promise<unknown> =>
          run(key, undefined, { pool }).catch((error) => {
            if (error.code === '40001' && error.detail.includes('prepared pivot')) return runOrRetry(key);
            throw error;
          });
        const keys = Array.from({ length: 100 }, (_, index) => key + index);
        const results = await Promise.allSettled(keys.map(runOrRetry));
        await endPool(pool);
        expect(results.filter(({ status }) => status === 'rejected')).to.deep.equal([]);
        for (const each of keys) expect(await ledger.paid(each)).to.equal(1);
      });

      for (const level of ISOLATION_LEVELS) {
        it(`pays once for concurrent duplicates if the database defaults to ${level} (S7)`, async () => {
          const settings = [
            `default_transaction_isolation=${level.replace(' ', '\\ ')}`,
            'datestyle=german',
            'timezone=Pacific/Chatham',
            'intervalstyle=sql_standard',
            'standard_conforming_strings=off',
          ];
          const pool = new pg.Pool({ connectionString: ledger.url, options: `-c ${settings.join(' -c ')}` });
          const work = async (tx: pg.PoolClient) => [
            await pay(tx, key),
            (await tx.query('show transaction_isolation')).rows[0].transaction_isolation,
          ];
          const answers = await Promise.all(Array.from({ length: 12 }, () => run(key, work, { pool })));
          await endPool(pool);
          expect(await ledger.paid(key)).to.equal(1);
          const first = answers.filter(({ replayed }) => !replayed);
          expect(first).to.have.length(1).and.to.have.nested.property('[0].result[1]', level);
          for (const { result } of answers) expect(result).to.deep.equal(first[0]?.result);
        });
      }

      it('purges even if its objects are created for each call', async () => {
        await run(key);
        await age();
        await run(Array.from({ length: 2_000 }, (_, index) => name + index).find(isSampled) ?? '');
        for (let polls = 0; await isStored(); polls += 1) expect(polls).to.be.lessThan(20_000);
      });
    });
  }

  it('calls no work without a lease if it is cancelled while it waits for a connection', async () => {
    const abort = new AbortController();
    const pool = {
      query: ledger.pool.query.bind(ledger.pool),
      connect: () => ledger.pool.connect().finally(() => abort.abort()),
    };
    const call = postgresOnce<pg.PoolClient>(pool).once(key, { signal: abort.signal }, (tx) => pay(tx, key));
    expect(await errorOf(call)).to.equal(abort.signal.reason);
    expect(await isStored()).to.equal(false);
  });

  it('pays once when both kinds race on one key', async () => {
    const answers = await Promise.all(Array.from({ length: 40 }, (_, index) => (index % 2 ? leased : leaseFree)(key)));
    expect(answers.filter(({ replayed }) => !replayed)).to.have.length(1);
    expect(new Set(answers.map(({ result }) => result)).size).to.equal(1);
    expect(await ledger.paid(key)).to.equal(1);
  });

  it('commits only the faster of two attempts, whichever has the lease', async () => {
    for (const [slow, fast] of [
      [leased, leaseFree],
      [leaseFree, leased],
    ] as const) {
      for (const end of [() => 'slow', crash, () => Promise.reject(new FinalError('declined'))]) {
        key = randomUUID();
        const answer = await slow(key, (tx) =>
          pay(tx, key)
            .then(() => fast(key, () => 'fast'))
            .then<unknown>(end),
        );
        expect(answer).to.deep.equal({ result: 'fast', replayed: true });
        expect(await ledger.paid(key)).to.equal(0);
      }
    }
  });

  it('does not overtake external work without a lease, unless told to', async () => {
    const raced = leaseFree(key, (tx) => errorOf(external(crash)).then(() => pay(tx, key)), { waitMs: 0 });
    expect(await errorOf(raced)).to.be.instanceOf(InProgressError);
    await age();
    expect(await errorOf(leaseFree(key))).to.be.instanceOf(OutcomeUnknownError);
    await postgresOnce(ledger.pool).once(key, { ifUnknown: 'retry' }, (tx) => pay(tx, key));
    expect(await ledger.paid(key)).to.equal(1);
  });

  it('frees the key of a frozen attempt without a lease', async () => {
    const frozen = async (tx: pg.PoolClient): Promise<void> => {
      await pay(tx, key);
      await leaseFree(key);
    };
    expect(await leaseFree(key, frozen, { withinMs: 1_000 })).to.include({ replayed: true });
    expect(await ledger.paid(key)).to.equal(1);
  });

  it('expires an unfinished record only if every attempt was transactional', async () => {
    for (const kinds of ['t', 'tt', 'e', 'te', 'et']) {
      key = randomUUID();
      for (const kind of kinds) await errorOf(kind === 't' ? leased(key, crash) : external(crash));
      await age();
      const record = await postgresRecords(ledger.pool).find({ namespace: 'default', key });
      expect(record !== undefined, kinds).to.equal(kinds.includes('e'));
    }
  });

  it('commits nothing if the record has disappeared', async () => {
    await errorOf(
      leased(key, (tx) =>
        ledger.pool.query('delete from holdfast_once.intents where key = $1', [key]).then(() => pay(tx, key)),
      ),
    );
    expect([await ledger.paid(key), await isStored()]).to.deep.equal([0, false]);
  });

  it('refuses an ambiguous verdict', async () => {
    await errorOf(ledger.client.once(key, {}, crash));
    for (const verdict of [true, false, null, undefined, {}, { done: 0 }, { done: 'no' }, { done: false, result: 1 }]) {
      const retried = ledger.client.once(key, { ifUnknown: () => verdict as Verdict<number> }, () => 1);
      expect(await errorOf(retried)).to.be.instanceOf(InvalidArgumentError);
    }
  });

  it('deletes a record that it took over only if every attempt was transactional (S7)', async () => {
    const nothing = () => Promise.reject(new NothingDoneError('closed'));
    await errorOf(leased(key, crash));
    await errorOf(leased(key, nothing));
    expect(await isStored()).to.equal(false);
    await errorOf(external(crash));
    await errorOf(external(nothing));
    await errorOf(leased(key, nothing));
    expect(await isStored()).to.equal(true);
  });

  it('works for a role with the grants of the fencing guide, which is told who must install the schemas', async () => {
    const role = `app_${process.pid}`;
    const grants = blocksOf('', pageText('docs/guides/fencing.md')).filter(({ text }) => text.startsWith('grant '));
    await installGuard(ledger.pool);
    await ledger.pool.query(
      `create role ${role}; ${grants.map(({ text }) => text.replaceAll('to app', `to ${role}`)).join('')}`,
    );
    const pool = new pg.Pool({ ...ledger.pool.options, options: `-c role=${role}` });
    try {
      for (const install of [installGuard, installRecords])
        expect(await errorOf(install(pool)))
          .to.include({ code: '42501' })
          .and.property('stack')
          .that.includes('role of your migrations');
      for (const [index, run] of [leased, leaseFree].entries())
        for (const replayed of [false, true])
          expect(await run(key + index, () => 1, { pool })).to.include({ replayed });
    } finally {
      await endPool(pool);
      await ledger.pool.query(`drop owned by ${role}; drop role ${role}`);
    }
  });

  it('withdraws an attempt that gave up on its begin, but not through an adapter', async () => {
    const { client, pool } = ledger;
    for (const database of [pool, (text: string) => pool.query(text)]) {
      const [records, own] = [postgresRecords(database), randomUUID()];
      const begin = records.begin.bind(records);
      records.begin = async (...args) => {
        records.begin = begin;
        await begin(...args);
        throw new UnavailableError('no reply');
      };
      const call = () => client.once(own, { records, ifUnknown: 'fail', waitMs: 0 }, () => 1);
      expect(await errorOf(call())).to.be.instanceOf(UnavailableError);
      if (database === pool) expect(await call()).to.include({ replayed: false });
      else expect(await errorOf(call())).to.be.instanceOf(OutcomeUnknownError);
    }
  });

  it('withdraws in the background on one connection of a pool, which a cancelled call does not wait for', async () => {
    const { client, pool } = ledger;
    const blocker = await pool.connect();
    const stored = async () =>
      (await blocker.query('select from holdfast_once.intents where key ^@ $1', [key])).rowCount;
    const failAfterBegin = (own: string, next: () => unknown, signal?: AbortSignal) => {
      const records = postgresRecords(pool);
      const begin = records.begin.bind(records);
      records.begin = (...args) => begin(...args).finally(next);
      return errorOf(client.once(own, { records, ifUnknown: 'fail', waitMs: 0, signal }, crash));
    };
    await blocker.query('begin');
    try {
      for (const own of ['a', 'b', 'c'].map((suffix) => key + suffix))
        await failAfterBegin(own, async () => {
          await blocker.query('select from holdfast_once.intents where key = $1 for update', [own]);
          throw new UnavailableError('no reply');
        });
      const cancel = new AbortController();
      await failAfterBegin(key, () => cancel.abort(), cancel.signal);
      expect(await stored()).to.equal(3);
      const waiting = `select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'`;
      expect(
        await eventually(PATIENCE_MS, 'a wait', async () => (await pool.query(waiting)).rowCount || undefined),
      ).to.equal(1);
      await blocker.query('commit');
      await eventually(PATIENCE_MS, 'the withdrawals', async () => (await stored()) === 0 || undefined);
    } finally {
      blocker.release(true);
    }
  });

  it('deletes the record of a begin that outlasts its lease before it returns, also through an adapter', async () => {
    const { client, pool } = ledger;
    for (const database of [pool, (text: string) => pool.query(text)]) {
      const [records, own, closing] = [postgresRecords(database), randomUUID(), await connect(ledger.address)];
      const begin = records.begin.bind(records);
      records.begin = async (...args) => {
        const record = await begin(...args);
        await Promise.all([closing.close(), sleep(20)]);
        return record;
      };
      await errorOf(closing.once(own, { records, ifUnknown: 'fail' }, crash));
      const retry = await client.once(own, { records: postgresRecords(pool), ifUnknown: 'fail' }, () => 1);
      expect(retry).to.include({ replayed: false });
    }
  });

  it('applies a NothingDoneError only to its own key', async () => {
    const error = new NothingDoneError('no mail server');
    const send = () => Promise.reject(error);
    for (const inner of [leased, leaseFree]) {
      const outer = randomUUID();
      expect(await errorOf(ledger.client.once(outer, {}, () => inner(key, send)))).to.include({ cause: error });
      expect(await errorOf(ledger.client.once(outer, {}, () => 'again'))).to.be.instanceOf(OutcomeUnknownError);
    }
    expect(await errorOf(ledger.client.once(key, {}, send))).to.equal(error);
    expect(await ledger.client.once(key, {}, () => 'sent')).to.include({ replayed: false });
  });

  it('reports errors after the commit, and a refused transaction that the work caught', async () => {
    const { client, pool } = ledger;
    const options = { records: postgresRecords(pool), requireCompletion: true };
    const thrown = client.once(randomUUID(), options, (attempt) =>
      drizzle(pool)
        .transaction((tx) => attempt.complete((text) => tx.execute(text), 1))
        .then(crash),
    );
    expect(await errorOf(thrown)).to.include({ message: 'crashed' });
    const caught = client.once(key, options, async (attempt) => {
      await attempt.transaction(pool, (tx) => pay(tx, key));
      await errorOf(attempt.transaction(pool, (tx) => pay(tx, key)));
    });
    expect(await errorOf(caught)).to.be.instanceOf(AfterCommitError);
    expect(await ledger.paid(key)).to.equal(1);
  });

  it('reports a lost lease as retryable', async () => {
    const lost = ledger.client.once(
      key,
      { records: postgresRecords(ledger.pool), requireCompletion: true },
      async (attempt) => {
        await attempt.lease.release();
        await attempt.transaction(ledger.pool, (tx) => pay(tx, key));
      },
    );
    expect(await errorOf(lost)).to.include({ code: 'LEASE_LOST', retryable: true });
  });

  it('refuses a completion whose adapter runs nothing', async () => {
    const lazy = ledger.client.once(
      key,
      { records: postgresRecords(ledger.pool), requireCompletion: true },
      (attempt) => drizzle(ledger.pool).transaction((tx) => attempt.complete(async (text) => void tx.execute(text))),
    );
    expect(String(await errorOf(lazy))).to.include('query adapter did not run');
  });

  it('remembers external work through a crash of a database with synchronous_commit = off', async () => {
    const postgres = await PostgresServer.start({ settings: ['synchronous_commit=off', 'wal_writer_delay=10s'] });
    const pool = new pg.Pool({ connectionString: postgres.url() }).on('error', () => undefined);
    const send = (work: () => unknown) =>
      ledger.client.once(key, { records: postgresRecords(pool), ifUnknown: 'fail' }, work);
    try {
      await installRecords(pool);
      for (const record of ['new', 'expired']) {
        await pool.query("update holdfast_once.intents set expires_at = '2000-01-01'; checkpoint");
        await errorOf(send(() => postgres.halt().then(crash)));
        await postgres.start();
        expect(await errorOf(send(() => 'sent again')), record).to.be.instanceOf(OutcomeUnknownError);
      }
    } finally {
      await endPool(pool);
      await postgres.stop();
    }
  });

  it('records external work that ends while the database is down', async () => {
    const postgres = await PostgresServer.start({});
    const pool = new pg.Pool({ connectionString: postgres.url() }).on('error', () => undefined);
    const options = { records: postgresRecords(pool), ifUnknown: 'fail' } as const;
    let restart: Promise<unknown> | undefined;
    try {
      await installRecords(pool);
      await ledger.client.once(key, options, async () => {
        await postgres.halt('fast');
        restart = sleep(500).then(() => postgres.start());
        return 'sent';
      });
      expect(await ledger.client.once(key, options, () => 'again')).to.deep.equal({ result: 'sent', replayed: true });
    } finally {
      await restart;
      await endPool(pool);
      await postgres.stop();
    }
  });

  it('lets replicas install the schemas at once, and beside an open transaction', async () => {
    await ledger.pool.query('drop schema holdfast_once cascade');
    const installAll = () =>
      Promise.all([1, 2, 3, 4].flatMap(() => [installRecords(ledger.pool), installGuard(ledger.pool)]));
    await installAll();
    const answer = await leaseFree(key, async (tx) => {
      await tx.query('lock table holdfast_once.intents in row exclusive mode');
      await installAll();
    });
    expect(answer).to.include({ replayed: false });
  });
});
