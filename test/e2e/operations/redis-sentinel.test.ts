import { randomUUID } from 'node:crypto';
import { copyFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as elapsed } from 'node:timers/promises';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { declareNewCluster } from '#support/declare-cluster.js';
import { Deployment, type DeploymentConfig, numbered, redisFlags } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { pageText } from '#support/markdown-blocks.js';
import { makeCertificates } from '#support/redis-certificates.js';
import { RedisGroup } from '#support/redis-group.js';
import { startRedis } from '#support/redis-server.js';
import { itWith, PREVIOUS_RELEASE, V0_8 } from '#support/releases.js';
import { ANY_PORTS, canGrant, runServer, type ServerProcess, startServer } from '#support/server-process.js';
import { WallClock } from '#support/wall-clock.js';
import { LockCaller } from '#support/wire/lock-caller.js';
import { nodeKeys } from '../../../server/src/store/redlock/node/node-keys.js';

/** Makes a pause last about seven seconds. */
const SHORT = ['--max-ttl', '3s', '--default-ttl', '3s', '--redis-window', '1s'];

describe('Redis with Sentinel', () => {
  const cleanUps: (() => unknown)[] = [];
  afterEach(async () => {
    for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
  });

  async function started<T extends { stop(): Promise<unknown> }>(starting: Promise<T>): Promise<T> {
    const part = await starting;
    cleanUps.push(() => part.stop());
    return part;
  }
  const deploy = (config: Partial<DeploymentConfig>) =>
    started(new Deployment({ store: 'redis', group: {}, cluster: 'default', ...config }).start());
  const holdfast = ({ address }: ServerProcess, ...args: readonly string[]) => runHoldfast(args, { server: address });
  const check = (args: readonly string[], env: Readonly<Record<string, string>> = {}) =>
    runServer({ args: ['--store', 'redlock', '--check', ...ANY_PORTS, ...args], env });
  const conflictAt = async (server: ServerProcess) =>
    String((await server.logged(({ event }) => event === 'configuration_conflict'))['cause']);

  async function nextToken({ address }: ServerProcess): Promise<bigint> {
    await using client = await connect(address);
    const attempt = () => client.using('job', { waitMs: 1_000 }, ({ token }) => token).catch(() => undefined);
    return await eventually(PATIENCE_MS, 'a grant', attempt);
  }

  it('keeps every kind of lock through a planned failover, and reports the pause', async () => {
    const ttlMs = 24_000;
    const deployment = await deploy({ servers: 2, args: ['--max-ttl', '24s', '--default-ttl', '24s'] });
    const [first, second] = [deployment.server(1), deployment.server(2)];
    await using holder = await connect(first.address);
    await using rival = await connect(second.address);
    const leases = await Promise.all([
      holder.acquire('leader'),
      holder.acquire('catalog', { mode: 'shared' }),
      holder.acquire({ name: 'pool', of: 1 }),
    ]);
    const caller = new LockCaller(second.address);
    cleanUps.push(() => caller.close());
    const unary = { names: ['unary'], key: randomUUID() };
    expect(await caller.call('Acquire', { ...unary, ttl_ms: ttlMs })).to.have.property('token');
    const before = await nextToken(second);
    // WAIT covers only the writes of its own connection and those before them.
    const { client } = await deployment.group.primary();
    await client.set('marker', '1');
    expect(await client.wait(2, PATIENCE_MS)).to.equal(2);

    const primary = await deployment.group.failOver();
    const logged = await first.logged(({ event }) => event === 'redis_failover');
    expect(logged).to.include({ node: 'main', primary: `127.0.0.1:${primary.port}` });
    expect(logged['leftMs']).to.be.greaterThan(ttlMs);
    const [doctor, checked] = await Promise.all([holdfast(first, 'doctor'), check(deployment.flags())]);
    expect(doctor.stdout).to.match(/has had a failover: nothing is granted for another \d+ s/);
    expect(doctor.stdout).to.not.include('two holders');
    expect(checked.stdout).to.include('has had a failover: grants pause for about 29 s');

    // The pause is longer than the TTL, so whatever is held afterwards was extended on the new primary.
    await eventually(PATIENCE_MS, 'the end of the pause', async () => {
      expect((await caller.call('Extend', unary)).code).to.be.oneOf([undefined, 'UNAVAILABLE']);
      await elapsed(500);
      return (
        second.logs.findLast(({ event }) => event === 'granting' || event === 'not_granting')?.event === 'granting' ||
        undefined
      );
    });
    expect((await nextToken(second)) > before).to.equal(true);
    expect(leases.map(({ state }) => state)).to.deep.equal(['held', 'held', 'held']);
    expect(await caller.call('Extend', unary)).to.have.property('valid_ms');
    for (const wanted of ['leader', 'catalog', { name: 'pool', of: 1 }, 'unary']) {
      expect(await rival.tryAcquire(wanted), JSON.stringify(wanted)).to.equal(undefined);
    }
  });

  itWith(V0_8, 'converts a single node of 0.8.0, whose server then grants nothing', async () => {
    const deployment = await deploy({ args: SHORT });
    const single = [...redisFlags([deployment.redis(1).url]), ...SHORT];
    const old = await started(V0_8.startServer({ args: single }));
    await declareNewCluster(old.address);
    await nextToken(old);

    const server = await deployment.launch();
    expect(await conflictAt(server)).to.include('the cluster has --redis-sentinels none');
    const before = await nextToken(old);
    await old.stop();
    expect((await nextToken(server)) > before).to.equal(true);

    const stray = await started(V0_8.startServer({ args: single }));
    await conflictAt(stray);
    expect((await holdfast(stray, 'run', '--wait', '1s', 'job', '--', 'true')).code).to.be.oneOf([69, 75]);
    await nextToken(server);
  });

  it('joins a server of the previous release without a pause, also when the Sentinels restart one at a time', async () => {
    const deployment = await deploy({ args: SHORT });
    const { group } = deployment;
    const old = await started(PREVIOUS_RELEASE.startServer({ args: [...deployment.flags(), ...SHORT] }));
    await declareNewCluster(old.address);
    await nextToken(old);
    const stamp = () => deployment.redis(1).client.get(nodeKeys('default').membership);
    const before = await stamp();
    const server = await deployment.launch();
    await nextToken(server);
    for (const sentinel of group.sentinels) await group.restartSentinel(sentinel, { fromTemplate: true });
    // The servers may use the old Sentinels' answers for three more seconds.
    await elapsed(3_000);
    for (const each of [server, old, await deployment.launch()]) await nextToken(each);
    expect(await stamp())
      .to.be.a('string')
      .and.equal(before);
  });

  it('has separate credentials and TLS files for Sentinels, and rereads them', async () => {
    const [tls, next] = [makeCertificates(), makeCertificates()];
    cleanUps.push(tls.remove, next.remove);
    const [redisUser = '', sentinelUser = ''] = ['redis', 'redis-sentinel'].map(
      (page) => /^user holdfast .*$/m.exec(pageText(`docs/operations/${page}.md`))?.[0],
    );
    const group = await started(
      RedisGroup.start({
        redis: () => ({ password: 'admin', file: [redisUser] }),
        // The Sentinels take TLS from Holdfast, and use plain text towards Redis.
        sentinel: { tls, password: 'admin', file: [sentinelUser, 'tls-replication no'] },
      }),
    );
    const { directory, port } = numbered(group.redises, 1, 'Redis');
    const env = {
      HOLDFAST_REDIS_SENTINELS_FILE: join(directory, 'sentinels'),
      HOLDFAST_REDIS_SENTINEL_GROUP_FILE: join(directory, 'group'),
    };
    const writeLogins = (ofSentinels: string, ofRedis: string): void => {
      const urls = group.sentinels.map(({ url }) => url.replace('//', `//holdfast:${ofSentinels}@`));
      writeFileSync(env.HOLDFAST_REDIS_SENTINELS_FILE, urls.join());
      writeFileSync(env.HOLDFAST_REDIS_SENTINEL_GROUP_FILE, `redis://holdfast:${ofRedis}@main/2`);
    };
    const { ca, cert, key } = tls.files;
    const files = ['--redis-sentinel-ca', ca, '--redis-sentinel-cert', cert, '--redis-sentinel-key', key];
    writeLogins('wrong-secret', 'secret');
    const refusals = await Promise.all([[], files.slice(0, 2), files].map((args) => check(args, env)));
    expect(refusals.map(({ code }) => code)).to.deep.equal([3, 3, 3]);
    expect(refusals[0]?.stdout).to.include('pass the CA certificate with --redis-sentinel-ca');
    expect(refusals[1]?.stdout).to.include('--redis-sentinel-cert and --redis-sentinel-key');
    expect(refusals[2]?.stdout).to.include('refused the password').and.not.include('wrong-secret');

    writeLogins('sentinel-secret', 'secret');
    const shared = await check(['--redis-ca', ca, '--redis-cert', cert, '--redis-key', key], env);
    expect(shared.code, shared.stdout).to.equal(0);
    expect(shared.stdout).to.not.match(/^(warning|error):/m);
    const server = await started(startServer({ args: ['--store', 'redlock', ...SHORT, ...files], env }));
    await declareNewCluster(server.address);
    await canGrant(server);

    writeLogins('second-secret', 'third-secret');
    for (const name of ['ca', 'cert', 'key'] as const) copyFileSync(next.files[name], tls.files[name]);
    for (const { client } of group.redises) {
      await client.call('ACL', 'SETUSER', 'holdfast', 'resetpass', '>third-secret');
      await client.call('CLIENT', 'KILL', 'USER', 'holdfast');
    }
    // A Sentinel takes new certificates only when it starts. The new ones keep the addresses.
    for (const sentinel of group.sentinels) await sentinel.stop();
    const monitor = `sentinel monitor main 127.0.0.1 ${port} 2`;
    const file = [monitor, 'sentinel auth-pass main admin', sentinelUser.replace('sentinel-secret', 'second-secret')];
    await Promise.all(
      group.sentinels.map(({ port }) =>
        started(startRedis({ port, tls: next, password: 'admin', isSentinel: true, file })),
      ),
    );
    // The server may use the old Sentinels' answers for three more seconds.
    await elapsed(3_000);
    await nextToken(server);
    expect(JSON.stringify(server.logs)).to.not.include('secret');
  });

  it('explains mistakes in --check', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'holdfast-clock-'));
    cleanUps.push(() => rmSync(directory, { recursive: true }));
    const clock = new WallClock(directory, 'replica');
    clock.shiftBy(-5_000);
    const { group, urls } = await deploy({
      group: { downAfterMs: 30_000, redis: (number) => (number === 3 ? { env: clock.env } : {}) },
    });
    const [redis, , lagging] = group.redises;
    const [first = ''] = urls;
    const checkGroup = (sentinels: readonly string[], name = 'main') =>
      check(['--redis-sentinels', sentinels.join(), '--redis-sentinel-group', name]);
    const [slow, misnamed, mixed] = await Promise.all([
      checkGroup(urls),
      checkGroup(urls, 'Main'),
      checkGroup([first, first.replace('127.0.0.1', 'localhost'), redis?.url ?? '']),
    ]);
    expect(slow.code).to.equal(0);
    expect(slow.stdout).to.include(`names 127.0.0.1:${redis?.port} in epoch 0`);
    expect(slow.stdout).to.include('down-after-milliseconds 30000').and.include('raise --default-ttl to 73s');
    expect(slow.stdout.match(/replica \S+: its clock is -\d{4} ms/g)).to.have.length(1);
    expect(slow.stdout).to.include(`replica 127.0.0.1:${lagging?.port}: its clock`);
    expect([misnamed.code, mixed.code]).to.deep.equal([3, 3]);
    expect(misnamed.stdout).to.include('monitors no group of this name; check --redis-sentinel-group');
    expect(mixed.stdout).to.include('is the same Sentinel as').and.include('is a Redis server, not a Sentinel');
    expect(mixed.stderr).to.include('no majority of the Sentinels');

    await group.sentinels[2]?.client.call('ACL', 'SETUSER', 'default', '-sentinel|myid');
    await group.redises[1]?.client.config('SET', 'maxmemory-policy', 'volatile-lru');
    await lagging?.client.call('ACL', 'SETUSER', 'default', '-pexpire');
    const denied = await checkGroup(urls);
    expect(denied.stdout).to.include(
      `replica 127.0.0.1:${group.redises[1]?.port}: has the eviction policy volatile-lru`,
    );
    expect(denied.stdout).to.include(`replica 127.0.0.1:${lagging?.port}: denies this user the command pexpire`);
    expect(denied.code).to.equal(0);
    expect(denied.stdout).to.include('the ACL must allow the command sentinel myid');
  });
});
