import { cpSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { LeaseLostError, UnavailableError } from '@holdfast/client';
import { HoldfastModule, Locked } from '@holdfast/client/nestjs';
import {
  type Database,
  fence,
  fencedTransaction,
  installGuard,
  installRecords,
  postgresOnce,
  postgresRecords,
} from '@holdfast/client/postgres';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { expect } from 'chai';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { errorOf, type Ledger, startLedger } from '#support/postgres/ledger.js';
import { type Adapter, type Transactions, testTransactionErrors } from '#support/postgres/transaction-errors.js';
import { ROOT } from '#support/project-root.js';
import { run } from '#support/snippets.js';
import { TcpProxy } from '#support/tcp-proxy.js';
import { LIBRARIES } from './orms/libraries.js';

/** A library, connected through the adapters of the guide. */
interface Connected extends Transactions {
  readonly mistakes: readonly Database[];
  close(): Promise<void>;
}

const FOLDER = join(ROOT, 'build/orms');
const TABLE = [...pageText('docs/guides/orms.md').matchAll(/^\| (.+? \d.*?)(?:, \[.*)? \| `(.*)` \| `(.*)` \|$/gm)];
const SET_UP = blocksOf('', pageText('docs/guides/orms.md')).find(({ language }) => language === 'sql')?.text;
const ORDERS = `create table orders (id int primary key, state text not null); insert into orders values (1, 'open');
  create table order_lines (id serial primary key, order_id int not null references orders)`;
const INSERT_LINE = 'insert into order_lines (order_id) values (1)';
const fileOf = (name: string): string => join(FOLDER, `with-${name.replace(/\W+/g, '-')}.ts`);

/** Each form must compile. An `any` would pass, but then the callback on `rows` would have an implicit `any` too. */
const POOL_TYPES = `import type { Attempt } from '@holdfast/client';
import { fencedTransaction, type Pool, type PooledClient, postgresOnce } from '@holdfast/client/postgres';
import type pg from 'pg';
type Own = PooledClient & { own: number };
declare const attempt: Attempt, pool: pg.Pool, typed: Pool<Own>, own: { connect(): Promise<Own>; query: Own['query'] };
fencedTransaction(pool, attempt.lease, (tx) => tx.query('', [1]).then(({ rows }) => rows));
attempt.transaction(pool, (tx) => tx.query('', [1]).then(({ rows }) => rows));
postgresOnce(pool).once('', {}, (tx) => tx.query('', [1]).then(({ rows }) => rows));
fencedTransaction<pg.PoolClient, number>(pool, attempt.lease, () => 1);
fencedTransaction(pool, attempt.lease, (tx: PooledClient) => tx.query(''));
attempt.transaction<PooledClient, number>(pool, () => 1);
postgresOnce<pg.PoolClient>(pool);
class OwnPool implements Pool<Own> { async connect() { return own.connect(); } }
fencedTransaction(new OwnPool(), attempt.lease, (tx) => tx.own);
fencedTransaction(typed, attempt.lease, (tx) => tx.own);
attempt.transaction({ connect: () => own.connect() }, (tx) => tx.own);
postgresOnce(own).once('', {}, (tx) => tx.own);
`;

async function install(): Promise<void> {
  cpSync(join(ROOT, 'test/e2e/examples/orms'), FOLDER, { recursive: true });
  // Prisma's WebAssembly client needs no native engine. Naming a file for each keeps the generator from downloading one.
  const prisma = 'CHECKPOINT_DISABLE=1 PRISMA_SCHEMA_ENGINE_BINARY=/bin/false PRISMA_QUERY_ENGINE_LIBRARY=/bin/false';
  await run(
    'sh',
    '-ec',
    `cd build/orms
    cmp -s package-lock.json node_modules/.installed-lock.json || npm ci --prefix . --ignore-scripts
    cp package-lock.json node_modules/.installed-lock.json
    ${prisma} node_modules/.bin/prisma generate --no-hints`,
  );
  for (const [name, { close, imports, mistakes, nested, open, transaction }] of Object.entries(LIBRARIES)) {
    const [, , outside, inside] = TABLE.find((row) => row[1] === name) ?? [];
    writeFileSync(
      fileOf(name),
      `${imports}
      import type { Database } from '@holdfast/client/postgres';
      export async function open(url: string) {
        const db = ${open};
        const adapter: Database = ${outside};
        const mistakes: (object | ((text: string) => unknown))[] = [${Object.keys(mistakes).join(', ')}];
        const transaction = (work: (adapter: Database) => Promise<unknown>) => ${transaction}((tx) => work(${inside}));
        const nested = (client: import('pg').PoolClient, work: (adapter: Database) => Promise<unknown>) =>
          ${nested === undefined ? 'undefined' : `${nested}((tx) => work(${inside}))`};
        return { db, adapter, mistakes, transaction, nested, close: () => ${close} };
      }`,
    );
  }
}

describe('the ORM guide', () => {
  let ledger: Ledger;

  before(async function () {
    this.timeout(600_000);
    await install();
    ledger = await startLedger();
  });
  after(() => ledger?.stop());

  it('compiles in strict TypeScript, as do pools with inferred and explicit client types', async () => {
    expect(TABLE.map((row) => row[1])).to.deep.equal(Object.keys(LIBRARIES));
    writeFileSync(fileOf('pg'), POOL_TYPES);
    const flags = '--ignoreConfig --noEmit --strict --skipLibCheck --module nodenext --target esnext --types node';
    await run(
      join(ROOT, 'node_modules/.bin/tsc'),
      ...flags.split(' '),
      ...['pg', ...Object.keys(LIBRARIES)].map(fileOf),
    );
  });

  for (const [name, { mistakes, nested }] of Object.entries(LIBRARIES)) {
    describe(name, () => {
      let proxy: TcpProxy;
      let db: Connected;
      const key = `${name} ? :b $1 $$`;
      const leaseOf = (token: bigint) => ({ tokens: new Map([[key, token]]), ttlMs: 30_000 });
      const insert = (what: string): string => `insert into ledger (key) values ('${name} ${what}')`;
      const replay = async (database: Database) =>
        ledger.client.once(key, { records: postgresRecords(database), requireCompletion: true, waitMs: 0 }, () =>
          expect.fail('called'),
        );

      before(async () => {
        const { host } = new URL(ledger.url);
        proxy = await TcpProxy.start(host);
        db = await (await import(fileOf(name))).open(ledger.url.replace(host, proxy.address));
        await ledger.pool.query('drop schema if exists holdfast_guard, holdfast_once cascade');
        await installGuard(db.adapter);
        await installRecords(db.adapter);
        await ledger.pool.query(`drop table if exists orders, order_lines; ${ORDERS}; ${SET_UP}`);
      });
      after(() => db.close().finally(() => proxy.stop()));

      testTransactionErrors(() => [ledger, db], nested !== undefined);

      it("refuses the statement that a parallel step sends after the rollback, with the guide's set-up", async () => {
        let late: Promise<unknown> | undefined;
        const failing = db.transaction(async (tx) => {
          await fence(tx, leaseOf(1n));
          const first = tx('select 1').then(() => expect.fail());
          late = errorOf(Promise.resolve(tx('select pg_sleep(0.1)')).then(() => tx(INSERT_LINE)));
          await Promise.all([first, late]);
        });
        await errorOf(failing);
        const error = inspect(await late, { depth: 5 });
        if (/Drizzle|TypeORM/.test(name)) expect(error).to.include('unguarded write');
        expect((await ledger.pool.query('table order_lines')).rows).to.deep.equal([]);
      });

      if (name === 'Prisma 6, 7') {
        it("refuses a nested write after Prisma's timeout, with the guide's set-up", async () => {
          const prisma = Reflect.get(db, 'db');
          const order = { where: { id: 1 }, data: { state: 'paid', lines: { create: {} } } };
          const blocker = await ledger.pool.connect();
          await blocker.query('begin; select from orders for update');
          let updating: Promise<unknown> | undefined;
          const paying = prisma.$transaction(
            async (tx: typeof prisma) => {
              await fence((text) => tx.$queryRawUnsafe(text), leaseOf(1n));
              updating = errorOf(tx.order.update(order));
              // Prisma's timer was set earlier, so it fires first, and queues the rollback behind the blocked update.
              await sleep(2_000);
              await blocker.query('commit').finally(() => blocker.release());
              await updating;
            },
            { timeout: 2_000 },
          );
          await errorOf(paying);
          expect(inspect(await updating, { depth: 5 })).to.include('unguarded write');
          expect((await ledger.pool.query('table order_lines')).rows).to.deep.equal([]);
        });
      }

      it('refuses a stale token, and a guard outside the transaction', async () => {
        const write = (token: bigint) =>
          db.transaction((tx) => fence(tx, leaseOf(token)).then(() => tx(insert('guarded'))));
        await write(8n);
        expect(await errorOf(write(7n))).to.be.instanceOf(LeaseLostError);
        expect(await ledger.paid(`${name} guarded`)).to.equal(1);
        const outside = await errorOf(db.transaction(() => fence(db.adapter, leaseOf(9n))));
        expect(inspect(outside)).to.include('outside of a transaction');
      });

      it('reports the end of its wait for an earlier transaction', async () => {
        const error = await fencedTransaction(ledger.pool, leaseOf(9n), () =>
          errorOf(db.transaction(async (tx) => tx('set local lock_timeout = 50').then(() => fence(tx, leaseOf(9n))))),
        );
        expect(error).to.be.instanceOf(UnavailableError);
      });

      it('writes nothing after the limit has ended its transaction, and carries on', async () => {
        let late: Promise<unknown> | undefined;
        const thaw = async (tx: Adapter): Promise<unknown> => {
          await db.transaction((next) => fence(next, leaseOf(11n)));
          // Other requests make the pool replace the closed connection.
          for (const _ of [1, 2]) await Promise.allSettled(Array.from({ length: 12 }, () => db.adapter('select 1')));
          return await tx(insert('late'));
        };
        const stalled = db.transaction(async (tx) => {
          await fence(tx, leaseOf(10n), { withinMs: 1_000 });
          late = thaw(tx);
          await late;
        });
        expect(await errorOf(stalled)).to.be.instanceOf(Error);
        await late?.catch(() => undefined);
        expect(await ledger.paid(`${name} late`)).to.equal(0);
        await db.transaction((tx) => fence(tx, new Map([[key, 11n]]), { withinMs: 60_000 }));
      });

      it('commits the work and its record together, and replays the result', async () => {
        const result = { snake_case: key, text: '{"a":1}' };
        const pay = (fails: boolean) =>
          ledger.client.once(key, { records: postgresRecords(db.adapter), requireCompletion: true }, (attempt) =>
            db.transaction(async (tx) => {
              await tx(insert('paid'));
              await attempt.complete(tx, result);
              if (fails) throw new Error('crashed');
            }),
          );
        expect(await errorOf(pay(true))).to.include({ message: 'crashed' });
        for (const replayed of [false, true]) expect(await pay(false)).to.deep.equal({ result, replayed });
        expect(await ledger.paid(`${name} paid`)).to.equal(1);
      });

      it('runs external work only outside a transaction', async () => {
        const send = (adapter: Adapter) =>
          ledger.client.once(name, { records: postgresRecords(adapter), ifUnknown: 'fail' }, () => 'sent');
        expect(String(await errorOf(db.transaction(send)))).to.include('once inside an open transaction');
        expect(await send(db.adapter)).to.deep.equal({ result: 'sent', replayed: false });
      });

      it('names the mistake in a wrong adapter', async () => {
        for (const [index, text] of Object.values(mistakes).entries()) {
          expect(String(await errorOf(replay(db.mistakes[index] as Database))))
            .to.match(/^TypeError: query adapter/)
            .and.include(text);
        }
      });

      describe('with a database that is down', () => {
        it('reports it as unavailable', async () => {
          await proxy.stop();
          expect(await errorOf(replay(db.adapter))).to.be.instanceOf(UnavailableError);
        });
      });
    });
  }

  it("loses no update with the recipe for MikroORM, when a request's entities are older than its lock", async () => {
    const { EntitySchema, MikroORM, RequestContext } = createRequire(fileOf('mikro'))('@mikro-orm/postgresql');
    const properties = { id: { type: 'number', primary: true }, cents: { type: 'number' } };
    const Account = new EntitySchema({ name: 'Account', tableName: 'wallets', properties });
    const recipe = blocksOf('', pageText('docs/guides/orms.md')).find(({ words }) => words.includes('mikro-orm'))?.text;
    const program = new Function('client', 'db', 'fence', 'Account', `return (async () => { ${recipe} })()`);
    await ledger.pool.query('create table wallets as select 7 as id, 1000 as cents');
    await installGuard(ledger.pool);
    const db = await MikroORM.init({ clientUrl: ledger.url, entities: [Account] });
    const withdraw = (): Promise<void> => program(ledger.client, db, fence, Account);
    try {
      await RequestContext.create(db.em, async () => {
        await withdraw();
        await RequestContext.create(db.em, withdraw);
        await withdraw();
      });
      expect((await ledger.pool.query('select cents from wallets')).rows).to.deep.equal([{ cents: 700 }]);
    } finally {
      await db.close();
    }
  });

  it('loses no update with @Locked above @Transactional, and refuses a charge in that transaction', async () => {
    const load = createRequire(join(FOLDER, 'package.json'));
    const ambient = load('typeorm-transactional');
    ambient.initializeTransactionalContext({ storageDriver: ambient.StorageDriver.ASYNC_LOCAL_STORAGE });
    const db = await new (load('typeorm').DataSource)({ type: 'postgres', url: ledger.url }).initialize();
    ambient.addTransactionalDataSource(db);
    await db.query('create table counter as select 0 as n');
    class Counter {
      async increment(): Promise<void> {
        await db.query('update counter set n = $1', [(await db.query('table counter'))[0].n + 1]);
      }
    }
    const { prototype } = Counter;
    const plain = Object.getOwnPropertyDescriptor(prototype, 'increment');
    const topToBottom = [Locked('counter'), ambient.Transactional()];
    Object.defineProperty(prototype, 'increment', Reflect.decorate(topToBottom, prototype, 'increment', plain));
    class Root {}
    Injectable()(Counter);
    Module({ imports: [HoldfastModule.forRoot({ targets: ledger.address })], providers: [Counter] })(Root);
    const app = await NestFactory.createApplicationContext(Root, { logger: false });
    try {
      await Promise.all(Array.from({ length: 100 }, () => app.get(Counter).increment()));
      expect(await db.query('table counter')).to.deep.equal([{ n: 100 }]);
      const charge = () => ledger.client.once('card', { records: postgresRecords(db), ifUnknown: 'fail' }, () => 1);
      expect(String(await errorOf(ambient.runInTransaction(charge)))).to.include('once inside an open transaction');
      // A data source of TypeORM 0.3 has a `connect` method, so it is refused only when it is used.
      const misuse = async () => await postgresOnce(db).once('card', {}, () => 1);
      expect(String(await errorOf(misuse()))).to.match(/pg pool required|must be a pg pool/);
    } finally {
      await Promise.all([app.close(), db.destroy()]);
    }
  });
});
