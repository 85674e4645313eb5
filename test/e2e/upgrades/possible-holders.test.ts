import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, connect, type Lease } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { describeWith, V0_14, V0_15 } from '#support/releases.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { TcpProxy } from '#support/tcp-proxy.js';

const LONG = { ttlMs: 600_000, waitMs: 600_000 };

for (const release of [V0_14, V0_15]) {
  describeWith(release, `a data directory in which ${release.version} left several possible holders`, () => {
    let dataDir: string;
    let servers: ServerProcess[];
    let clients: Client[];
    let network: TcpProxy;
    let holder: Lease;
    let waiting: Promise<Lease>;

    /** Starts a server at the address of the first one. */
    async function start(starter = startServer): Promise<ServerProcess> {
      const listen = servers[0]?.address ?? '127.0.0.1:0';
      const server = await starter({
        dataDir,
        args: ['--listen', listen, '--max-ttl', '10m', '--drain-timeout', '0s'],
      });
      servers.push(server);
      return server;
    }

    async function newClient(address: string): Promise<Client> {
      const client = await connect(address);
      clients.push(client);
      return client;
    }

    const isExtended = (lease: Lease) => lease.extend().then(() => true);
    const resumed = (lease: Lease) =>
      eventually(PATIENCE_MS, 'an extension', () => isExtended(lease).catch(() => undefined));

    // The second of three clients has the lock when the server is killed, and none of them can reach the next server.
    beforeEach(async () => {
      dataDir = await mkdtemp(join(tmpdir(), 'holdfast-holders-'));
      [servers, clients] = [[], []];
      const old = await start(release.startServer);
      network = await TcpProxy.start(old.address);
      const [first, second, third] = await Promise.all([1, 2, 3].map(() => newClient(network.address)));
      const earlier = await first.acquire('report', LONG);
      const handedOff = second.acquire('report', LONG);
      // A session's requests are served in order, and this grant's commit includes the waiter.
      await second.acquire('second is queued');
      waiting = third.acquire('report', LONG);
      waiting.catch(() => undefined);
      await third.acquire('third is queued');
      await third.acquire('third is on disk');
      await earlier.release();
      holder = await handedOff;
      await old.kill();
      network.cut(true);
    });

    afterEach(async () => {
      await Promise.all(clients.map((client) => client.close()));
      await Promise.all([network.stop(), ...servers.map((server) => server.kill())]);
      await rm(dataDir, { recursive: true });
    });

    it('keeps the lock for its real holder, and then grants a higher token (S1, S2)', async () => {
      const { address } = await start();
      const { token } = holder;
      const refused = await runHoldfast(['revoke', 'report'], { server: address });
      expect([refused.code, refused.stderr.includes('holder unknown')]).to.deep.equal([78, true]);
      expect((await runHoldfast(['explain', 'report'], { server: address })).code).to.equal(0);
      expect(await (await newClient(address)).tryAcquire('report')).to.equal(undefined);
      network.heal();
      await resumed(holder);
      expect(holder.token).to.equal(token);
      await holder.release();
      expect((await waiting).token > token).to.equal(true);
    });
  });
}
