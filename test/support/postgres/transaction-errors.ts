// What ordinary error handling may not do to a transaction. Each supported library runs these tests.
import { randomUUID } from 'node:crypto';
import { inspect } from 'node:util';
import { type Attempt, connect, type Lease, LeaseLostError, OutcomeUnknownError } from '@holdfast/client';
import { type Database, fence, fencedTransaction, postgresRecords } from '@holdfast/client/postgres';
import { expect } from 'chai';
import type pg from 'pg';
import { errorOf, type Ledger } from './ledger.js';

export type Adapter = (text: string) => PromiseLike<unknown>;
type Work = (tx: Adapter) => Promise<unknown>;

/** How a library runs statements and transactions. */
export interface Transactions {
  readonly adapter: Adapter;
  transaction(work: Work): Promise<unknown>;
  /** Runs the library's own transaction on a connection that Holdfast has begun a transaction on. */
  nested(client: pg.PoolClient, work: Work): Promise<unknown>;
}

const crash = (): Promise<never> => Promise.reject(new Error('crashed'));
const ignore = (call: PromiseLike<unknown>) => call.then(undefined, () => undefined);

/** `canNest` is false for a library that cannot use a connection of the application. */
export function testTransactionErrors(context: () => [Ledger, Transactions], canNest: boolean): void {
  let ledger: Ledger;
  let db: Transactions;
  let key: string;
  const write = (tx: Database, what = '') => {
    const text = `insert into ledger (key) values ('${key}${what}')`;
    return Promise.resolve(typeof tx === 'function' ? tx(text) : tx.query(text));
  };
  const once = (work: (attempt: Attempt) => unknown, options = {}) =>
    ledger.client.once(
      key,
      { records: postgresRecords(db.adapter), requireCompletion: !('ifUnknown' in options), ...options },
      work,
    );

  beforeEach(() => {
    [ledger, db] = context();
    key = randomUUID();
  });

  describe('with requireCompletion', () => {
    const strict = { requireCompletion: true };
    const ENDINGS = { 'rolls back': [crash, 0], commits: [async () => undefined, 1] } as const;

    for (const [name, [end, paid]] of Object.entries(ENDINGS)) {
      it(`reports no success and repeats nothing if the work ${name} without a completion`, async () => {
        const first = once(() => ignore(db.transaction((tx) => write(tx).then(end))), strict);
        expect(String(await errorOf(first))).to.match(/^TypeError: completion missing/);
        for (const options of [strict, { ifUnknown: 'fail' }])
          expect(await errorOf(once(() => write(db.adapter), options))).to.be.instanceOf(OutcomeUnknownError);
        expect(await ledger.paid(key)).to.equal(paid);
      });
    }

    it('runs the work again if its completion was rolled back', async () => {
      const pay = (end: () => unknown) => (attempt: Attempt) =>
        ignore(
          db.transaction(async (tx) => {
            await write(tx);
            await attempt.complete(tx, 'paid');
            await end();
          }),
        );
      expect(await errorOf(once(pay(crash), strict))).to.include({ retryable: true });
      expect(await once(pay(Object), strict)).to.deep.equal({ result: 'paid', replayed: false });
      expect(await ledger.paid(key)).to.equal(1);
    });
  });

  describe('after a caught refusal of fence', () => {
    const LOSSES: Record<string, (tx: Adapter) => Promise<unknown>> = {
      'the client has lost the lease': async (tx) => {
        const client = await connect(ledger.address);
        const lease = await client.acquire(key);
        lease.signal.addEventListener('abort', () => undefined);
        await client.close();
        return fence(tx, lease);
      },
      'the lease ends during the call': async (tx) => {
        const lease = await ledger.client.acquire(key);
        return fence((text) => lease.release().then(() => tx(text)), lease);
      },
      'the database has seen a later token': async (tx) => {
        const sequencer = await ledger.client.using(key, (lease) => lease.sequencer);
        await ledger.client.using(key, (next) => fencedTransaction(ledger.pool, next, () => undefined));
        return fence(tx, sequencer, { lock: key });
      },
    };

    for (const [name, refuse] of Object.entries(LOSSES)) {
      it(`commits nothing if ${name}`, async () => {
        let error: unknown;
        await ignore(
          db.transaction(async (tx) => {
            await write(tx);
            error = await errorOf(refuse(tx));
          }),
        );
        expect(error, inspect(error)).to.be.instanceOf(LeaseLostError);
        expect(await ledger.paid(key)).to.equal(0);
      });
    }

    it('commits if only an argument was invalid', async () => {
      await db.transaction((tx) => write(tx).then(() => errorOf(fence(tx, new Map()))));
      expect(await ledger.paid(key)).to.equal(1);
    });
  });

  if (!canNest) return;

  type Outer = (tx: pg.PoolClient, attempt: Attempt) => Promise<unknown>;
  const CALLS: Record<string, (attempt: Attempt, work: (tx: pg.PoolClient) => Promise<unknown>) => Promise<unknown>> = {
    fencedTransaction: ({ lease }: { lease: Lease }, work) => fencedTransaction(ledger.pool, lease, work),
    'attempt.transaction': (attempt, work) => attempt.transaction(ledger.pool, work),
  };

  for (const [name, call] of Object.entries(CALLS)) {
    describe(`nested in ${name}`, () => {
      /** Resolves to whether the call returned, and to what `once` answered. */
      const run = async (work: Outer) => {
        let hasReturned = false;
        const answer = once(async (attempt) => {
          await call(attempt, (tx) => write(tx).then(() => work(tx, attempt)));
          hasReturned = true;
        });
        const result = await answer.then(({ result }) => result).catch(() => undefined);
        return { hasReturned, result, outer: await ledger.paid(key), inner: await ledger.paid(`${key} inner`) };
      };

      it('keeps the outer work after a caught failure', async () => {
        const outcome = await run((tx) => ignore(db.nested(tx, (inner) => write(inner, ' inner').then(crash))));
        expect(outcome).to.include({ hasReturned: true, outer: 1, inner: 0 });
      });

      it('returns only if the outer work has survived a failed commit', async () => {
        const { hasReturned, outer, inner } = await run((tx) =>
          ignore(db.nested(tx, (inner) => write(inner, ' inner').then(() => ignore(inner('select 1 / 0'))))),
        );
        expect({ outer, inner }).to.deep.equal({ outer: Number(hasReturned), inner: 0 });
      });

      it('does not record a completion that was rolled back', async () => {
        const outcome = await run(async (tx, attempt) => {
          await ignore(db.nested(tx, () => attempt.complete(tx, 'paid').then(crash)));
          return 'declined';
        });
        const commits = name === 'attempt.transaction';
        expect(outcome).to.include({ hasReturned: commits, outer: Number(commits) });
        expect(outcome.result).to.equal(commits ? 'declined' : undefined);
      });

      it('keeps a completion that precedes the failure', async () => {
        const outcome = await run(async (tx, attempt) => {
          await db.nested(tx, () => attempt.complete(tx, 'paid'));
          await ignore(db.nested(tx, crash));
        });
        expect(outcome).to.include({ result: 'paid', outer: 1 });
      });
    });
  }
}
