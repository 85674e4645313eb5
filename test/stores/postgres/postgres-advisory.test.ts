import { expect } from 'chai';
import pg from 'pg';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { startPgBouncer } from '#support/postgres/pgbouncer.js';
import { endPool, sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { newLeaseDatabase, openAdvisoryOn, startAdvisoryOn } from '#support/postgres/postgres-stores.js';
import { grantee, hashOf, resource, storeListener } from '#support/stores/store-entries.js';
import { StoreOperations } from '#support/stores/store-operations.js';
import { permitOwnerKey, permitsKey, slotKey } from '../../../server/src/core/names.js';
import { systemClock } from '../../../server/src/process/system-clock.js';
import type { AdvisoryStore } from '../../../server/src/store/postgres/advisory/advisory-store.js';
import { SessionLocks } from '../../../server/src/store/postgres/advisory/session-locks.js';
import { Connection, type ConnectionOptions } from '../../../server/src/store/postgres/connection/connection.js';
import { refusePooler } from '../../../server/src/store/postgres/connection/pooler-probe.js';

const LONG = { ttlMs: 20_000 };

describe('leases with advisory locks', () => {
  let database: TestDatabase;
  let session: pg.Client;
  const stores: AdvisoryStore[] = [];

  before(async () => {
    database = await newLeaseDatabase(await sharedPostgres());
    session = database.client;
  });
  after(() => database.stop());
  afterEach(async () => {
    await Promise.all(stores.splice(0).map((store) => store.close()));
    await session.query('select pg_advisory_unlock_all()');
    await database.clear();
  });

  async function open(changes: Parameters<typeof openAdvisoryOn>[1] = {}): Promise<StoreOperations> {
    const store = await openAdvisoryOn(database, changes);
    stores.push(store);
    return new StoreOperations(() => store);
  }

  /** Tries the advisory lock from a plain SQL session. */
  async function tryLock(key: string): Promise<boolean> {
    const { rows } = await session.query(`select pg_try_advisory_lock(${key}) as locked`);
    return rows[0].locked;
  }
  const unlock = (key: string) => session.query(`select pg_advisory_unlock(${key})`);

  for (const [lockKeys, key] of [
    ['registry', "holdfast.lock_key('a')"],
    ['hashtext', "hashtext('a')"],
    ['hashtextextended', "hashtextextended('a', 0)"],
  ] as const) {
    it(`are mutually exclusive with sessions that lock ${key} (S1)`, async () => {
      const here = await open({ lockKeys });
      await here.granted('a', grantee('h', LONG));
      expect(await tryLock(key)).to.equal(false);
      expect(await here.release('a', 'h')).to.equal('released');
      await eventually(PATIENCE_MS, 'the lock', async () => (await tryLock(key)) || undefined);
      expect(await here.acquire('a', grantee('x', LONG))).to.include({ kind: 'held' });
      await unlock(key);
      await here.granted('a', grantee('x', LONG));
    });
  }

  it('F10: distinguish two names with the same 32-bit hash', async () => {
    const { rows } = await session.query(`select min(n) as one, max(n) as other from generate_series(1, 300000) n
      group by hashtext('n' || n) having count(*) > 1 limit 1`);
    const [here, there] = [await open(), await open()];
    await here.granted(`n${rows[0].one}`, grantee('h', LONG));
    await there.granted(`n${rows[0].other}`, grantee('g', LONG));
  });

  it('are visible in SQL, with their SQL waiters', async () => {
    const here = await open();
    await here.granted('a', grantee('h', LONG));
    const waiter = await database.server.client(database.name);
    const locked = waiter.query(`select pg_advisory_lock(holdfast.lock_key('a'))`);
    const text = blocksOf('', pageText('docs/operations/postgres-advisory.md')).find((block) =>
      block.text.includes('not w.granted'),
    )?.text;
    const [waits] = await eventually(PATIENCE_MS, 'somebody who waits', async () => {
      const { rows } = await session.query(text ?? '');
      return rows.length === 1 ? rows : undefined;
    });
    expect(waits).to.include({ name: 'a', client_name: 'client h' });
    await here.release('a', 'h');
    await locked;
    const { rows } = await session.query('select name, client_name, pid from holdfast.locks');
    expect(rows).to.deep.equal([{ name: 'a', client_name: null, pid: waits.pid }]);
    await waiter.end();
  });

  it('show permits by slot number, including keyed permits', async () => {
    const here = await open();
    const permits = permitsKey(resource('api'));
    const keys = [permitOwnerKey(permits, hashOf('key')), slotKey(permits, 1)];
    const claims = keys.map((key) => ({ resource: key, mode: 'exclusive' as const }));
    await here.batch.acquire([{ claims, grantee: grantee('p', LONG), earlierHashes: [], waits: false }]);
    const { rows } = await session.query(
      'select name, slot, client_name, pid is not null as locked from holdfast.locks where slot = 1',
    );
    expect(rows).to.deep.equal([{ name: 'api', slot: 1, client_name: 'client p', locked: true }]);
  });

  it('keep the advisory lock if a late undo names another hash or another token (S1)', async () => {
    const here = await open();
    const token = await here.granted('a', grantee('provisional', LONG));
    // The repeated acquire waits for the lock session, so the adoption overtakes it.
    const { take } = SessionLocks.prototype;
    const adopted = Promise.resolve().then(() => here.adopt('a', ['provisional'], token, grantee('stable', LONG)));
    SessionLocks.prototype.take = function (...call) {
      SessionLocks.prototype.take = take;
      void adopted.then(() => this.take(...call));
    };
    expect(await here.acquire('a', grantee('other', LONG), ['provisional'])).to.include({ kind: 'mine' });
    expect(await here.releaseLease('a', 'provisional', token)).to.equal('gone');
    expect(await here.release('a', 'provisional')).to.equal('gone');
    expect(await here.releaseLease('a', 'stable', token - 1n)).to.equal('gone');
    expect(await here.extend('a', 'stable', token)).to.equal('renewed');
    expect(await tryLock("holdfast.lock_key('a')")).to.equal(false);
  });

  it('are not granted by an answer that arrives with the end of its session (S1)', async () => {
    const here = await open();
    const { ask } = Connection.prototype;
    Connection.prototype.ask = async function (call) {
      const rows = await ask.call(this, call);
      if (call.plan === 'lock by name') {
        Connection.prototype.ask = ask;
        this.drop('the database has stopped');
      }
      return rows;
    };
    expect(await here.acquire('a', grantee('h', LONG))).to.include({ kind: 'unavailable' });
    const isGranted = async () => (await here.acquire('a', grantee('x', LONG))).kind === 'granted' || undefined;
    await eventually(PATIENCE_MS, 'a grant', isGranted);
    expect(await tryLock("holdfast.lock_key('a')")).to.equal(false);
  });

  it('keep the advisory lock throughout a hand-off', async () => {
    const here = await open();
    const token = await here.granted('a', grantee('1', LONG));
    const next = await here.handedOff('a', { secret: '1', token }, grantee('2', LONG));
    expect(await tryLock("holdfast.lock_key('a')")).to.equal(false);
    expect(await here.extend('a', '2', next)).to.equal('renewed');
  });

  it('F1: are lost with the lock connection, and are not granted again before expiry (S1, S3)', async () => {
    const [here, there] = [await open(), await open()];
    const lost: string[] = [];
    const ignored = (): void => undefined;
    stores[0]?.listen(storeListener({ released: ignored, lost: (key, token) => void lost.push(`${key} ${token}`) }));
    const token = await here.granted('a', grantee('h', LONG));
    await session.query(`select pg_terminate_backend(pid) from pg_locks where locktype = 'advisory'`);
    const ended = await eventually(PATIENCE_MS, 'the loss', async () => {
      const answer = await here.extend('a', 'h', token);
      return answer === 'renewed' ? undefined : answer;
    });
    expect(ended).to.equal('lost');
    expect(lost).to.deep.equal([`${resource('a')} ${token}`]);
    expect(await tryLock("holdfast.lock_key('a')")).to.equal(true);
    for (const on of [here, there]) expect(await on.acquire('a', grantee('x'))).to.include({ kind: 'held' });
    await unlock("holdfast.lock_key('a')");
    await database.age(LONG.ttlMs * 1.1);
    await there.granted('a', grantee('x'));
  });

  it('F5: are refused behind a transaction pooler', async () => {
    const bouncer = await startPgBouncer(database.server, 3);
    try {
      let reason: string | undefined;
      const ignored = (): void => undefined;
      const unfit = (why: string): void => {
        reason = why;
      };
      const events = { up: ignored, down: ignored, paused: ignored, unfit };
      stores.push(startAdvisoryOn(database, { port: bouncer.port, events }));
      expect(await eventually(PATIENCE_MS, 'a refusal', () => reason)).to.include('a pooler is in between');
    } finally {
      await bouncer.stop();
    }
  });

  for (const [mode, backends, verdict] of [
    ['transaction', 1, 'a pooler is in between'],
    ['transaction', 4, 'a pooler is in between'],
    ['session', 10, 'fit'],
  ] as const) {
    it(`F5: reliably classify a busy pooler with ${backends} connections in ${mode} mode`, async () => {
      const bouncer = await startPgBouncer(database.server, backends, mode);
      const url = new URL(database.url);
      url.port = String(bouncer.port);
      const others = new pg.Pool({ connectionString: url.href });
      let isOver = false;
      const traffic = [1, 2].map(async () => {
        while (!isOver) await others.query('select 1');
      });
      const host = { host: '127.0.0.1', port: bouncer.port };
      const address = { hosts: [host], user: url.username, database: url.pathname.slice(1), tls: { mode: 'disable' } };
      const options = { address, host, deadlineMs: PATIENCE_MS, clock: systemClock } as unknown as ConnectionOptions;
      try {
        for (let probe = 0; probe < (mode === 'session' ? 2 : 30); probe += 1) {
          const connection = await Connection.open(options, () => undefined);
          const found = await refusePooler(connection, options).then(() => 'fit', String);
          await connection.close();
          expect(found).to.include(verdict);
          expect(found === 'fit').to.equal(mode === 'session');
        }
      } finally {
        isOver = true;
        await Promise.all(traffic);
        await endPool(others);
        await bouncer.stop();
      }
    });
  }
});
