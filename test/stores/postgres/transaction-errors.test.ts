import { randomUUID } from 'node:crypto';
import { once as eventOf } from 'node:events';
import { type Attempt, InvalidArgumentError, idempotent, LeaseLostError } from '@holdfast/client';
import { idempotentUnary } from '@holdfast/client/grpc';
import { fence, fencedTransaction, installGuard, postgresRecords } from '@holdfast/client/postgres';
import { expect } from 'chai';
import { errorOf, type Ledger, pay, startLedger } from '#support/postgres/ledger.js';
import { type Transactions, testTransactionErrors } from '#support/postgres/transaction-errors.js';

const nested: Transactions['nested'] = async (client, work) => {
  try {
    await client.query('begin');
    await work((text) => client.query(text));
    await client.query('commit');
  } catch (error) {
    await client.query('rollback');
    throw error;
  }
};

describe('errors in a transaction of pg', () => {
  let ledger: Ledger;
  let key: string;
  const db: Transactions = {
    adapter: (text) => ledger.pool.query(text),
    transaction: async (work) => {
      const client = await ledger.pool.connect();
      await nested(client, work).finally(() => client.release());
    },
    nested,
  };
  const once = (work: (attempt: Attempt) => unknown, options = {}) =>
    ledger.client.once(
      key,
      { records: postgresRecords(ledger.pool), requireCompletion: !('ifUnknown' in options), ...options },
      work,
    );
  /** Sends statements whose errors the work ignores. `fail` is a syntax error. */
  const paying = (...statements: readonly string[]) =>
    ledger.client.using(key, (lease) =>
      fencedTransaction(ledger.pool, lease, async (tx) => {
        for (const text of statements) await (text === 'pay' ? pay(tx, key) : tx.query(text)).catch(() => undefined);
      }),
    );

  before(async () => {
    ledger = await startLedger();
    await installGuard(ledger.pool);
  });
  beforeEach(() => {
    key = randomUUID();
  });
  after(() => ledger.stop());

  testTransactionErrors(() => [ledger, db], true);

  it('refuses records without a kind of work, in a call and when a handler is created', async () => {
    for (const requireCompletion of [undefined, false]) {
      const options = { records: postgresRecords(ledger.pool), requireCompletion };
      expect(await errorOf(once(() => expect.fail(), options))).to.include({ field: 'ifUnknown' });
      const method = { path: '/a/b', responseSerialize: () => Buffer.alloc(0), responseDeserialize: Object };
      for (const create of [idempotent, idempotentUnary] as (typeof idempotent)[]) {
        const keyed = { ...options, caller: () => 'ann', method };
        expect(() => create(ledger.client, keyed, () => ({}))).to.throw(
          InvalidArgumentError,
          'records needs ifUnknown',
        );
      }
    }
  });

  it("limits attempt.transaction to the lease's TTL, unless it has a limit of its own", async () => {
    const text = "select current_setting('idle_in_transaction_session_timeout') as limit";
    for (const [withinMs, limit] of [
      [undefined, '7s'],
      [9_000, '9s'],
    ] as const) {
      key = randomUUID();
      const work = (attempt: Attempt) =>
        attempt.transaction(ledger.pool, async (tx) => (await tx.query(text)).rows[0].limit, { withinMs });
      expect(await once(work, { ttlMs: 7_000 })).to.include({ result: limit });
    }
  });

  it('counts a refusal of the guard as noticing the loss', async () => {
    const block = async (): Promise<void> => {
      await using lease = await ledger.client.acquire(key, { ttlMs: 1_000, autoExtend: false });
      await fencedTransaction(ledger.pool, new Map([[key, lease.token + 1n]]), Object, { withinMs: 9_000 });
      const ended = eventOf(lease.signal, 'abort');
      await fencedTransaction(ledger.pool, lease, Object).finally(() => ended);
    };
    expect(await errorOf(block())).to.include({ code: 'LEASE_LOST', how: 'displaced' });
  });

  it('records external work whose attempt.transaction has failed', async () => {
    const work = (attempt: Attempt) => attempt.transaction(ledger.pool, () => expect.fail()).catch(() => 'sent');
    for (const replayed of [false, true])
      expect(await once(work, { ifUnknown: 'fail' })).to.deep.equal({ result: 'sent', replayed });
  });

  it('refuses requireCompletion beside ifUnknown, and without records in the database', async () => {
    for (const others of [
      { records: postgresRecords(ledger.pool), ifUnknown: 'fail' },
      { records: undefined },
    ] as const) {
      const options = { requireCompletion: true, ...others };
      expect(await errorOf(once(() => expect.fail(), options))).to.include({ field: 'requireCompletion' });
      const route = () => idempotent(ledger.client, { ...options, caller: () => 'ann' }, () => ({}));
      expect(route).to.throw(InvalidArgumentError, 'requireCompletion');
    }
  });

  const SEQUENCES: Record<string, readonly [outcome: string, paid: number, ...statements: string[]]> = {
    'a deliberate rollback': ['fails', 0, 'pay', 'rollback'],
    'a failed nested commit': ['fails', 0, 'pay', 'begin', 'fail', 'commit', 'rollback'],
    'a nested rollback': ['returns', 1, 'pay', 'begin', 'fail', 'rollback'],
    'a deliberate rollback after a nested one': ['fails', 0, 'pay', 'begin', 'fail', 'rollback', 'rollback'],
    'a nested transaction that cannot begin': ['fails', 0, 'begin', 'rollback', 'pay', 'fail', 'begin', 'rollback'],
    'two nested transactions at once': ['fails', 0, 'pay', 'begin', 'begin', 'rollback', 'commit', 'rollback'],
  };
  for (const [name, [outcome, paid, ...statements]] of Object.entries(SEQUENCES)) {
    it(`${outcome} after ${name}`, async () => {
      if (outcome === 'fails') expect(String(await errorOf(paying(...statements)))).to.include('was rolled back');
      else await paying(...statements);
      expect(await ledger.paid(key)).to.equal(paid);
    });
  }

  it('reports a failed nested commit to a callback', async () => {
    let error: unknown;
    const call = ledger.client.using(key, (lease) =>
      fencedTransaction(ledger.pool, lease, async (tx) => {
        await tx.query('begin');
        await errorOf(tx.query('fail'));
        error = await new Promise((resolve) => tx.query('commit', resolve));
        await tx.query('rollback');
      }),
    );
    expect(String(await errorOf(call))).to.include('a nested one failed');
    expect(error).to.include({ code: '25P02' });
  });

  const AFTER_COMPLETION = {
    'savepoint b; rollback to savepoint a': 'declined',
    'savepoint "c"; rollback to "b"': 'declined',
    'savepoint a; release a; rollback to a': 'declined',
    'savepoint a; rollback to a': 'paid',
    'savepoint "c"; rollback to "c"': 'paid',
  };
  for (const [statements, result] of Object.entries(AFTER_COMPLETION)) {
    it(`records ${result} if the work follows its completion with ${statements}`, async () => {
      const answer = await once((attempt) =>
        attempt.transaction(ledger.pool, async (tx) => {
          await tx.query('savepoint a; savepoint "b"');
          await attempt.complete(tx, 'paid');
          await tx.query(statements);
          return 'declined';
        }),
      );
      expect(answer.result).to.equal(result);
    });
  }

  it('throws the loss if the database does not answer', async () => {
    const lease = await ledger.client.using(key, (held) => held);
    expect(await errorOf(fence(() => new Promise(() => undefined), lease))).to.be.instanceOf(LeaseLostError);
  });
});
