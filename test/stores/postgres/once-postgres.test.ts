import { randomUUID } from 'node:crypto';
import {
  AfterCommitError,
  type Attempt,
  type Client,
  connect,
  FinalError,
  InProgressError,
  type IntentAttempt,
  KeyReusedError,
  LeaseLostError,
  NothingDoneError,
  type OnceOptions,
  OutcomeUnknownError,
  ResultMissingError,
  UnavailableError,
} from '@holdfast/client';
import {
  fencedTransaction,
  installGuard,
  installRecords,
  postgresRecords,
  RECORDS_SCHEMA,
} from '@holdfast/client/postgres';
import { expect } from 'chai';
import pg from 'pg';
import { endPool, sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

/** Resolves to the rejection reason of a promise. */
const refusal = (promise: PromiseLike<unknown>): Promise<unknown> =>
  Promise.resolve(promise).then(
    (value) => `resolved to ${JSON.stringify(value)}`,
    (error: unknown) => error,
  );

describe("once, with records in the application's PostgreSQL", () => {
  let server: ServerProcess;
  let database: TestDatabase;
  let pool: pg.Pool;
  let client: Client;
  let other: Client;

  before(async () => {
    [server, database] = await Promise.all([startServer(), sharedPostgres().then((each) => each.newDatabase())]);
    pool = new pg.Pool({ connectionString: database.url });
    await installGuard(pool);
    await installRecords(pool);
    // Installing is repeatable, both through the API and as SQL text in a migration.
    await installRecords(pool);
    await pool.query(RECORDS_SCHEMA);
    await pool.query('create table effects (key text, number serial)');
    // Client names are only labels: two clients with the same name share no state.
    client = await connect(server.address, { name: 'payer' });
    other = await connect(server.address, { name: 'payer' });
  });

  after(async () => {
    await Promise.all([client?.close(), other?.close()]);
    await endPool(pool);
    await Promise.all([server?.stop(), database?.stop()]);
  });

  const effects = async (key: string): Promise<number> =>
    (await pool.query('select from effects where key = $1', [key])).rowCount ?? 0;

  /** Inserts a payment and records its number as the result, in one transaction. */
  const pay = (attempt: Attempt): Promise<{ readonly number: number }> =>
    fencedTransaction(pool, attempt.lease, async (tx: pg.PoolClient) => {
      const { rows } = await tx.query('insert into effects (key) values ($1) returning number', [attempt.key]);
      return await attempt.complete(tx, { number: Number(rows[0].number) });
    });
  const paying = (key: string, options: Partial<OnceOptions<{ readonly number: number }>> = {}, by = client) =>
    by.once(key, { records: postgresRecords(pool), requireCompletion: !('ifUnknown' in options), ...options }, pay);

  /** Begins an attempt and abandons it, as a crashed process would. */
  const crashed = async (key: string, fingerprint = ''): Promise<IntentAttempt> => {
    const attempt = { namespace: 'default', key, attemptId: randomUUID(), token: 1n };
    const record = await postgresRecords(pool).begin(attempt, { fingerprint, clientName: 'gone', takeOver: false });
    expect(record.state).to.equal('new');
    return attempt;
  };

  it('J3: replays the recorded result to any client', async () => {
    const first = await paying('a', { fingerprint: { to: 'b', cents: 5 } });
    expect(first).to.have.property('replayed', false);
    for (const by of [client, other]) {
      const again = await paying('a', { fingerprint: { cents: 5, to: 'b' } }, by);
      expect(again).to.deep.equal({ result: first.result, replayed: true });
    }
    expect(await effects('a')).to.equal(1);
  });

  it('J4: refuses a reused key with another fingerprint, and names the difference', async () => {
    const before = Date.now();
    const first = await paying('b', { fingerprint: { to: 'b', cents: 5 } });
    const error = await refusal(paying('b', { fingerprint: { to: 'b', cents: 6, memo: 'x' } }));
    expect(error)
      .to.be.instanceOf(KeyReusedError)
      .and.deep.include({ differs: ['cents', 'memo'], resource: 'b' });
    expect((error as KeyReusedError).begunAt.getTime()).to.be.within(before - 1_000, Date.now() + 1_000);
    expect((error as Error).message).not.to.match(/\b[56]\b/);
    // The mismatch is refused even if the first attempt is unfinished and could be retried.
    await crashed('b2', '"x"');
    expect(await refusal(paying('b2', { fingerprint: 'y' }))).to.be.instanceOf(KeyReusedError);
    expect(await effects('b2')).to.equal(0);
    expect(await paying('b', { fingerprint: { to: 'b', cents: 5 } })).to.deep.equal({ ...first, replayed: true });
  });

  it('keeps no lease after a replay or a fingerprint mismatch', async () => {
    const kept = async (key: string): Promise<void> => {
      await paying(randomUUID());
      const again = await refusal(paying(key, { fingerprint: key }));
      expect(again instanceof KeyReusedError).to.equal(key === 'l2');
      await (await other.acquire(`intent:${key}`, { waitMs: 10_000 })).release();
    };
    for (const key of ['l1', 'l2']) {
      await paying(key, { fingerprint: 'l1' });
      await kept(key);
    }
  });

  it('J5: runs one of 100 concurrent calls; the others wait for its result or fail fast (S7)', async () => {
    const answers = await Promise.all(
      Array.from({ length: 100 }, (_, at) => paying('c', {}, at % 2 === 0 ? client : other)),
    );
    expect(answers.filter(({ replayed }) => !replayed)).to.have.length(1);
    expect(new Set(answers.map(({ result }) => JSON.stringify(result))).size).to.equal(1);
    expect(await effects('c')).to.equal(1);

    let entered: () => void = () => undefined;
    const inside = new Promise<void>((resolve) => {
      entered = resolve;
    });
    let finish: () => void = () => undefined;
    const signalled = new Promise<void>((resolve) => {
      finish = resolve;
    });
    const slow = client.once('c2', { records: postgresRecords(pool), requireCompletion: true }, async (attempt) => {
      entered();
      await signalled;
      await pay(attempt);
    });
    await inside;
    expect(await refusal(paying('c2', { waitMs: 0 }, other)))
      .to.be.instanceOf(InProgressError)
      .and.include({ retryable: true, resource: 'c2' });
    finish();
    await slow;
    expect(await paying('c2', { waitMs: 0 }, other)).to.have.property('replayed', true);
  });

  it('J6: retries after an attempt crashed before its commit', async () => {
    await crashed('d');
    expect(await paying('d')).to.have.property('replayed', false);
    expect(await effects('d')).to.equal(1);
  });

  it('J7: replays the result of an attempt that crashed right after its commit', async () => {
    const attempt = await crashed('e');
    await fencedTransaction(pool, { tokens: new Map([['e', 1n]]), ttlMs: 60_000 }, async (tx) => {
      await tx.query("insert into effects (key) values ('e')");
      await postgresRecords(pool).completeWithin(tx, attempt, { json: '"paid"' });
    });
    expect(await paying('e')).to.deep.equal({ result: 'paid', replayed: true });
    expect(await effects('e')).to.equal(1);
  });

  it('J7: reports external work as unknown unless the caller can check it (S7)', async () => {
    const send = (key: string, options: Partial<OnceOptions<string>>) =>
      client.once(
        key,
        { records: postgresRecords(pool), requireCompletion: !('ifUnknown' in options), ...options },
        () => 'sent',
      );
    await crashed('f');
    const error = await refusal(send('f', { ifUnknown: 'fail' }));
    expect(error).to.be.instanceOf(OutcomeUnknownError).and.include({ retryable: false, resource: 'f' });
    expect(await refusal(send('f', { ifUnknown: 'fail' }))).to.be.instanceOf(OutcomeUnknownError);
    const found = { ifUnknown: () => ({ done: true, result: 'sent before' }) } as const;
    expect(await send('f', found)).to.deep.equal({ result: 'sent before', replayed: true });
    expect(await send('f', { ifUnknown: 'fail' })).to.deep.equal({ result: 'sent before', replayed: true });
    await crashed('f2');
    expect(await send('f2', { ifUnknown: () => ({ done: false }) })).to.deep.equal({ result: 'sent', replayed: false });
    await crashed('f3');
    expect(await send('f3', { ifUnknown: 'retry' })).to.deep.equal({ result: 'sent', replayed: false });
  });

  it('replays a number that a double would round, in a result and in a final error', async () => {
    const [records, json] = [postgresRecords(pool), '{"id":1234567890123456789}'];
    await records.complete(await crashed('large'), { json });
    expect((await paying('large')).result).to.deep.equal({ id: 1234567890123456789n });
    await records.fail(await crashed('large error'), { message: 'declined', json });
    expect(await refusal(paying('large error'))).to.deep.include({ data: { id: 1234567890123456789n } });
  });

  /** Cancels a call just after the store has answered the `begin` that gives it the record. */
  const cancelled = async (key: string, options: Partial<OnceOptions<never>>): Promise<void> => {
    const [records, abort] = [postgresRecords(pool), new AbortController()];
    const begin = records.begin.bind(records);
    records.begin = async (...args) => {
      const record = await begin(...args);
      if (record.state === 'new') abort.abort();
      return record;
    };
    const call = client.once(
      key,
      { records, signal: abort.signal, requireCompletion: !options.ifUnknown, ...options },
      () => expect.fail('called'),
    );
    expect(await refusal(call)).to.equal(abort.signal.reason);
  };
  const isRecorded = async (key: string): Promise<boolean> =>
    (await postgresRecords(pool).find({ namespace: 'default', key })) !== undefined;

  it('frees the key of a call that is cancelled before its function', async () => {
    for (const ifUnknown of [undefined, 'fail', 'retry'] as const) {
      await cancelled('cancelled', { ifUnknown });
      expect(await isRecorded('cancelled'), ifUnknown).to.equal(false);
    }
  });

  it('keeps a record that a cancelled call has taken over', async () => {
    await crashed('taken over');
    for (const ifUnknown of [undefined, 'retry', () => ({ done: false }) as const] as const) {
      await cancelled('taken over', { ifUnknown });
      expect(await isRecorded('taken over'), String(ifUnknown)).to.equal(true);
    }
  });

  it('frees the key if the lease ends before the function is called', async () => {
    const [records, leaver] = [postgresRecords(pool), await connect(server.address)];
    const begin = records.begin.bind(records);
    records.begin = (...args) => leaver.close().then(() => begin(...args));
    const call = leaver.once('ended', { records, ifUnknown: 'fail' }, () => expect.fail('called'));
    expect(await refusal(call)).to.include({ code: 'LEASE_LOST' });
    expect(await isRecorded('ended')).to.equal(false);
  });

  it('J8: keeps a finished record for the retention period, and an unfinished one indefinitely', async () => {
    const age = () =>
      pool.query("update holdfast_once.intents set expires_at = expires_at - interval '1 h', begun_at = '1970-01-01'");
    const records = postgresRecords(pool, { keepMs: 3_600_000 });
    await paying('g', { records });
    await crashed('g2');
    expect(await paying('g', { records })).to.have.property('replayed', true);
    await age();
    expect(await paying('g', { records, fingerprint: 'new' })).to.have.property('replayed', false);
    await age();
    expect((await pool.query('select holdfast_once.purge(10)')).rows[0].purge).to.equal('1');
    const { rows } = await pool.query("select key from holdfast_once.intents where key like 'g%'");
    expect(rows).to.deep.equal([{ key: 'g2' }]);
    expect(() => postgresRecords(pool, { keepMs: 1 })).to.throw('keepMs is 1; it must be');
  });

  it('J9: isolates keys by namespace', async () => {
    await paying('h');
    const tenant = await connect(server.address, { namespace: 'tenant' });
    expect(await paying('h', { fingerprint: 'other' }, tenant)).to.have.property('replayed', false);
    await tenant.close();
  });

  it('J10: refuses the commit of a superseded attempt', async () => {
    const stale = await crashed('i');
    const tx = await pool.connect();
    await tx.query("begin; insert into effects (key) values ('i')");
    expect(await paying('i')).to.have.property('replayed', false);
    const error = await refusal(postgresRecords(pool).completeWithin(tx, stale, { json: undefined }));
    expect(error).to.be.instanceOf(LeaseLostError).and.include({ how: 'displaced' });
    expect((await tx.query('commit')).command).to.equal('ROLLBACK');
    tx.release();
    expect(await effects('i')).to.equal(1);
    // The stale attempt cannot record a result directly either.
    expect(await postgresRecords(pool).complete(stale, { json: undefined })).to.equal(false);
    expect(await postgresRecords(pool).fail(stale, undefined)).to.equal(false);
  });

  it('J10: treats an attempt as stale if it was superseded before it began', async () => {
    await postgresRecords(pool).begin(
      { namespace: 'default', key: 'j', attemptId: randomUUID(), token: 2n ** 62n },
      { fingerprint: '', clientName: 'later', takeOver: true },
    );
    expect(await refusal(paying('j'))).to.be.instanceOf(InProgressError);
    expect(await effects('j')).to.equal(0);
  });

  it('J10: does not take over from a later attempt that began while ifUnknown was checking', async () => {
    const later = { ...(await crashed('j-later')), attemptId: randomUUID(), token: 2n ** 62n };
    const ifUnknown = async () => {
      await postgresRecords(pool).begin(later, { fingerprint: '', clientName: 'later', takeOver: true });
      return { done: false } as const;
    };
    expect(await refusal(paying('j-later', { ifUnknown }))).to.be.instanceOf(InProgressError);
    expect(await effects('j-later')).to.equal(0);
  });

  it('replays the result of an earlier attempt that finished while ifUnknown was checking (S7)', async () => {
    const slow = await crashed('j-finished');
    const ifUnknown = async () => {
      await postgresRecords(pool).complete(slow, { json: '{"number":7}' });
      return { done: false } as const;
    };
    expect(await paying('j-finished', { ifUnknown })).to.deep.equal({ result: { number: 7 }, replayed: true });
    expect(await effects('j-finished')).to.equal(0);
  });

  it("J10: returns the later attempt's result to a superseded attempt", async () => {
    const answer = client.once('s', { records: postgresRecords(pool), requireCompletion: true }, async () => {
      // Simulate a takeover after the attempt's lease expired.
      await pool.query("update holdfast_once.intents set attempt = gen_random_uuid(), token = 1 where key = 's'");
      await pool.query(
        "update holdfast_once.intents set state = 'done', result = '7', finished_at = now() where key = 's'",
      );
      throw new FinalError('not covered');
    });
    expect(await answer).to.deep.equal({ result: 7, replayed: true });
  });

  it("waits for an earlier attempt's commit in progress", async () => {
    const early = await crashed('k');
    const tx = await pool.connect();
    await tx.query("begin; insert into effects (key) values ('k')");
    await postgresRecords(pool).completeWithin(tx, early, { json: '1' });
    const later = paying('k');
    await pool.query('select pg_sleep(0.1)');
    await tx.query('commit');
    tx.release();
    expect(await later).to.deep.equal({ result: 1, replayed: true });
    expect(await effects('k')).to.equal(1);
  });

  it('relies on the record when the connection breaks during the commit', async () => {
    const broken = await client.once(
      'l',
      { records: postgresRecords(pool), requireCompletion: true },
      async (attempt) => {
        const tx = await pool.connect();
        await tx.query("begin; insert into effects (key) values ('l')");
        await attempt.complete(tx, 1);
        await tx.query('commit');
        tx.release();
        throw new Error('Connection terminated unexpectedly');
      },
    );
    expect(broken).to.deep.equal({ result: 1, replayed: false });
    expect(await paying('l')).to.deep.equal({ result: 1, replayed: true });
  });

  const effect = async (tx: pg.PoolClient, key: string): Promise<number> =>
    (await tx.query('insert into effects (key) values ($1) returning number', [key])).rows[0].number;
  const transacting = <Result>(key: string, work: (tx: pg.PoolClient, attempt: Attempt) => Promise<Result>) =>
    client.once(key, { records: postgresRecords(pool), requireCompletion: true }, (attempt) =>
      attempt.transaction(pool, (tx: pg.PoolClient) => work(tx, attempt)),
    );

  it("records the transaction's return value and leaves no guard row", async () => {
    const failure = new Error('after the effect');
    expect(await refusal(transacting('w', (tx) => effect(tx, 'w').then(() => Promise.reject(failure))))).to.equal(
      failure,
    );
    const first = await transacting('w', (tx) => effect(tx, 'w'));
    expect(first).to.include({ replayed: false }).and.have.property('result').that.is.a('number');
    expect(await transacting('w', (tx) => effect(tx, 'w'))).to.deep.equal({ ...first, replayed: true });
    expect(await effects('w')).to.equal(1);
    expect((await pool.query("select from holdfast_guard.tokens where name = 'intent:w'")).rowCount).to.equal(0);
  });

  it('returns the first of several completions in one transaction', async () => {
    const send = () =>
      transacting('w2', async (tx, attempt) => {
        await attempt.complete(tx, 1);
        await attempt.complete(tx, 2);
        return 3;
      });
    expect([await send(), await send()]).to.deep.equal([
      { result: 1, replayed: false },
      { result: 1, replayed: true },
    ]);
  });

  it('J10: rolls back an attempt that is superseded during its transaction', async () => {
    const overtaken = transacting('w3', async (tx) => {
      await effect(tx, 'w3');
      const later = { namespace: 'default', key: 'w3', attemptId: randomUUID(), token: 2n ** 62n };
      await postgresRecords(pool).begin(later, { fingerprint: '', clientName: 'later', takeOver: true });
    });
    expect(await refusal(overtaken)).to.be.instanceOf(LeaseLostError);
    expect(await effects('w3')).to.equal(0);
  });

  it('commits one transaction of an attempt that repeats it, and reports the refusal (S7)', async () => {
    let first: unknown;
    const repeated = client.once('w4', { records: postgresRecords(pool), requireCompletion: true }, async (attempt) => {
      first = await pay(attempt);
      // A retry loop repeats the transaction like this when a commit's reply is lost.
      return await pay(attempt);
    });
    expect(await refusal(repeated))
      .to.be.instanceOf(AfterCommitError)
      .and.include({ retryable: true });
    expect(await paying('w4')).to.deep.equal({ result: first, replayed: true });
    expect(await effects('w4')).to.equal(1);
  });

  it('refuses a transaction when records are stored at the server', async () => {
    const elsewhere = client.once('w5', {}, (attempt) => attempt.transaction(pool, () => expect.fail('it has begun')));
    expect(await refusal(elsewhere))
      .to.have.property('message')
      .that.includes('postgresRecords(pool)');
  });

  it('reports an uncommitted transaction and allows a retry', async () => {
    const rolledBack = client.once(
      'm',
      { records: postgresRecords(pool), requireCompletion: true },
      async (attempt) => {
        await fencedTransaction(pool, attempt.lease, async (tx) => {
          await attempt.complete(tx, 1);
          await tx.query('nonsense');
        }).catch(() => undefined);
        return 1;
      },
    );
    expect(await refusal(rolledBack))
      .to.be.instanceOf(NothingDoneError)
      .and.include({ retryable: true });
    expect(await paying('m')).to.have.property('replayed', false);
  });

  it('replays a final error and retries an attempt that had no effect', async () => {
    let runs = 0;
    const refused = () =>
      client.once('n', { records: postgresRecords(pool), requireCompletion: true }, () => {
        runs += 1;
        if (runs === 1) throw new NothingDoneError('the bank was closed');
        throw new FinalError('not covered', { missing: 5 });
      });
    expect(await refusal(refused())).to.be.instanceOf(NothingDoneError);
    expect(await refusal(refused())).to.include({ message: 'not covered', replayed: false });
    const again = await refusal(refused());
    expect(again)
      .to.be.instanceOf(FinalError)
      .and.deep.include({ message: 'not covered', data: { missing: 5 } });
    expect(again).to.include({ replayed: true });
    expect(runs).to.equal(2);
  });

  it('treats any other error as an unknown outcome', async () => {
    const send = (work: () => string) => client.once('o', { records: postgresRecords(pool), ifUnknown: 'fail' }, work);
    const timedOut = new Error('time-out');
    expect(
      await refusal(
        send(() => {
          throw timedOut;
        }),
      ),
    ).to.equal(timedOut);
    expect(await refusal(send(() => 'again'))).to.be.instanceOf(OutcomeUnknownError);
  });

  it('does not undo completed work whose result cannot be stored', async () => {
    for (const [key, result, why] of [
      ['p', 'x'.repeat(70_000), /70002 bytes/],
      ['p3', new Map([[1, 2]]), /it is a Map/],
      ['p4', { rate: Number.NaN }, /"rate" is NaN/],
    ] as const) {
      const send = () =>
        client.once(key, { records: postgresRecords(pool), requireCompletion: true }, (attempt) =>
          fencedTransaction(pool, attempt.lease, (tx) => attempt.complete(tx, result)),
        );
      expect(await send()).to.deep.equal({ result, replayed: false });
      const error = await refusal(send());
      expect(error).to.be.instanceOf(ResultMissingError).with.property('message').that.matches(why);
    }
  });

  it('accepts any text as key and result', async () => {
    for (const text of ["'; drop table effects --", '\u{1f512} ü ? $1 :b \\', 'k'.repeat(256)]) {
      const send = () =>
        client.once(text, { records: postgresRecords(pool), requireCompletion: true }, (attempt) =>
          fencedTransaction(pool, attempt.lease, (tx) => attempt.complete(tx, `${text}\u0000\ud800`)),
        );
      expect([await send(), await send()]).to.deep.equal([
        { result: `${text}\u0000\ud800`, replayed: false },
        { result: `${text}\u0000\ud800`, replayed: true },
      ]);
    }
    const empty = await refusal(paying(''));
    expect(empty).to.have.property('message', 'key is ""; it must be 1 to 256 bytes long; it has 0');
  });

  it("does not fail other calls when the database rejects one call's data", async () => {
    const latin = `latin_${process.pid}`;
    await database.client.query(`create database ${latin} encoding 'LATIN1' template template0`);
    const old = new pg.Pool({ connectionString: database.server.url(latin) });
    await installGuard(old);
    await installRecords(old);
    const send = (key: string) => client.once(key, { records: postgresRecords(old), ifUnknown: 'fail' }, () => 'sent');
    const [strange, plain] = await Promise.all([refusal(send('\u{1f512}')), send('t')]);
    expect(strange).to.include({ code: '22P05' });
    expect(plain).to.deep.equal({ result: 'sent', replayed: false });
    await endPool(old);
    await database.client.query(`drop database ${latin}`);
  });

  it('refuses a completion outside a transaction, and detects a missing one', async () => {
    const outside = client.once('q', { records: postgresRecords(pool), requireCompletion: true }, (attempt) =>
      attempt.complete(pool, 1),
    );
    expect(await refusal(outside)).to.include({ code: 'HF002' });
    const forgotten = () => client.once('q2', { records: postgresRecords(pool), requireCompletion: true }, () => 1);
    expect(await refusal(forgotten()))
      .to.be.instanceOf(TypeError)
      .with.property('message')
      .that.includes('attempt.complete');
    expect(await refusal(forgotten())).to.be.instanceOf(OutcomeUnknownError);
  });

  it('explains a missing schema and an unreachable database', async () => {
    const empty = await (await sharedPostgres()).newDatabase();
    expect(await refusal(paying('r', { records: postgresRecords(empty.client), requireCompletion: true })))
      .to.be.instanceOf(TypeError)
      .with.property('message')
      .that.includes('installRecords');
    await empty.stop();
    expect(
      await refusal(paying('r', { records: postgresRecords(empty.client), requireCompletion: true })),
    ).to.be.instanceOf(UnavailableError);
  });
});
