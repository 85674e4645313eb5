import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, connect, type Lease } from '@holdfast/client';
import { expect } from 'chai';
import { awaitAll, eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { SDKS_AND_RELEASED } from '#support/sdks/clients.js';
import { Worker } from '#support/sdks/worker.js';
import { documentedCertificates } from '#support/secured-server.js';

const TTL_MS = 20_000;
/** More than a stopping server asks to move at once. */
const OTHER_SESSIONS = 150;

describe("every SDK and its earlier releases, with mutual TLS and the manual's certificates,", () => {
  const clients: Client[] = [];
  let folder: string;
  let deployment: Deployment;
  const file = (name: string): string => join(folder, name);

  beforeEach(async () => {
    folder = documentedCertificates();
    const tls = ['--tls-cert', file('server.pem'), '--tls-key', file('server.key'), '--tls-client-ca', file('ca.pem')];
    const args = [...tls, '--http-listen', '127.0.0.1:0', '--metrics-listen', 'off'];
    deployment = await new Deployment({ store: 'postgres', servers: 3, args }).start();
  });
  afterEach(async () => {
    await Worker.killAll();
    await awaitAll(clients.map((client) => client.close()));
    await deployment.stop();
    rmSync(folder, { recursive: true });
  });

  // One process makes the TLS handshakes of all the sessions, and must finish them within their leases.
  it('keeps its lease through a rolling restart of three replicas with many sessions (timed)', async () => {
    const named = (address: string): string => address.replace('127.0.0.1', 'localhost');
    const endpoints = deployment.servers.map((each) => ({
      address: named(each.address),
      httpUrl: named(each.httpUrl),
    }));
    const addresses = endpoints.map(({ address }) => address);
    const files = { ca: file('ca.pem'), cert: file('client.pem'), key: file('client.key') };
    const env = { HOLDFAST_CA: files.ca, HOLDFAST_CLIENT_CERT: files.cert, HOLDFAST_CLIENT_KEY: files.key };
    const allServing = (): Promise<boolean> =>
      eventually(PATIENCE_MS, 'three serving replicas', async () => {
        const { stdout } = await runHoldfast(['--server', addresses.join(), 'servers'], { env });
        return stdout.match(/\bserving\b/g)?.length === 3 || undefined;
      });
    await allServing();

    const tls = { ca: readFileSync(files.ca), cert: readFileSync(files.cert), key: readFileSync(files.key) };
    const leases: Lease[] = [];
    while (leases.length < OTHER_SESSIONS) {
      const client = await connect(addresses, { tls });
      clients.push(client);
      leases.push(await client.acquire(`other/${leases.length}`, { ttlMs: TTL_MS }));
    }
    const workers = SDKS_AND_RELEASED.map(
      (sdk) => new Worker(sdk, endpoints, { ...files, names: [sdk], ttl: TTL_MS / 1_000 }),
    );
    const tokens = await awaitAll(workers.map(async (worker) => BigInt((await worker.next('held')).token)));

    for (const number of [1, 2, 3]) {
      expect(await deployment.server(number).kill('SIGTERM')).to.deep.equal({ code: 0, signal: null });
      await deployment.restart(number);
      await allServing();
    }
    // By then, a lease has expired unless a restarted server has extended it.
    await sleep(TTL_MS);

    expect(leases.filter(({ signal }) => signal.aborted).map(({ name }) => name)).to.deep.equal([]);
    const holders = await awaitAll(workers.map(({ sdk }) => clients[0].holders(sdk)));
    expect(holders.map(([holder]) => holder?.token)).to.deep.equal(tokens);
    await awaitAll(workers.map((worker) => worker.finish()));
  });
});
