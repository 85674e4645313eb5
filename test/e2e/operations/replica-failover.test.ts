import { once } from 'node:events';
import { type AddressInfo, createConnection, createServer } from 'node:net';
import { pipeline } from 'node:stream';
import { setTimeout } from 'node:timers/promises';
import { type Client, connect, type NameHolder } from '@holdfast/client';
import { expect } from 'chai';
import { eventually } from '#support/deadline.js';
import { Deployment, type Store } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { PREVIOUS_RELEASE } from '#support/releases.js';
import { TcpProxy } from '#support/tcp-proxy.js';

const TTL_MS = 9_000;

/** Round robin without health checks. */
async function startTcpBalancer(addresses: readonly string[]): Promise<{ address: string; stop(): Promise<unknown> }> {
  let connections = 0;
  const server = createServer((socket) => {
    const { hostname, port } = new URL(`tcp://${addresses[connections++ % addresses.length]}`);
    pipeline(socket, createConnection(Number(port), hostname), socket, () => undefined);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, stop: async () => server.close() };
}

describe('replicas behind one address', () => {
  const cleanups: (() => Promise<unknown>)[] = [];
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  });

  async function startStore(store: Store): Promise<Deployment> {
    const deployment = await new Deployment({ store }).start();
    cleanups.push(() => deployment.stop());
    return deployment;
  }

  async function client(address: string | readonly string[]): Promise<Client> {
    const connected = await connect(address, { closeTimeoutMs: 100 });
    cleanups.push(() => connected.close());
    return connected;
  }

  /** Starts three replicas, of which `faulty` reaches the store through `links`, behind a TCP balancer and nginx. */
  async function deploy(store: Store) {
    const deployment = await startStore(store);
    const { servers, urls } = deployment;
    const links = await Promise.all(urls.map(async (url) => deployment.own(await TcpProxy.start(new URL(url).host))));
    const proxied = urls.map((url, index) => url.replace(new URL(url).host, links[index]?.address ?? ''));
    await deployment.addServers([{ urls: proxied }, {}, {}]);
    const balancers = [deployment.own(await startTcpBalancer(deployment.addresses)), await deployment.balance()];
    /** Connects one client to each replica through each balancer. */
    const everywhere = async (): Promise<readonly Client[]> => {
      const clients: Client[] = [];
      for (const { address } of balancers) for (const _ of servers) clients.push(await client(address));
      return clients;
    };
    return { links, everywhere, faulty: deployment.server(1), healthy: await client(deployment.server(2).address) };
  }

  async function expectLeader(
    observers: readonly AsyncGenerator<NameHolder | undefined, void, void>[],
    value: string,
  ): Promise<void> {
    await Promise.all(
      observers.map(async (leaders) => {
        const leader = (await leaders.next()).value ?? (await leaders.next()).value;
        expect(leader).to.include({ value });
      }),
    );
  }

  const OUTAGES = [
    ['PostgreSQL stops answering', 'postgres', (link: TcpProxy) => link.treat('up', { kind: 'swallow' })],
    ['Redis refuses connections', 'redis', (link: TcpProxy) => link.cut(true)],
  ] as const;

  for (const [outage, store, cut] of OUTAGES) {
    it(`keep leases, waiters and watches when ${outage} for one of them`, async () => {
      const { everywhere, healthy, links } = await deploy(store);
      const leader = await healthy.acquire('leader', { value: 'old' });
      const observers = (await everywhere()).map((each) => each.observe('leader'));
      await expectLeader(observers, 'old');
      const waiters = await everywhere();
      const leases = await Promise.all(
        (await everywhere()).map((each, index) => each.acquire(`lock/${index}`, { ttlMs: TTL_MS })),
      );
      for (const link of links) cut(link);
      const originalEndMs = performance.now() + TTL_MS;
      await leader.release();
      await healthy.acquire('leader', { value: 'new' });
      await Promise.all([
        expectLeader(observers, 'new'),
        ...waiters.map((each, index) => each.acquire(`later/${index}`, { waitMs: 80_000 })),
        ...leases.map((lease) =>
          eventually(
            2 * TTL_MS,
            'an extension',
            () => performance.now() + lease.remainingMs() > originalEndMs || undefined,
          ),
        ),
      ]);
      for (const lease of leases) lease.assertHeld();
    });
  }

  it('keep watches current when one of them freezes', async () => {
    const { everywhere, faulty, healthy } = await deploy('postgres');
    const leader = await healthy.acquire('leader', { value: 'old' });
    const observers = (await everywhere()).map((each) => each.observe('leader'));
    await expectLeader(observers, 'old');
    faulty.signal('SIGSTOP');
    await leader.release();
    await healthy.acquire('leader', { value: 'new' });
    await expectLeader(observers, 'new');
  });

  it('keep a command running when its replica freezes just before a renewal', async () => {
    const deployment = await startStore('postgres');
    await deployment.addServers([{}, {}]);
    const { address } = deployment.own(await startTcpBalancer(deployment.addresses));
    // The heartbeat after 2 s is answered, and the one after 4 s would renew the lease.
    const script = `sleep 3; kill -STOP ${deployment.server(1).pid}; sleep 10; echo finished`;
    const run = await runHoldfast(['run', 'job', '--ttl', '12s', '--', 'sh', '-c', script], { server: address });
    deployment.server(1).signal('SIGCONT');
    expect(run).to.include({ stderr: '', stdout: 'finished\n', code: 0 });
  });

  it('keep the holder of an advisory lease, which cannot move, at a replica that stalls', async () => {
    const deployment = await startStore('postgres');
    const args = ['--postgres-scope', 'advisory'];
    await deployment.addServers([{ args }, { args }]);
    const lease = await (await client(deployment.addresses)).acquire('job');
    deployment.server(1).signal('SIGSTOP');
    // A client whose leases can move leaves after 2.5 s without an answer.
    const thawed = setTimeout(3_500).then(() => deployment.server(1).signal('SIGCONT'));
    await lease.extend().finally(() => thawed);
    expect(lease.state).to.equal('held');
  });

  it("show each other's leaders while one of them runs the previous release, and after it is killed", async () => {
    const deployment = await startStore('redis');
    const current = await deployment.addServer();
    const old = await deployment.addServer({ program: PREVIOUS_RELEASE.program });
    const clients = await Promise.all([client([old.address, current.address]), client(current.address)]);
    const observers = clients.map((each) => each.observe('leader'));
    for (const [index, candidate] of [...clients, ...clients].entries()) {
      await using _term = await candidate.acquire('leader', { value: `term ${index}` });
      await expectLeader(observers, `term ${index}`);
    }
    await old.kill();
    await clients[1].acquire('leader', { value: 'last' });
    await expectLeader(observers, 'last');
  });
});
