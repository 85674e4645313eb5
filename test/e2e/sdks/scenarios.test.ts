import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@holdfast/client';
import { expect } from 'chai';
import { PATIENCE_MS } from '#support/deadline.js';
import type { Store } from '#support/deployment.js';
import { FeatureDeployment } from '#support/features/feature-deployment.js';
import { SDKS, SDKS_AND_RELEASED, type Sdk } from '#support/sdks/clients.js';
import type { Job } from '#support/sdks/protocol.js';
import { turnsIn } from '#support/sdks/turns.js';
import { type Endpoint, proxyFor, Worker, withEachSdk } from '#support/sdks/worker.js';
import type { TcpProxy } from '#support/tcp-proxy.js';

/** In seconds. Short enough to outlast in a test, long enough for a busy machine. */
const TTL = 5;

describe('every SDK, with three replicas on PostgreSQL,', function () {
  scenarios.call(this, 'postgres');
});
describe('every SDK, with three replicas on Redis,', function () {
  scenarios.call(this, 'redis');
});

function scenarios(this: Mocha.Suite, store: Store): void {
  const deployment = new FeatureDeployment(store);
  const proxies: TcpProxy[] = [];
  let folder: string;
  let client: Client;

  /** Starts a worker that knows only the load balancer. */
  const start = (sdk: Sdk, job: Job): Worker => new Worker(sdk, [deployment], job);

  async function holding(sdk: Sdk, job: Job, endpoints: readonly Endpoint[] = [deployment]) {
    const worker = new Worker(sdk, endpoints, job);
    const { leaseId, slots, token } = await worker.next('held');
    return { worker, leaseId, slots, token: BigInt(token) };
  }

  async function isFree(name: string): Promise<boolean> {
    const lease = await client.tryAcquire(name);
    await lease?.release();
    return lease !== undefined;
  }

  async function holders(sdk: Sdk, job: Job): Promise<readonly unknown[]> {
    const worker = start(sdk, { ...job, command: 'holders' });
    await worker.ends('ok');
    return (await worker.next('holders')).holders;
  }

  async function proxied(sdk: Sdk): Promise<{ proxy: TcpProxy; endpoint: Endpoint }> {
    const proxied = await proxyFor(sdk, deployment.replica(0));
    proxies.push(proxied.proxy);
    return proxied;
  }

  function emptyFile(name: string): string {
    writeFileSync(join(folder, name), '');
    return join(folder, name);
  }

  before(async () => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-sdks-'));
    await deployment.start();
    client = await deployment.connect({ name: 'suite' }, deployment.replica(2).address);
  });
  afterEach(async () => {
    await Worker.killAll();
    await Promise.all(proxies.splice(0).map((proxy) => proxy.stop()));
  });
  after(async () => {
    await deployment.closeClients();
    await deployment.stop();
    rmSync(folder, { recursive: true });
  });

  it('keeps every kind of lock for longer than its TTL, reports its holder, and releases it', async () => {
    await withEachSdk(async (sdk) => {
      const [one, two, read, pool] = ['one', 'twö "2"', 'read', 'pool'].map((name) => `${sdk}/${name}`) as [
        string,
        string,
        string,
        string,
      ];
      const writer = await holding(sdk, { names: [one, two], ttl: TTL, value: '10.0.0.7:80' });
      const reader = await holding(sdk, { names: [read], shared: true, ttl: TTL });
      const permit = await holding(sdk, { names: [pool], permits: 1, ttl: TTL });
      const refused = await start(sdk, { names: [two], name: 'other', wait: TTL + 1 }).ends('held');
      expect(refused.message).to.contain(`held by "${sdk}"`);

      expect(await holders(sdk, { names: [two] })).to.deep.equal([
        [sdk, '10.0.0.7:80', String(writer.token), writer.leaseId, false, null, true],
      ]);
      expect(await holders(sdk, { names: [read] })).to.deep.equal([
        [sdk, '', String(reader.token), reader.leaseId, true, null, true],
      ]);
      expect(await holders(sdk, { names: [pool] })).to.deep.equal([
        [sdk, '', String(permit.token), permit.leaseId, false, 0, true],
      ]);
      expect(await holders(sdk, { names: [one], namespace: 'other' })).to.deep.equal([]);
      expect([await isFree(one), await isFree(read)]).to.deep.equal([false, false]);
      await (await client.acquire(read, { mode: 'shared', waitMs: 0 })).release();
      await start(sdk, { names: [pool], permits: 1, wait: 0 }).ends('held');
      const second = await holding(sdk, { names: [pool], permits: 2, resizable: true });
      expect([writer.slots, permit.slots, second.slots]).to.deep.equal([[], [0], [1]]);

      await Promise.all([writer, reader, permit, second].map(({ worker }) => worker.finish()));
      expect(await Promise.all([one, two, read].map(isFree))).to.deep.equal([true, true, true]);
      await (await client.acquire({ name: pool, of: 1 }, { waitMs: 0 })).release();
    });
  });

  it('applies the namespace and the minimum and maximum hold, and reports invalid requests', async () => {
    await withEachSdk(async (sdk) => {
      const name = `${sdk}/holds`;
      const limited = await holding(sdk, { names: [name], namespace: 'other', maxHold: 3 });
      await (await holding(sdk, { names: [name], holdLeast: 60, wait: 0 })).worker.finish();
      expect(await isFree(name)).to.equal(false);
      expect((await start(sdk, { names: ['a\nb'] }).ends('refused')).message).to.contain('name');
      expect((await limited.worker.ends('lost')).how, sdk).to.be.oneOf(['deadline', 'expired']);
    });
  });

  it('takes weighted permits together', async () => {
    await withEachSdk(async (sdk) => {
      const pool = { names: [`${sdk}/gpus`], permits: 5, wait: 0 };
      const { slots } = await holding(sdk, { ...pool, weight: 4 });
      await start(sdk, { ...pool, weight: 2 }).ends('held');
      await using rest = await client.acquire({ name: `${sdk}/gpus`, of: 5 });
      expect([...slots, rest.slot]).to.have.members([0, 1, 2, 3, 4]);
    });
  });

  it('gives notice of a revocation, and then loses the lease', async () => {
    await withEachSdk(async (sdk) => {
      const { leaseId, worker } = await holding(sdk, { names: [`${sdk}/revoked`], ttl: TTL + 3 });
      await deployment.cli('revoke', `${sdk}/revoked`, '--lease', leaseId);
      await worker.next('revoked');
      const { how, message } = await worker.ends('lost');
      expect(how, sdk).to.equal(sdk === 'typescript' ? 'deadline' : 'revoked');
      expect(message, sdk).to.not.include('not extended in time');
    });
  });

  it('stops trusting a lease before its successor is granted when no server answers', async () => {
    await withEachSdk(async (sdk) => {
      const { proxy, endpoint } = await proxied(sdk);
      const { worker } = await holding(sdk, { names: [`${sdk}/cut`], ttl: TTL }, [endpoint]);
      proxy.treat('up', { kind: 'swallow' });
      await using _successor = await client.acquire(`${sdk}/cut`);
      const grantedAt = Date.now();
      expect((await worker.next('stopped')).trustedAt, worker.output).to.be.below(grantedAt);
      proxy.heal();
      expect((await worker.ends('lost')).how, sdk).to.equal('deadline');
    });
  });

  it('releases a lost lease that the server still holds', async () => {
    await withEachSdk(async (sdk) => {
      const { proxy, endpoint } = await proxied(sdk);
      const { worker } = await holding(sdk, { names: [`${sdk}/deaf`], ttl: TTL }, [endpoint]);
      // Extensions reach the server, but their answers are lost.
      proxy.treat('down', { kind: 'swallow' });
      await worker.next('stopped');
      proxy.cut();
      proxy.heal();
      await worker.ends('lost');
      expect(await isFree(`${sdk}/deaf`), sdk).to.equal(true);
    });
  });

  it('knows at once after a pause that it lost the lease, and campaigns again', async () => {
    await withEachSdk(async (sdk) => {
      const { worker, token } = await holding(sdk, { command: 'campaign', names: [`${sdk}/leader`], ttl: TTL });
      worker.signal('SIGSTOP');
      const successor = await client.acquire(`${sdk}/leader`);
      const [grantedAt, successorToken] = [Date.now(), successor.token];
      worker.signal('SIGCONT');
      expect((await worker.next('stopped')).trustedAt, worker.output).to.be.below(grantedAt);
      await successor.release();
      const nextToken = BigInt((await worker.next('held')).token);
      expect([token < successorToken, successorToken < nextToken]).to.deep.equal([true, true]);
      await worker.finish();
      expect(await isFree(`${sdk}/leader`)).to.equal(true);
    });
  });

  it('releases a grant whose call was cancelled before the answer arrived', async () => {
    await withEachSdk(async (sdk) => {
      const { proxy, endpoint } = await proxied(sdk);
      const name = `${sdk}/cancelled`;
      proxy.treat('down', { kind: 'delay', ms: 1_000 });
      const worker = new Worker(sdk, [endpoint], { names: [name] });
      for await (const holder of client.observe(name, { signal: AbortSignal.timeout(PATIENCE_MS) }))
        if (holder !== undefined) break;
      worker.signal('SIGINT');
      proxy.treat('down', { kind: 'pass' });
      await worker.ends('cancelled');
      expect(await isFree(name), sdk).to.equal(true);
    });
  });

  for (const sdk of SDKS) {
    it(`keeps a lease while 500 waiters of one client take their turns: ${sdk}`, async () => {
      const [name, file] = [`${sdk}/crowd`, emptyFile(sdk)];
      const gate = await client.acquire(name);
      const worker = start(sdk, { command: 'contend', names: [name], keptTtl: TTL, tasks: 500, rounds: 1, file });
      await worker.next('started');
      await sleep(TTL * 1_000);
      await gate.release();
      await worker.ends('ok');
      expect(turnsIn(file)).to.have.lengthOf(500);
    });
  }

  it('takes turns with the other SDKs and their last release', async () => {
    const [name, file, tasks, rounds] = ['contended', emptyFile('contended'), 3, 10];
    const gate = await client.acquire(name);
    const job: Job = { command: 'contend', names: [name], tasks, rounds, file };
    const workers = SDKS_AND_RELEASED.map((sdk) => start(sdk, job));
    await Promise.all(workers.map((worker) => worker.next('started')));
    await gate.release();
    await Promise.all(workers.map((worker) => worker.ends('ok')));
    expect(turnsIn(file)).to.have.members(SDKS_AND_RELEASED.flatMap((sdk) => Array(tasks * rounds).fill(sdk)));
  });

  // This comes last, because it leaves a replica dead.
  it('keeps its leases and its waits when a server is killed and the next one is paused', async () => {
    const holdings = await withEachSdk(async (sdk) => {
      const job = { names: [`${sdk}/failover`], ttl: TTL + 3 };
      return { ...(await holding(sdk, job, deployment.servers)), waiter: new Worker(sdk, deployment.servers, job) };
    });
    await start('python', { names: [`${SDKS[0]}/failover`], wait: 1 }).ends('held');
    deployment.replica(1).signal('SIGSTOP');
    await deployment.replica(0).kill();
    await sleep((TTL + 4) * 1_000);
    for (const { token, waiter, worker } of holdings) {
      await worker.finish();
      expect(BigInt((await waiter.next('held')).token) > token).to.equal(true);
      await waiter.finish();
    }
  });
}
