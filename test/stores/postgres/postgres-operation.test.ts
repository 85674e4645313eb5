import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { chownSync, statSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { PostgresServer, type TestDatabase } from '#support/postgres/postgres-server.js';
import { addressOn, defaults, newLeaseDatabase, openStoreOn } from '#support/postgres/postgres-stores.js';
import { postgresPrograms } from '#support/postgres/provide-postgres.js';
import { SmallDisk } from '#support/small-disk.js';
import { grantee, resource } from '#support/stores/store-entries.js';
import { expectRising, StoreOperations, tokenOf } from '#support/stores/store-operations.js';
import type { AcquireAnswer } from '../../../server/src/core/ports/index.js';
import { SessionLocks } from '../../../server/src/store/postgres/advisory/session-locks.js';
import { checkRequirements } from '../../../server/src/store/postgres/connection/requirements.js';
import { openPostgresStore } from '../../../server/src/store/postgres/open-postgres-store.js';
import type { PostgresStore } from '../../../server/src/store/postgres/postgres-store.js';
import { onConnection } from '../../../server/src/store/postgres/schema/manual-migration.js';

const LONG = { ttlMs: 20_000 };
/** One crash is enough to lose a commit acknowledged before it was flushed. `make faults` runs more. */
const CRASHES = Number(process.env['CRASHES'] ?? 2);

describe('PostgreSQL outages', () => {
  let disk: SmallDisk;
  let server: PostgresServer;
  let database: TestDatabase;
  let store: PostgresStore;
  let on: StoreOperations;

  before(async () => {
    disk = new SmallDisk(256);
    // Written data survives a process crash, whether or not it was flushed to disk.
    server = await PostgresServer.start({ parent: disk.folder });
    database = await newLeaseDatabase(server);
    // This default must not hide the warning about a commit that was not replicated.
    await database.client.query('alter role holdfast set client_min_messages = error');
  });
  after(async () => {
    await server.stop();
    disk.remove();
  });

  beforeEach(async () => {
    store = await openStoreOn(database, { callDeadlineMs: 1_000, maxTtlMs: 2_000 });
    on = new StoreOperations(() => store);
  });
  afterEach(async () => {
    await store.close();
    await database.clear();
  });

  /** Retries until the lease is granted, as the core does. */
  const granted = (name: string, who: string): Promise<bigint> =>
    eventually(PATIENCE_MS, `a grant of ${name}`, async () => {
      const answer = await on.acquire(name, grantee(who, LONG));
      return answer.kind === 'granted' ? answer.token : undefined;
    });

  /** Resolves when the only call that writes a lease is blocked in its commit. */
  const commits = (): Promise<number> =>
    eventually(PATIENCE_MS, 'a commit under way', async () => {
      const waiting = `wait_event = 'SyncRep' and query not like '%count_commit%'`;
      const { rows } = await database.client.query(`select pid from pg_stat_activity where ${waiting}`);
      return rows[0]?.pid;
    });

  it('F2: leases survive a database crash and tokens rise, without a server restart', async () => {
    const first = await granted('a', 'h');
    await server.halt();
    expect(await on.acquire('b', grantee('x'))).to.include({ kind: 'unavailable' });
    expect(await on.extend('a', 'h', first)).to.equal('unknown');
    expect(store.nodes.report()[0]).to.include({ state: 'unavailable' });
    await server.start();
    await database.reconnect();
    const second = await granted('b', 'x');
    expect(await on.extend('a', 'h', first)).to.equal('renewed');
    expect(await on.release('a', 'h')).to.equal('released');
    expectRising([first, second, await granted('a', 'y')]);
  });

  it('F3: no acknowledged grant is lost when the database is killed repeatedly (S1, S2)', async function () {
    this.timeout(300_000 + CRASHES * 5_000);
    for (let round = 1; round <= CRASHES; round += 1) {
      await granted('warm', `w${round}`);
      await on.release('warm', `w${round}`);
      const find = `select pid from pg_stat_activity where backend_type = 'walwriter'`;
      const [writer] = (await database.client.query(find)).rows;
      const names = Array.from({ length: 20 }, (_, at) => `${round} ${at}`);
      const tokens = await Promise.all(names.map((name) => on.granted(name, grantee(name, LONG))));
      // When one backend dies, PostgreSQL terminates all others and discards shared memory.
      const ended = new Promise((resolve) => database.client.once('end', resolve));
      process.kill(writer.pid, 'SIGKILL');
      // A connection opened before that termination would be killed too.
      await ended;
      await eventually(PATIENCE_MS, 'a restart', () =>
        database.reconnect().then(
          () => true,
          () => undefined,
        ),
      );
      const { rows } = await database.client.query('select token from holdfast.leases where name = any ($1)', [names]);
      expect(rows.map(({ token }) => BigInt(token))).to.have.members(tokens);
    }
  });

  it('F6: the server works with fewer connections than its pool size', async () => {
    await database.client.query('alter role holdfast connection limit 2');
    try {
      const held = await granted('held', 'h');
      const names = Array.from({ length: 200 }, (_, at) => `n${at}`);
      const answers = await Promise.all(
        names.map(async (name, at) => {
          await new Promise((resolve) => setImmediate(resolve));
          // A request for a held resource is denied and occupies no connection while it waits.
          return (await on.acquire(at % 2 === 0 ? name : 'held', grantee(name, LONG))).kind;
        }),
      );
      expect(answers).to.deep.equal(names.map((_, at) => (at % 2 === 0 ? 'granted' : 'held')));
      // Keep calling until well after the server has seen a refused connection.
      const refusals = (): number => server.log.split('too many connections for role').length - 1;
      const before = refusals();
      await eventually(PATIENCE_MS, 'refused connections', async () => {
        const extensions = names.filter((_, at) => at % 2 === 0).map((name) => on.extend(name, 'another', held));
        expect(new Set(await Promise.all(extensions))).to.deep.equal(new Set(['lost']));
        return refusals() >= before + 2 || undefined;
      });
      expect(await on.extend('held', 'h', held)).to.equal('renewed');
    } finally {
      await database.client.query('alter role holdfast connection limit -1');
    }
  });

  for (const [code, name] of [
    ['40001', 'a conflict of transactions'],
    ['40P01', 'a deadlock'],
    ['55P03', 'a lock that was waited for too long'],
  ] as const) {
    it(`F9: a call rolled back by ${name} is retried immediately`, async () => {
      // Count calls with a sequence, because a rollback does not reset it.
      await database.client.query(`create sequence public.calls; grant usage on sequence public.calls to public;
        create function public.undo() returns trigger language plpgsql as $do$ begin
          if nextval('public.calls') = 1 then raise exception 'undone' using errcode = '${code}'; end if; return new;
        end $do$;
        create trigger undo before update on holdfast.leases for each row execute function public.undo()`);
      try {
        await on.granted('a', grantee('h'));
      } finally {
        await database.client.query('drop function public.undo cascade; drop sequence public.calls');
      }
    });
  }

  it('F7: calls to a hung database time out, and a late call grants nothing', async () => {
    await granted('a', 'h');
    const backends = async () =>
      (await database.client.query(`select pid from pg_stat_activity where usename = 'holdfast'`)).rows;
    const connected = await backends();
    server.pause();
    try {
      expect(await on.acquire('b', grantee('x', LONG))).to.include({ kind: 'unavailable' });
      // The postmaster stays paused, so that it cannot cancel the late call before that has run.
      for (const pid of server.pids.slice(1)) process.kill(pid, 'SIGCONT');
      await eventually(PATIENCE_MS, 'the end of the dropped connection', async () => {
        const left = new Set((await backends()).map(({ pid }) => pid));
        return connected.find(({ pid }) => !left.has(pid));
      });
    } finally {
      server.resume();
    }
    await granted('c', 'y');
    const { rows } = await database.client.query(
      `select name from holdfast.leases where expires_at > now() order by 1`,
    );
    expect(rows).to.deep.equal([{ name: 'a' }, { name: 'c' }]);
  });

  it('F7: connections to a silent database time out on every attempt', async () => {
    const silent = createServer().listen(0, '127.0.0.1');
    await once(silent, 'listening');
    const { port } = silent.address() as AddressInfo;
    const sockets: Socket[] = [];
    const twice = new Promise<void>((resolve) => {
      silent.on('connection', (socket) => {
        if (sockets.push(socket) === 2) resolve();
      });
    });
    const down = new Promise<string>((resolve) => {
      const events = { up: unexpected, down: ({ message }: Error) => resolve(message), paused: unexpected };
      const address = addressOn(database, port);
      const unheard = openPostgresStore({
        ...defaults(database.url),
        address,
        callDeadlineMs: 50,
        events: { ...events, unfit: unexpected },
      });
      void twice.then(() => unheard.close());
    });
    expect(await down).to.equal(`127.0.0.1:${port}: it does not answer`);
    await twice;
    for (const socket of sockets) socket.destroy();
    silent.close();
  });

  it('F8: the server disconnects from a read-only database and reconnects when it is writable', async () => {
    // In a larger pool, a second connection may meet the error, and the first then has no reason to close.
    await store.close();
    store = await openStoreOn(database, { callDeadlineMs: 1_000, maxTtlMs: 2_000, connections: 1 });
    await granted('a', 'h');
    const backends = async (): Promise<readonly number[]> => {
      const { rows } = await database.client.query(
        `select pid from pg_stat_activity where usename = 'holdfast' order by backend_start`,
      );
      return rows.map(({ pid }) => pid);
    };
    // The first connection carries the calls. A later one may be a short check that ends by itself.
    const old = (await backends()).slice(0, 1);
    const set = async (value: string): Promise<void> => {
      await database.client.query('set default_transaction_read_only = off');
      await database.client.query(`alter system set default_transaction_read_only = ${value}`);
      await database.client.query('select pg_reload_conf()');
    };
    await set('on');
    await eventually(PATIENCE_MS, 'a refusal', async () => {
      const answer = await on.acquire('b', grantee('x'));
      if (answer.kind === 'granted') await on.release('b', 'x');
      return answer.kind === 'unavailable' || undefined;
    });
    await set('off');
    await granted('c', 'y');
    expect(await backends()).to.not.include.members(old);
  });

  if (SmallDisk.isPossible()) {
    it('F8: a full disk stops new grants until space is freed, and holders keep their leases', async () => {
      const token = await granted('a', 'h');
      disk.fill();
      try {
        const refused = await eventually(PATIENCE_MS, 'a refusal', async () => {
          const names = Array.from({ length: 100 }, () => `${randomUUID()}${'-'.repeat(200)}`);
          const answers = await Promise.all(names.map((name) => on.acquire(name, grantee('x'))));
          return answers.find(({ kind }) => kind !== 'granted');
        });
        expect(refused).to.have.property('kind', 'unavailable');
        expect(refused).to.have.property('message').that.includes('No space left on device');
        expect(await on.extend('a', 'h', token)).to.equal('renewed');
      } finally {
        disk.clear();
      }
      await granted('b', 'y');
    });
  }

  describe('with the synchronous standby missing', () => {
    const set = async (value: string): Promise<void> => {
      await database.client.query('set synchronous_commit = local');
      await database.client.query(`alter system set synchronous_standby_names = '${value}'`);
      await database.client.query('select pg_reload_conf()');
    };
    let asked: Promise<AcquireAnswer>;
    beforeEach(async () => {
      await set('nobody');
      // The reload is asynchronous: commit in a loop until a commit waits.
      const probe = await server.client();
      const ended = (async () => {
        for (;;) await probe.query(`select pg_logical_emit_message(true, 'probe', '')`);
      })().catch(() => probe.end());
      await database.client.query(`select pg_terminate_backend(${await commits()}, ${PATIENCE_MS})`);
      await ended;
      asked = on.acquire('a', grantee('h', LONG));
    });
    afterEach(() => set(''));

    async function expectDoubt(end: 'cancel' | 'terminate'): Promise<void> {
      await database.client.query(`select pg_${end}_backend(${await commits()})`);
      expect(await asked).to.include({ kind: 'unavailable' });
      await set('');
      const again = await eventually(PATIENCE_MS, 'an answer', async () => {
        const answer = await on.acquire('a', grantee('h', LONG));
        return answer.kind === 'unavailable' ? undefined : answer;
      });
      expect(again).to.include({ kind: 'mine' });
    }

    it('the session of the advisory locks still locks a new name, instead of timing out', async () => {
      const locks = new SessionLocks({
        ...defaults(database.url),
        address: addressOn(database),
        ...{ keys: 'registry', deadlineMs: 5_000, longestMs: LONG.ttlMs },
        verify: (connection) => checkRequirements(connection, { withoutFsync: true }),
        lost: () => undefined,
      });
      const result = await new Promise((resolve) => locks.take([resource('new')], resolve));
      await locks.close();
      expect(result).to.equal('locked');
    });

    it('a cancelled commit wait is not reported as a grant, and a retry finds the lease (S6)', () =>
      expectDoubt('cancel'));

    it('F11: a commit cut off by a disconnect is not reported as a grant, and a retry finds the lease (S6)', () =>
      expectDoubt('terminate'));
  });

  it('F4: leases survive a failover, and grants pause until any lost leases have expired', async () => {
    const standby = await server.startStandby();
    const hosts = [server, standby].map(({ port }) => ({ host: '127.0.0.1', port }));
    const tls = { mode: 'prefer', ca: undefined, cert: undefined, key: undefined } as const;
    const address = { hosts, user: 'holdfast', password: undefined, database: database.name, tls };
    const both = await openStoreOn(database, { address, maxTtlMs: 2_000 });
    const through = new StoreOperations(() => both);
    try {
      const token = tokenOf(await through.acquire('a', grantee('h', LONG)));
      const follower = await standby.client(database.name);
      await eventually(PATIENCE_MS, 'the lease on the standby', async () => {
        const { rowCount } = await follower.query(`select from holdfast.leases where name = 'a'`);
        return rowCount === 1 || undefined;
      });
      await follower.end();
      await server.halt();
      await standby.promote();
      await eventually(PATIENCE_MS, 'the pause', () => both.nodes.report()[0]?.state === 'quarantined' || undefined);
      expect(await through.extend('a', 'h', token, 20_000)).to.equal('unknown');
      const refusal = await through.acquire('b', grantee('x'));
      expect(refusal.kind === 'unavailable' && refusal.message).to.match(/nothing is granted for another [456] s$/);
      const renewed = await eventually(PATIENCE_MS, 'an extension', async () => {
        const answer = await through.extend('a', 'h', token, 20_000);
        return answer === 'unknown' ? undefined : answer;
      });
      expect(renewed).to.equal('renewed');
      await eventually(PATIENCE_MS, 'a grant', async () => {
        const answer = await through.acquire('b', grantee('x'));
        return answer.kind === 'granted' || undefined;
      });
    } finally {
      await both.close();
      await standby.stop();
      await server.start();
      await database.reconnect();
    }
  });
});

function unexpected(): void {
  throw new Error('nothing answers');
}

describe('a PostgreSQL near the wraparound of its transaction ids', () => {
  let server: PostgresServer;
  after(() => server.stop());

  it('grants despite its warnings, while any other warning leaves a commit in doubt', async () => {
    server = await PostgresServer.start({ settings: ['wal_level=logical'] });
    const database = await newLeaseDatabase(server);
    // The slot keeps vacuum from ending the warnings.
    await database.client.query(`select pg_create_logical_replication_slot('unused', 'pgoutput')`);
    await server.halt('fast');
    // Each file of pg_xact has the states of 2^20 transactions. This one begins 17 million before the wraparound.
    const cwd = join(server.directory, 'data');
    const { uid, gid } = statSync(cwd);
    writeFileSync(join(cwd, 'pg_xact/07F0'), Buffer.alloc(2 ** 18));
    chownSync(join(cwd, 'pg_xact/07F0'), uid, gid);
    execFileSync(join(postgresPrograms(), 'pg_resetwal'), ['-x', '0x7F000000', '.'], { cwd, uid, gid });
    await server.start();
    await database.reconnect();

    const options = { ...defaults(database.url), address: addressOn(database) };
    const ask = (text: string) => onConnection(options, (connection) => connection.ask({ text, values: [] }));
    await ask('select pg_current_xact_id()');
    const warned = once(database.client, 'notice');
    await database.client.query('select pg_current_xact_id()');
    expect((await warned)[0].message).to.include('must be vacuumed');
    const other = `do $$ begin raise warning 'other'; perform pg_current_xact_id(); end $$`;
    expect(await ask(other).catch(String)).to.include('in doubt: other');
    const store = await openStoreOn(database);
    await new StoreOperations(() => store).granted('a', grantee('h')).finally(() => store.close());
    await database.client.end();
  });
});
