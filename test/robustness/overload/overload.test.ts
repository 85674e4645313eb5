import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { setTimeout as elapsed } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { CertificateAuthority } from '#support/certificate-authority.js';
import { awaitAll, eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment, type Store } from '#support/deployment.js';
import { startHoldfast } from '#support/holdfast-command.js';
import { nodeProgram } from '#support/node-program.js';
import { SDKS } from '#support/sdks/clients.js';
import { Worker, withEachSdk } from '#support/sdks/worker.js';
import type { ServerProcess } from '#support/server-process.js';
import { slowWriteLibrary } from '#support/slow-disk.js';
import { TcpProxy } from '#support/tcp-proxy.js';
import type { Rush } from './rush.js';

const RUSH = fileURLToPath(new URL('rush.ts', import.meta.url));
const CALLERS = Number(process.env['CALLERS'] ?? 3_000);
/** With more handshakes at once, the process of the rush is too slow to finish them within the server's timeout. */
const MAX_TLS_CALLERS = 1_000;
const TTL_SECONDS = 10;
/** Long enough for every lease to expire twice. */
const RUSH_MS = 2_500 * TTL_SECONDS;
/** The timeout of the chart's probes. */
const PROBE_MS = 5_000;
const RECOVERY_MS = 15_000;
const STORE_DELAY_MS = 100;
const HTTP = ['--http-listen', '127.0.0.1:0'];

interface Scene {
  readonly store: Store;
  readonly kind: Rush['kind'];
  /** Default: the server gets a quarter of a core, which is what the chart requests. */
  readonly hasSlowStore?: true;
  readonly usesTls?: true;
  /** Default: `CALLERS`. */
  readonly callers?: number;
}

const SCENES: readonly Scene[] = [
  { store: 'embedded', kind: 'gRPC locks' },
  { store: 'embedded', kind: 'idempotency keys' },
  { store: 'postgres', kind: 'listings and reads' },
  { store: 'redis', kind: 'HTTP locks on new connections' },
  { store: 'embedded', kind: 'HTTP locks', usesTls: true, callers: Math.min(CALLERS, MAX_TLS_CALLERS) },
  { store: 'embedded', kind: 'session locks with a short wait', callers: 10 * CALLERS },
  { store: 'postgres', kind: 'session locks with a short wait', callers: 10 * CALLERS },
  { store: 'redis', kind: 'session locks with a short wait', callers: 10 * CALLERS },
  { store: 'embedded', kind: 'HTTP locks', hasSlowStore: true },
  { store: 'postgres', kind: 'session locks', hasSlowStore: true },
  { store: 'postgres', kind: 'waits for the held names', hasSlowStore: true },
  { store: 'redis', kind: 'waits for the held names', hasSlowStore: true },
  { store: 'redis', kind: 'listings and reads', hasSlowStore: true },
];

describe('holders of every SDK keep their leases, and probes pass (L7), while', () => {
  let deployment: Deployment;

  afterEach(async () => {
    await Worker.killAll();
    await deployment.stop();
  });

  for (const scene of SCENES) {
    const { callers = CALLERS, hasSlowStore, kind, store, usesTls } = scene;
    it(`${callers} callers send ${kind}${usesTls ? ' with TLS' : ''} to ${hasSlowStore ? 'a slow' : 'a small server on'} ${store}`, async () => {
      deployment = await new Deployment({ store, servers: store === 'embedded' ? 0 : 1, args: HTTP }).start();
      const { ca, server } = await addServerFor(scene, deployment);
      const job = { ttl: TTL_SECONDS, ...(ca && { ca }) };
      const holders = await withEachSdk(async (sdk) => {
        const holder = new Worker(sdk, [server], { ...job, names: [sdk] });
        await holder.next('held');
        return holder;
      });
      const { address, httpUrl } = server;
      const rush = deployment.own(startRush({ kind, callers, address, httpUrl, ca, heldNames: SDKS }));
      // L7 does not cover a probe in the middle of thousands of TLS handshakes. The leases must last through them.
      if (usesTls)
        await eventually(PATIENCE_MS, 'the handshakes', () => (rush.completed() > callers ? true : undefined));
      if (!hasSlowStore) deployment.own(throttle(server));

      const failed = await failedProbes(server, ca);
      await rush.stop();
      // The leases must also last while the server drops the calls of the rush.
      await untilQueued(0, server, ca);

      expect({ lost: await losses(holders), failed }).to.deep.equal({ lost: [], failed: [] });
      expect(rush.completed(), 'completed requests of the rush').to.be.above(0);
      const newcomer = new Worker('go', [server], { ...job, names: ['after the rush'], wait: 0 });
      await newcomer.next('held');
      await newcomer.finish();
    });
  }

  it('callers fill the queue, so that the SDKs are refused and retry, and doctor names the busiest client', async () => {
    deployment = await new Deployment({ store: 'embedded', args: [...HTTP, '--max-queued-calls', '100'] }).start();
    const server = await deployment.addServer({ env: { LD_PRELOAD: slowWriteLibrary(1_000) } });
    const { address, httpUrl } = server;
    const holders = await withEachSdk(async (sdk) => {
      const holder = new Worker(sdk, [server], { ttl: TTL_SECONDS, names: [sdk] });
      await holder.next('held');
      return holder;
    });
    const rush = deployment.own(startRush({ kind: 'HTTP locks', callers: CALLERS, address, httpUrl, heldNames: [] }));
    await untilQueued(100, server);
    const newcomers = SDKS.map((sdk) => new Worker(sdk, [server], { names: [`new/${sdk}`] }));
    const failed = await failedProbes(server);
    const { stdout } = await startHoldfast(['doctor'], { server: address }).ended;
    await rush.stop();

    expect({ lost: await losses(holders), failed }).to.deep.equal({ lost: [], failed: [] });
    expect(stdout.replace(/\s+/g, ' ')).to.match(/the acquire queue had \d+ calls.*the busiest clients: "rush"/);
    await awaitAll(newcomers.map((newcomer) => newcomer.next('held')));
    expect(await losses(newcomers)).to.deep.equal([]);
  });
});

/** Adds the server that gets the rush. On a shared store it has a peer, so that it also sends messages. */
async function addServerFor(
  { hasSlowStore, store, usesTls }: Scene,
  deployment: Deployment,
): Promise<{ readonly server: ServerProcess; readonly ca?: string }> {
  if (usesTls) {
    const authority = new CertificateAuthority();
    deployment.own({ stop: () => authority.remove() });
    const { cert, key } = authority.issue('localhost');
    const server = await deployment.launch({ args: ['--tls-cert', cert, '--tls-key', key] });
    return { server, ca: authority.file };
  }
  if (!hasSlowStore) return { server: await deployment.addServer() };
  if (store === 'embedded') {
    return { server: await deployment.addServer({ env: { LD_PRELOAD: slowWriteLibrary(STORE_DELAY_MS) } }) };
  }
  const links = await Promise.all(
    deployment.urls.map(async (url) => {
      const { host } = new URL(url);
      const proxy = deployment.own(await TcpProxy.start(host));
      return { proxy, url: url.replace(host, proxy.address) };
    }),
  );
  const server = await deployment.addServer({ urls: links.map(({ url }) => url) });
  for (const { proxy } of links) proxy.treat('down', { kind: 'delay', ms: STORE_DELAY_MS });
  return { server };
}

/** Lets a server run for 25 ms of every 100 ms, as a CPU limit does. */
function throttle(server: ServerProcess): { stop(): void } {
  let ticks = 0;
  const timer = setInterval(() => {
    ticks += 1;
    server.signal(ticks % 4 === 0 ? 'SIGCONT' : 'SIGSTOP');
  }, 25);
  return { stop: () => clearInterval(timer) };
}

function startRush(rush: Rush): { completed(): number; stop(): Promise<unknown> } {
  const child = spawn(process.execPath, [...nodeProgram(RUSH), JSON.stringify(rush)], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const closed = once(child, 'close');
  let completed = 0;
  createInterface(child.stdout).on('line', (line) => {
    completed = Number(line);
  });
  const stop = (): Promise<unknown> => {
    child.kill('SIGKILL');
    return closed;
  };
  return { completed: () => completed, stop };
}

/** Returns a page, or `undefined` if that fails. Uses a new connection, as the kubelet does. */
function get(url: string, ca: string | undefined): Promise<string | undefined> {
  const options = { agent: false, signal: AbortSignal.timeout(PROBE_MS), ...(ca && { ca: readFileSync(ca) }) };
  return new Promise<string | undefined>((resolve, reject) => {
    (ca === undefined ? http : https)
      .get(url, options, (response) => resolve(response.statusCode === 200 ? text(response) : void response.resume()))
      .on('error', reject);
  }).catch(() => undefined);
}

/** Probes a server every 2 s while the rush lasts. Returns the seconds at which the failed probes began. */
async function failedProbes({ httpUrl }: ServerProcess, ca?: string): Promise<readonly number[]> {
  const probes: Promise<string | undefined>[] = [];
  for (; probes.length * 2_000 < RUSH_MS; await elapsed(2_000)) probes.push(get(`${httpUrl}/readyz`, ca));
  return (await Promise.all(probes)).flatMap((page, index) => (page === undefined ? 2 * index : []));
}

/** Waits until the metrics show this number of calls in all queues together. */
async function untilQueued(calls: number, { metricsUrl = '' }: ServerProcess, ca?: string): Promise<void> {
  await eventually(RECOVERY_MS, `${calls} queued calls`, async () => {
    const lines = [...((await get(metricsUrl, ca)) ?? '').matchAll(/^holdfast_queued_calls\S* (\d+)$/gm)];
    return lines.length > 0 && lines.reduce((sum, [, count]) => sum + Number(count), 0) === calls ? true : undefined;
  });
}

/** Ends the holders' work, and returns what those have printed that lost their leases. */
async function losses(holders: readonly Worker[]): Promise<readonly string[]> {
  const ends = await Promise.allSettled(holders.map((holder) => holder.finish()));
  return ends.flatMap((end) => (end.status === 'rejected' ? String(end.reason) : []));
}
