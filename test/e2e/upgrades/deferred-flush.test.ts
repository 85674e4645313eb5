import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, connect } from '@holdfast/client';
import { expect } from 'chai';
import { runHoldfast } from '#support/holdfast-command.js';
import { PREVIOUS_RELEASE } from '#support/releases.js';
import { ANY_PORTS, runServer, type ServerProcess, startServer } from '#support/server-process.js';

const DEFER = '--defer-flush';
/** Outlasts every test, so that a pause for this TTL is certainly still running. */
const LONG_MS = 600_000;
const SHORT_MS = 2_000;

describe('a server with --defer-flush', () => {
  let dataDir: string;
  let servers: ServerProcess[];
  let clients: Client[];
  beforeEach(async () => {
    dataDir = await mkdtemp(join(tmpdir(), 'holdfast-deferred-'));
    [servers, clients] = [[], []];
  });
  afterEach(async () => {
    await Promise.all(clients.map((client) => client.close()));
    await Promise.all(servers.map((server) => server.kill()));
    await rm(dataDir, { recursive: true });
  });

  /** Starts a server at the address of the first one. */
  async function start(flags: readonly string[], starter = startServer): Promise<ServerProcess> {
    const listen = ['--listen', servers[0]?.address ?? '127.0.0.1:0'];
    const args = [...listen, '--max-ttl', '10m', '--drain-timeout', '0s', ...flags];
    const server = await starter({ dataDir, args });
    servers.push(server);
    return server;
  }

  async function newClient(): Promise<Client> {
    const client = await connect(servers[0]?.address ?? '');
    clients.push(client);
    return client;
  }

  it('ends all leases after SIGKILL, and stays ready while it reports the pause (S1, S4)', async () => {
    const killed = await start([DEFER]);
    const client = await newClient();
    const lease = await client.acquire('a', { ttlMs: LONG_MS });
    const lost = once(lease.signal, 'abort');
    await killed.kill();
    const check = await runServer({ args: ['--check', ...ANY_PORTS, '--data-dir', dataDir] });
    expect(check.stdout).to.include('warning: store: grants will pause for 607 s after the start');
    expect(check.code).to.equal(0);
    const server = await start(['--http-listen', '127.0.0.1:0']);
    expect(server.logs.find(({ event }) => event === 'grants_paused')).to.include({ endsInMs: LONG_MS * 1.01 + 5 });
    await lost;
    const refusal = await client.tryAcquire('b').catch((error: Error) => error.message);
    expect(refusal).to.include('grants are paused');
    expect((await fetch(`${server.httpUrl}/readyz`)).status).to.equal(200);
    expect(await (await fetch(server.metricsUrl ?? '')).text()).to.match(/^holdfast_store_available(\{.*\})? 0$/m);
    for (const args of [['doctor'], ['servers'], ['explain', 'b']])
      expect((await runHoldfast(args, { server: server.address })).stdout, args[0]).to.include('grants are paused');
    expect((await runHoldfast(['doctor'], { server: server.address })).code).to.equal(69);
    expect((await server.stop()).code).to.equal(0);
  });

  it('keeps idempotency records over SIGKILL, and grants again after the pause (S2, S7)', async () => {
    const killed = await start([DEFER]);
    const client = await newClient();
    const options = { ttlMs: SHORT_MS, waitMs: 60_000 };
    expect(await client.once('payment', options, () => 'first')).to.include({ replayed: false });
    const { token } = await client.acquire('a', options);
    await killed.kill();
    const server = await start([DEFER]);
    expect((await client.acquire('a', options)).token > token).to.equal(true);
    await server.logged(({ event }) => event === 'grants_resumed');
    expect(await client.once('payment', options, () => 'second')).to.deep.equal({ result: 'first', replayed: true });
    expect(await (await fetch(server.metricsUrl ?? '')).text()).to.match(/^holdfast_store_available(\{.*\})? 1$/m);
  });

  it('takes leases over from the previous release and back through clean stops', async () => {
    const old = await start([], PREVIOUS_RELEASE.startServer);
    const client = await newClient();
    const before = await client.acquire('before', { ttlMs: LONG_MS });
    await old.stop();
    const deferring = await start([DEFER]);
    const during = await client.acquire('during', { ttlMs: LONG_MS, waitMs: 60_000 });
    await deferring.stop();
    await start([], PREVIOUS_RELEASE.startServer);
    const other = await newClient();
    for (const name of ['before', 'during']) expect(await other.tryAcquire(name)).to.equal(undefined);
    expect((await client.acquire('after', { waitMs: 60_000 })).token > during.token).to.equal(true);
    for (const lease of [before, during]) expect(await lease.release()).to.deep.equal({ outcome: 'released' });
  });
});
