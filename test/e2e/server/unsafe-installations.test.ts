import { randomUUID } from 'node:crypto';
import { cpSync, existsSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, connect } from '@holdfast/client';
import { startServer as startInProcess } from '@holdfast/server';
import { expect } from 'chai';
import { Child } from '#support/child.js';
import { eventually, PATIENCE_MS, within } from '#support/deadline.js';
import { declareNewCluster } from '#support/declare-cluster.js';
import { Deployment, redisFlags } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { PostgresServer } from '#support/postgres/postgres-server.js';
import { type RedisServer, startRedis } from '#support/redis-server.js';
import { itWith, PREVIOUS_RELEASE, V0_16 } from '#support/releases.js';
import { ANY_PORTS, canGrant, runServer, type ServerProcess } from '#support/server-process.js';
import { TcpProxy } from '#support/tcp-proxy.js';
import { LockCaller } from '#support/wire/lock-caller.js';
import { ONLY_ASYNCHRONOUS_STANDBYS } from '../../../server/src/store/postgres/asynchronous-standbys.js';

type Variables = Readonly<Record<string, string>>;

const SHORT_PAUSES = ['--max-ttl', '4s', '--default-ttl', '4s'];

describe('an installation that is known to be unsafe', () => {
  /** Owns the servers and stores. Each server names its store in its own flags. */
  let deployment: Deployment;
  beforeEach(() => {
    deployment = new Deployment({ store: 'embedded' });
  });
  afterEach(() => deployment.stop());

  async function expectRefusal(args: readonly string[], choice: string, commands = [[], ['--check']]): Promise<void> {
    for (const command of commands) {
      const { code, stderr } = await runServer({ args: [...command, ...ANY_PORTS, ...args] });
      expect(stderr, `${command}`).to.include(`${choice}=true`).and.not.include('"ready"');
      expect(code, `${command}`).to.equal(3);
    }
  }

  async function clientOf({ address }: Pick<ServerProcess, 'address'>): Promise<Client> {
    const client = await connect(address);
    deployment.own({ stop: () => client.close() });
    return client;
  }

  /** Stops a server, and starts another at its address. */
  async function restart(server: ServerProcess, args: readonly string[], env: Variables = {}): Promise<ServerProcess> {
    await server.kill('SIGTERM');
    return deployment.launch({ args: [...args, '--listen', server.address], env });
  }

  const doctor = async ({ address }: ServerProcess): Promise<string> =>
    (await runHoldfast(['doctor'], { server: address })).stdout;

  it('is refused with another --intents-url than a running server has, also by --check', async () => {
    const [redis, postgres] = [
      deployment.own(await startRedis()),
      deployment.own(await PostgresServer.start({ durable: true })),
    ];
    const flags = (database: string) => [
      ...redisFlags([redis.url]),
      '--intents-url',
      `postgres://postgres@127.0.0.1:${postgres.port}/${database}`,
    ];
    const first = await deployment.launch({ args: flags('postgres') });
    await declareNewCluster(first.address);
    await (await clientOf(first)).once('payment', {}, () => 'receipt');
    // A check waits only briefly for an answer, which a busy machine can delay.
    const check = await eventually(PATIENCE_MS, 'a failed check', async () => {
      const run = await runServer({ args: ['--check', ...ANY_PORTS, ...flags('template1')] });
      return run.code === 0 ? undefined : run;
    });
    for (const { code, stderr } of [check, await runServer({ args: [...ANY_PORTS, ...flags('template1')] })]) {
      expect(stderr).to.include('record databases differ');
      expect(code).to.equal(3);
    }
    expect(await runServer({ args: ['--check', ...ANY_PORTS, ...flags('postgres')] })).to.include({ code: 0 });
    const second = await deployment.launch({ args: flags('postgres') });
    expect(await (await clientOf(second)).once('payment', {}, () => 'another')).to.include({ result: 'receipt' });
  });

  it('pays nothing in another --intents-url that answers only after the start (timed)', async () => {
    const [redis, postgres] = [
      deployment.own(await startRedis()),
      deployment.own(await PostgresServer.start({ durable: true })),
    ];
    const flags = (address: string) => [...redisFlags([redis.url]), '--intents-url', `postgres://postgres@${address}`];
    const first = await deployment.launch({ args: flags(`127.0.0.1:${postgres.port}/postgres`) });
    await declareNewCluster(first.address);
    await (await clientOf(first)).once('payment', {}, () => 'receipt');
    const proxy = deployment.own(await TcpProxy.start(`127.0.0.1:${postgres.port}`));
    proxy.cut(true);
    const [redisNodes, intentsUrl] = [`redis-1=${redis.url}`, `postgres://postgres@${proxy.address}/template1`];
    await using late = await startInProcess({
      store: 'redlock',
      redisNodes,
      intentsUrl,
      listen: '127.0.0.1:0',
      httpListen: '127.0.0.1:0',
      metricsListen: 'off',
    });
    proxy.heal();
    const lease = await (await clientOf(late)).acquire('intent:payment');
    lease.ignoreLoss();
    // A client's `once` would keep retrying at the stopped server after the test.
    const attempt = { key: 'payment', leaseId: lease.id, token: String(lease.token) };
    const request = { method: 'POST', headers: { 'content-type': 'application/json' } };
    const url = `${late.httpUrl}/holdfast.v1.IdempotencyService/Begin`;
    const begin = (): Promise<unknown> =>
      fetch(url, { ...request, body: JSON.stringify({ attempt }) }).then(
        ({ ok }) => (ok ? 'begun' : undefined),
        () => late.stopped,
      );
    expect(String(await eventually(PATIENCE_MS, 'the refusal', begin))).to.include('record databases differ');
  });

  describe('on the embedded store', () => {
    let folder: string;
    beforeEach(() => {
      folder = mkdtempSync(join(tmpdir(), 'holdfast-installation-'));
      deployment.own({ stop: () => rmSync(folder, { recursive: true }) });
    });
    const directory = (name: string): readonly string[] => ['--data-dir', join(folder, name)];

    it('is refused without its store, and needs no choice when the volume is back (S1)', async () => {
      const args = [...directory('data'), '--insecure'];
      await expectRefusal(args, 'HOLDFAST_CREATE_STORE');
      expect(existsSync(join(folder, 'data'))).to.equal(false);
      const first = await deployment.launch({ args, env: { HOLDFAST_CREATE_STORE: 'true' } });
      await (await clientOf(first)).once('payment', {}, () => 'receipt');
      await first.kill('SIGTERM');
      renameSync(join(folder, 'data'), join(folder, 'mounted'));
      const moved = [...directory('mounted'), '--insecure'];
      const second = await deployment.launch({ args: moved, env: { HOLDFAST_CREATE_STORE: 'false' } });
      expect(second.logs.map(({ event }) => event)).not.to.include('grants_paused');
      expect(await (await clientOf(second)).once('payment', {}, () => 'twice')).to.include({ replayed: true });
    });

    it('is refused in an application, with the name of the option', async () => {
      const options = { listen: '127.0.0.1:0', metricsListen: 'off', dataDir: folder, insecure: true };
      expect(await startInProcess(options).catch(String)).to.match(/no store in .* set createStore: true$/);
    });

    it('grants nothing on a copy for --max-ttl, but keeps and releases the leases that the copy has (S1)', async () => {
      const first = await deployment.launch({ args: directory('data') });
      const client = await clientOf(first);
      const lease = await client.acquire('leader');
      await first.kill('SIGTERM');
      cpSync(join(folder, 'data'), join(folder, 'copy'), { recursive: true });
      const check = await runServer({ args: ['--check', ...ANY_PORTS, ...directory('copy')] });
      expect(check).to.include({ code: 0 }).and.have.property('stdout').that.includes('the directory is a copy');
      const second = await restart(first, [...directory('copy'), '--max-ttl', '30s']);
      await lease.extend();
      const other = await clientOf(second);
      const waiting = other.acquire('leader', { waitMs: 2_000 }).catch(({ code }) => code);
      expect(await other.tryAcquire('free').catch(String)).to.include('that this copy of the data directory may lack');
      await lease.release();
      expect(await waiting).to.be.a('string');
      expect((await runHoldfast(['ls'], { server: second.address })).stdout).not.to.include('leader');
    });

    it('confirms no unary lock on a copy, also after a restart and after the pause (S1)', async () => {
      const first = await deployment.launch({ args: directory('data') });
      const locks = [
        { names: ['one'] },
        { names: ['left', 'right'] },
        { names: [], shared_names: ['read'] },
        { names: [], permit: { name: 'pool', of: 2 } },
      ].map((lock) => ({ ...lock, key: randomUUID(), ttl_ms: 60_000 }));
      async function callAll({ address }: ServerProcess, method: 'Acquire' | 'Extend') {
        const caller = new LockCaller(address);
        const answers = await Promise.all(locks.map((lock) => caller.call(method, lock)));
        caller.close();
        return answers.map((answer) => (answer['token'] === undefined ? answer.reason : 'held'));
      }
      const all = (answer: string) => locks.map(() => answer);
      expect(await callAll(first, 'Acquire')).to.deep.equal(all('held'));
      let server = await restart(first, directory('data'));
      expect(await callAll(server, 'Extend')).to.deep.equal(all('held'));
      await server.kill('SIGTERM');
      cpSync(join(folder, 'data'), join(folder, 'copy'), { recursive: true });
      for (const start of ['first', 'second']) {
        server = await deployment.launch({ args: directory('copy') });
        expect(await callAll(server, 'Extend'), start).to.deep.equal(all('LEASE_LOST'));
        expect(await callAll(server, 'Acquire'), start).not.to.include('held');
        await server.kill('SIGKILL');
      }
      // The leases of the copy outlast this pause.
      server = await deployment.launch({ args: [...directory('copy'), '--max-ttl', '1s', '--default-ttl', '1s'] });
      await (await (await clientOf(server)).acquire('free')).release();
      server = await restart(server, directory('copy'));
      expect(server.logs.map(({ event }) => event)).not.to.include('grants_paused');
      expect(await callAll(server, 'Extend')).to.deep.equal(all('LEASE_LOST'));
      expect(await (await clientOf(server)).tryAcquire('one')).to.equal(undefined);
    });
  });

  describe('on PostgreSQL', () => {
    const CHOICE = 'HOLDFAST_POSTGRES_ASYNCHRONOUS_STANDBYS';
    let primary: PostgresServer;
    beforeEach(async () => {
      primary = deployment.own(await PostgresServer.start({ durable: true }));
      await sql('create role app login; grant create on database postgres to app');
    });

    async function sql(text: string, host = primary): Promise<readonly Record<string, string>[]> {
      const client = await host.client();
      return (await client.query(text).finally(() => client.end())).rows;
    }
    const until = (text: string, host = primary) =>
      eventually(PATIENCE_MS, text, async () => (await sql(text, host))[0]);

    async function addStandby(): Promise<PostgresServer> {
      const standby = deployment.own(await primary.startStandby());
      await until(`select from pg_stat_replication where state = 'streaming'`);
      return standby;
    }

    /** Returns the flags of a server that keeps its records in the database at that port. */
    async function flagsFor(store: 'postgres' | 'redis', port = primary.port): Promise<readonly string[]> {
      const url = `postgres://app@127.0.0.1:${port}/postgres`;
      if (store === 'postgres') return ['--store', 'postgres', '--postgres-url', url];
      return [...redisFlags([deployment.own(await startRedis()).url]), '--intents-url', url];
    }

    /** Resolves when the server has logged in twice more, which only its watch of the address does. */
    async function watched(): Promise<void> {
      await sql(`alter system set log_connections = on`);
      await sql('select pg_reload_conf()');
      const logins = (): number => primary.log.split('connection authorized: user=app').length;
      const before = logins();
      await eventually(PATIENCE_MS, 'new logins', async () => logins() >= before + 2 || undefined);
    }

    itWith(V0_16, 'stops an upgrade before its migration', async () => {
      const args = await flagsFor('postgres');
      const old = await deployment.launch({ args, program: V0_16.program });
      await canGrant(old);
      await old.kill('SIGTERM');
      await addStandby();
      await expectRefusal(args, CHOICE, [[], ['--check'], ['migrate'], ['migrate', '--print']]);
      const [schema] = await sql('select max(version) from holdfast.migrations');
      expect(schema).to.deep.equal({ max: V0_16.schema });
    });

    it('is refused until the risk is accepted, and then at no restart or rollback', async () => {
      const args = await flagsFor('postgres');
      await addStandby();
      await expectRefusal(args, CHOICE, [[], ['--check'], ['migrate']]);
      const accepting = await deployment.launch({ args, env: { [CHOICE]: 'true' } });
      const lease = await (await clientOf(accepting)).acquire('leader');
      await canGrant(accepting);
      expect(await doctor(accepting)).to.match(/^note +postgres: has only asynchronous standbys/m);
      await canGrant(await restart(accepting, args));
      await canGrant(await deployment.launch({ args, program: PREVIOUS_RELEASE.program }));
      await lease.extend();
    });

    it('is refused for --intents-url, also if the database answers only after the start', async () => {
      await addStandby();
      const proxy = deployment.own(await TcpProxy.start(`127.0.0.1:${primary.port}`));
      const args = await flagsFor('redis', Number(proxy.address.split(':')[1]));
      await expectRefusal(args, CHOICE, [[], ['--check'], ['migrate']]);
      proxy.cut(true);
      const late = await deployment.launch({ args });
      proxy.heal();
      expect(await within(PATIENCE_MS, 'the exit', late.ended)).to.include({ code: 3 });
      const accepting = await deployment.launch({ args, env: { [CHOICE]: 'true' } });
      expect(await doctor(accepting)).to.match(/^note +--intents-url: has only asynchronous standbys/m);
    });

    it('keeps a running server through a later standby, refused logins and a lost schema', async () => {
      const server = await deployment.launch({ args: await flagsFor('postgres') });
      const lease = await (await clientOf(server)).acquire('leader');
      const [definition] = await sql(`select prosrc from pg_proc where proname = 'has_asynchronous_standby'`);
      expect(definition?.['prosrc']?.replace(/\s+/g, ' ')).to.include(ONLY_ASYNCHRONOUS_STANDBYS.replace(/\s+/g, ' '));
      await addStandby();
      await watched();
      await sql('alter role app nologin');
      await eventually(PATIENCE_MS, 'a refused login', async () => /not permitted to log in/.exec(primary.log)?.[0]);
      await lease.extend();
      expect(server.logs.map(({ event }) => event)).not.to.include('node_down');
      await sql('alter role app login; drop schema holdfast cascade');
      await until(`select from pg_namespace where nspname = 'holdfast'`);
    });

    for (const store of ['postgres', 'redis'] as const) {
      it(`follows the database's address to a promoted standby, with locks on ${store} (S1)`, async () => {
        const proxy = deployment.own(await TcpProxy.start(`127.0.0.1:${primary.port}`));
        await deployment.launch({ args: await flagsFor(store, Number(proxy.address.split(':')[1])) });
        await until(`select from pg_namespace where nspname = 'holdfast'`);
        const standby = await addStandby();
        await watched();
        await standby.promote();
        proxy.redirect(standby.port);
        await until(`select where not exists (select from pg_stat_activity where usename = 'app')`);
        await until(`select from pg_stat_activity where usename = 'app' having count(*) > 0`, standby);
      });
    }

    it('leaves a primary in a smart shutdown (S1)', async () => {
      const server = await deployment.launch({ args: await flagsFor('postgres') });
      await canGrant(server);
      await addStandby();
      process.kill(primary.pid, 'SIGTERM');
      expect(await server.logged(({ event }) => event === 'node_down'))
        .to.have.property('cause')
        .that.includes('shutting down');
    });
  });

  describe('on a single Redis node', () => {
    const CHOICE = 'HOLDFAST_REDIS_REPLICA_NEVER_PROMOTED';
    let node: RedisServer;
    let args: readonly string[];
    beforeEach(async () => {
      node = deployment.own(await startRedis({ directives: [['repl-diskless-sync-delay', '0']] }));
      args = [...redisFlags([node.url]), ...SHORT_PAUSES, '--redis-window', '1s'];
    });

    const listed = (pattern: RegExp) =>
      eventually(PATIENCE_MS, `${pattern}`, async () => pattern.exec(await node.client.info())?.[0]);
    async function addReplica(): Promise<void> {
      deployment.own(await startRedis({ directives: [['replicaof', '127.0.0.1', String(node.port)]] }));
      await listed(/state=online/);
    }

    it('is refused with a replica, also if Redis answers only after the start (S1)', async () => {
      await addReplica();
      await expectRefusal(args, CHOICE);
      const options = {
        listen: '127.0.0.1:0',
        metricsListen: 'off',
        store: 'redlock',
        maxTtl: '4s',
        defaultTtl: '4s',
        redisNodes: `a=${node.url}`,
      } as const;
      expect(await startInProcess(options).catch(String)).to.include('redisReplicaNeverPromoted: true');
      const proxy = deployment.own(await TcpProxy.start(`127.0.0.1:${node.port}`));
      proxy.cut(true);
      const late = await deployment.launch({ args: [...args, ...redisFlags([`redis://${proxy.address}`])] });
      proxy.heal();
      expect(await within(PATIENCE_MS, 'the exit', late.ended)).to.include({ code: 3 });
      await canGrant(await deployment.launch({ args, env: { [CHOICE]: 'true' } }));
    });

    it('starts during a backup, and only warns of a later replica, through restarts of the server and Redis', async () => {
      await node.client.config('SET', 'repl-diskless-sync-delay', '600');
      const backup = new Child(['redis-cli', '-p', String(node.port), '--rdb', join(node.directory, 'backup.rdb')]);
      deployment.own({ stop: () => backup.kill() });
      await listed(/connected_slaves:1/);
      const first = await deployment.launch({ args });
      await runHoldfast(['admin', 'init'], { server: first.address });
      await (await clientOf(first)).using('job', () => undefined);
      await backup.kill();
      await node.client.config('SET', 'repl-diskless-sync-delay', '0');
      await addReplica();
      await expectRefusal(args, CHOICE, [['--check']]);

      await first.kill('SIGTERM');
      await node.client.save();
      await node.restart();
      await listed(/state=online/);
      // The first of these discards the cluster's record, which a restarted node cannot vouch for.
      const [one, other] = [await deployment.launch({ args }), await deployment.launch({ args })];
      await Promise.all([canGrant(one), canGrant(other)]);
      expect(other.logs.map(({ event }) => event)).to.include('single_node_replicated');
      expect(await doctor(other)).to.match(/^warning +redis-1: is the only node and has a replica/m);
    });
  });
});
