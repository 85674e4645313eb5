import { expect } from 'chai';
import { eventually } from '#support/deadline.js';
import { postgresFlags } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { startPgBouncer } from '#support/postgres/pgbouncer.js';
import { PostgresServer, type TestDatabase } from '#support/postgres/postgres-server.js';
import {
  addressOn,
  defaults,
  newLeaseDatabase,
  openAdvisoryOn,
  openStoreOn,
  type StoreChanges,
} from '#support/postgres/postgres-stores.js';
import { startServer } from '#support/server-process.js';
import { adoptEntry, grantee } from '#support/stores/store-entries.js';
import { StoreOperations } from '#support/stores/store-operations.js';
import { TcpProxy } from '#support/tcp-proxy.js';
import { systemClock } from '../../../server/src/process/system-clock.js';
import { checkCanGrant } from '../../../server/src/store/postgres/dry-run.js';

const BEFORE_EXPIRY_MS = 20_000;
const SMALL_POOL = { connections: 2, callDeadlineMs: 300 };

describe('a PostgreSQL that is slow or stalled', () => {
  const cleanups: (() => Promise<unknown>)[] = [];
  let server: PostgresServer;
  let database: TestDatabase;

  before(async () => {
    server = await PostgresServer.start();
  });
  after(() => server.stop());
  beforeEach(async () => {
    database = await newLeaseDatabase(server);
  });
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
    await database.stop();
  });

  async function open(changes: StoreChanges): Promise<StoreOperations> {
    const store = await openStoreOn(database, changes);
    cleanups.push(() => store.close());
    return new StoreOperations(() => store);
  }

  async function startProxy(): Promise<{ proxy: TcpProxy; port: number }> {
    const proxy = await TcpProxy.start(`127.0.0.1:${server.port}`);
    cleanups.push(() => proxy.stop());
    return { proxy, port: Number(proxy.address.split(':')[1]) };
  }

  /** Returns an address with a second host, which answers only once its proxy is healed. */
  async function withSilentHost() {
    const { proxy, port } = await startProxy();
    proxy.treat('up', { kind: 'hold' });
    const address = addressOn(database);
    return { proxy, address: { ...address, hosts: [...address.hosts, { host: '127.0.0.1', port }] } };
  }

  async function backends(condition = 'true'): Promise<readonly number[]> {
    const text = `select pid from pg_stat_activity where usename = 'holdfast' and ${condition}`;
    return (await database.client.query(text)).rows.map(({ pid }) => pid);
  }

  async function lockTable(): Promise<void> {
    const admin = await server.client(database.name);
    cleanups.push(() => admin.end());
    await admin.query('begin; lock table holdfast.leases');
  }

  async function loseStandby(): Promise<void> {
    const set = async (names: string): Promise<void> => {
      await database.client.query(`alter system set synchronous_standby_names = '${names}'`);
      await database.client.query('select pg_reload_conf()');
    };
    cleanups.push(() => set(''));
    await set('missing');
  }

  const recovers = (on: StoreOperations): Promise<unknown> =>
    eventually(BEFORE_EXPIRY_MS, 'a grant', async () => {
      return (await on.acquire('after', grantee('h'))).kind !== 'unavailable' || undefined;
    });

  for (const [what, stall, isPooled] of [
    ['a synchronous standby is missing', loseStandby, false],
    ['a table is locked behind PgBouncer', lockTable, true],
  ] as const) {
    it(`keeps no backends of timed-out calls, and fails the check, while ${what}`, async () => {
      const bouncer = isPooled ? await startPgBouncer(server, 20) : undefined;
      cleanups.push(async () => bouncer?.stop());
      const on = await open({ ...SMALL_POOL, port: bouncer?.port ?? server.port });
      await stall();
      const cancelled = (): number => server.log.split('due to user request').length;
      const before = cancelled();
      let calls = 0;
      await eventually(BEFORE_EXPIRY_MS, 'more timeouts than connections', async () => {
        calls += 1;
        await on.acquire(`name ${calls}`, grantee('h'));
        expect(await backends(`wait_event in ('SyncRep', 'relation')`)).to.have.length.at.most(SMALL_POOL.connections);
        return cancelled() >= before + 4 || undefined;
      });
      const check = checkCanGrant({ ...defaults(''), address: addressOn(database), callDeadlineMs: 1_000 });
      expect(await check.catch(String)).to.include('test write failed');
      await cleanups.pop()?.();
      await recovers(on);
    });
  }

  it('makes an idle server unready while commits wait, names the cause, and finds out when they complete', async () => {
    const flags = [...postgresFlags(database.url), '--postgres-deadline', '1s', '--http-listen', '127.0.0.1:0'];
    const replica = await startServer({ args: flags });
    cleanups.push(() => replica.kill());
    const answers = (status: number): Promise<unknown> =>
      eventually(BEFORE_EXPIRY_MS, `/readyz to answer ${status}`, async () => {
        return (await fetch(`${replica.httpUrl}/readyz`)).status === status || undefined;
      });
    const store = await openStoreOn(database, { callDeadlineMs: 1_000 });
    cleanups.push(() => store.close());
    await answers(200);

    await loseStandby();
    const waitsFor = await eventually(
      BEFORE_EXPIRY_MS,
      'a cause',
      () => store.nodes.report()[0]?.commitStall?.waitsFor,
    );
    expect(waitsFor).to.equal(`a synchronous standby (synchronous_standby_names is 'missing')`);
    expect(store.nodes.blockingReason()).to.equal(`commits wait for ${waitsFor}`);
    await answers(503);
    await cleanups.pop()?.();
    await answers(200);
  });

  it('tells an idle server what would stop a grant, and leaves that server ready', async () => {
    const store = await openStoreOn(database);
    cleanups.push(() => store.close());
    const reports = (reason: string | undefined): Promise<unknown> =>
      eventually(BEFORE_EXPIRY_MS, reason ?? 'recovery', () => store.nodes.blockingReason() === reason || undefined);
    for (const [harm, repair, reason] of [
      [
        'begin; lock table holdfast.leases in share mode',
        'rollback',
        'another session has locked the table holdfast.leases',
      ],
      ['begin; lock table holdfast.floors', 'rollback', 'another session has locked the table holdfast.floors'],
      [
        'revoke insert on holdfast.leases from holdfast',
        'grant insert on holdfast.leases to holdfast',
        'permission denied for table leases',
      ],
    ] as const) {
      await database.client.query(harm);
      await reports(reason);
      expect(store.nodes.canExtend()).to.equal(true);
      await database.client.query(repair);
    }
    await reports(undefined);
    await database.client.query('alter table holdfast.commits add check (false) not valid');
    await eventually(
      BEFORE_EXPIRY_MS,
      'a refused write',
      () => store.nodes.blockingReason()?.match(/^writes fail/)?.[0],
    );
  });

  it('is not given a replacement for a backend that cannot be cancelled', async () => {
    const on = await open({ ...SMALL_POOL, connections: 1 });
    const frozen = await backends();
    for (const pid of frozen) process.kill(pid, 'SIGSTOP');
    cleanups.push(async () => frozen.map((pid) => process.kill(pid, 'SIGCONT')));
    await eventually(BEFORE_EXPIRY_MS, 'the refusal', async () => {
      const answer = await on.acquire('a', grantee('h'));
      expect(answer.kind).to.equal('unavailable');
      return JSON.stringify(answer).includes('database stalled') || undefined;
    });
    await cleanups.pop()?.();
    await recovers(on);
  });

  it('gets no extension from a server that stalled, until every host was checked again (S1)', async () => {
    const { proxy, port } = await startProxy();
    const address = addressOn(database);
    let stalledMs = 0;
    const on = await open({
      address: { ...address, hosts: [...address.hosts, { host: '127.0.0.1', port }] },
      clock: { ...systemClock, wallMs: () => systemClock.wallMs() + stalledMs },
    });
    const token = await on.granted('a', grantee('h', { ttlMs: 60_000 }));
    proxy.treat('up', { kind: 'hold' });
    cleanups.push(async () => proxy.heal());
    stalledMs = 3_000;
    expect(await on.extend('a', 'h', token)).to.equal('renewed');
    expect(proxy.hasBufferedBytes, 'the other host was asked first').to.equal(true);
  });

  it('gets extensions but no grant from a new server, until every host has answered (S1)', async () => {
    const long = grantee('h', { ttlMs: 60_000 });
    const token = await (await open({})).granted('a', long);
    const { proxy, address } = await withSilentHost();
    const on = await open({ address, callDeadlineMs: 60_000 });
    cleanups.push(async () => proxy.heal());
    const handOff = on.handOff('a', { secret: 'h', token }, grantee('x'));
    for (const answer of await Promise.all([handOff, on.acquire('a', long), on.acquire('b', grantee('x'))])) {
      expect(answer).to.have.property('message').that.includes(`${proxy.address} has not answered yet`);
    }
    const adoption = adoptEntry('a', ['h'], token, long);
    const adopted = await on.batch.adopt([{ ...adoption, delivers: true }, adoption]);
    expect(adopted.map(({ kind }) => kind)).to.deep.equal(['lost', 'adopted']);
    expect(await on.extend('a', 'h', token)).to.equal('renewed');
    proxy.heal();
    await recovers(on);
  });

  it('gets grants from a new server once the login at a silent host has timed out', async () => {
    const on = await open({ address: (await withSilentHost()).address, callDeadlineMs: 1_500 });
    await recovers(on);
    expect(await on.acquire('a', grantee('x'))).to.include({ kind: 'granted' });
  });

  it('finds all lease connections of a quiet server open, also after some have ended', async () => {
    await open({ connections: 6 });
    const fills = (condition?: string) =>
      eventually(BEFORE_EXPIRY_MS, 'a full pool', async () => {
        const found = await backends(condition);
        return found.length >= 6 ? found : undefined;
      });
    const ended = (await fills()).slice(0, 2);
    await database.client.query(`select pg_terminate_backend(unnest(array[${ended}]))`);
    expect(await fills(`pid not in (${ended})`)).to.have.length(6);
  });

  it('is named by the log and the doctor while it is slow', async () => {
    const { proxy, port } = await startProxy();
    const replica = await startServer({ args: postgresFlags(database.url.replace(`:${server.port}`, `:${port}`)) });
    cleanups.push(() => replica.kill());
    const doctor = async (): Promise<string> => (await runHoldfast(['doctor', '--server', replica.address])).stdout;
    proxy.treat('up', { kind: 'delay', ms: 600 });
    await replica.logged(({ event }) => event === 'postgres_too_slow');
    expect(await doctor()).to.match(/postgres: takes \d+ ms to answer, which is too slow/);
    proxy.heal();
    await eventually(BEFORE_EXPIRY_MS, 'recovery', async () => !(await doctor()).includes('too slow') || undefined);
  });

  it('grants although every call is delayed', async () => {
    const { proxy, port } = await startProxy();
    const on = await open({ port });
    proxy.treat('up', { kind: 'delay', ms: 200 });
    await on.granted('a', grantee('h'));
    proxy.heal();
  });

  it('withholds a delayed grant for as long as a jump of its clock may have cut a lease short (S1)', async () => {
    const { proxy, port } = await startProxy();
    let jumpMs = 0;
    const nowMs = (): number => systemClock.nowMs() - jumpMs;
    // Without periodic heartbeats the grant meets the jump first.
    const after: typeof systemClock.after = (ms, run) => systemClock.after(ms, ms === 1_000 ? () => undefined : run);
    const on = await open({ port, callDeadlineMs: 2_000, clock: { ...systemClock, nowMs, after }, sinceBootMs: nowMs });
    proxy.treat('up', { kind: 'delay', ms: 200 });
    await on.granted('a', grantee('h'));
    proxy.heal();
    jumpMs = 1_000;
    const askedAtMs = nowMs();
    await on.granted('b', grantee('h'));
    expect(nowMs() - askedAtMs).to.be.at.least(jumpMs);
  });

  it('keeps advisory locks despite an idle timeout, and frees them after the TTL of a silent server (L3)', async () => {
    await database.client.query(`alter database ${database.name} set idle_session_timeout = 500`);
    const { proxy, port } = await startProxy();
    const store = await openAdvisoryOn(database, { port, maxTtlMs: 1_000, callDeadlineMs: 1_000 });
    cleanups.push(() => store.close());
    await new StoreOperations(() => store).granted('a', grantee('h', { ttlMs: 60_000 }));
    const holds = `pid in (select pid from pg_locks where locktype = 'advisory')`;
    await eventually(BEFORE_EXPIRY_MS, 'a ping', async () => {
      return (await backends(`${holds} and query_start > backend_start + interval '1 s'`))[0];
    });
    proxy.treat('up', { kind: 'hold' });
    await eventually(
      BEFORE_EXPIRY_MS,
      'the end of the lock',
      async () => (await backends(holds)).length === 0 || undefined,
    );
  });
});
