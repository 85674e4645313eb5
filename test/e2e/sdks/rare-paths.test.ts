import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { awaitAll, eventually, PATIENCE_MS, within } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { Http2Proxy } from '#support/http2-proxy.js';
import { SDKS, type Sdk, sdksWith, usesHttp } from '#support/sdks/clients.js';
import { turnsIn } from '#support/sdks/turns.js';
import { Worker, withEachSdk } from '#support/sdks/worker.js';
import type { ServerProcess } from '#support/server-process.js';

const WITH_SESSION = sdksWith('session');
const isPython = (sdk: Sdk): boolean => /^(python|asyncio)/.test(sdk);

describe('every SDK, on a rare path,', () => {
  const deployment = new Deployment({ store: 'redis', nodes: 1, args: ['--http-listen', '127.0.0.1:0'] });
  const cleanups: (() => unknown)[] = [];
  let server: ServerProcess;

  before(async () => {
    server = await (await deployment.start()).addServer();
  });
  afterEach(async () => {
    await Worker.killAll();
    for (const cleanup of cleanups.splice(0)) await cleanup();
  });
  after(() => deployment.stop());

  it('refuses a negative limit or weight of a semaphore', () =>
    withEachSdk(async (sdk) => {
      for (const size of [{ permits: -1 }, { permits: 5, weight: -1 }]) {
        await new Worker(sdk, [server], { names: [`${sdk}/negative`], ...size }).ends('refused');
      }
    }));

  it('names the right port if it is given that of the other protocol', () => {
    const swapped = { address: new URL(server.httpUrl).host, httpUrl: `http://${server.address}` };
    return withEachSdk((sdk) =>
      // The server's reset can overtake the answer that reveals its protocol.
      eventually(PATIENCE_MS, `${sdk} to name the port`, async () => {
        const worker = new Worker(sdk, [swapped], { command: 'holders', names: ['a'] });
        const { message = '', outcome } = await worker.next('ended');
        if (!message.includes(usesHttp(sdk) ? '--http-listen' : '--listen port')) return undefined;
        return expect(outcome, sdk).to.equal(isPython(sdk) ? 'unavailable' : 'refused');
      }),
    );
  });

  it('waits for room at the limit of its session or of the server', async () => {
    // Each client keeps one lock, which leaves room for one more in a session, and for two among the unary clients.
    const unaryLocks = String(SDKS.length - WITH_SESSION.length + 2);
    const limited = await deployment.addServer({
      args: ['--max-requests-per-session', '2', '--max-unary-locks', unaryLocks],
    });
    cleanups.push(() => limited.stop());
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-sdks-'));
    cleanups.push(() => rmSync(folder, { recursive: true }));
    await using client = await connect(server.address);
    await withEachSdk(async (sdk) => {
      const [name, file] = [`${sdk}/room`, join(folder, sdk)];
      writeFileSync(file, '');
      const gate = await client.acquire(name);
      const worker = new Worker(sdk, [limited], { command: 'contend', names: [name], tasks: 3, rounds: 1, file });
      await worker.next('started');
      await gate.release();
      await worker.ends('ok');
      expect(turnsIn(file)).to.have.lengthOf(3);
    });
  });

  it('keeps its lease and leaves its connection after a GOAWAY, also before the first answer', () =>
    awaitAll(
      SDKS.filter((sdk) => !usesHttp(sdk)).map(async (sdk) => {
        const proxy = await Http2Proxy.start(server.address);
        cleanups.push(() => proxy.stop());
        const hasLeft = proxy.sendGoawayAtNextStream();
        const worker = new Worker(sdk, [{ address: proxy.address, httpUrl: '' }], { names: [`${sdk}/goaway`] });
        await worker.next('held');
        await within(PATIENCE_MS, `${sdk} to leave its first connection`, hasLeft);
        await worker.does({ step: 'lock', name: `${sdk}/goaway/next` }, 'ok');
        await within(PATIENCE_MS, `${sdk} to leave its next connection`, proxy.sendGoaway());
        await worker.finish();
      }),
    ));

  it('reports a loss at the end of work that has stopped without an error', () =>
    withEachSdk((sdk) =>
      new Worker(sdk, [server], { names: [`${sdk}/quiet`], maxHold: 3, declares: true }).ends('lost'),
    ));

  it('reports a loss that only the answer to its release shows, if it has a session', () =>
    awaitAll(
      WITH_SESSION.map(async (sdk) => {
        const worker = new Worker(sdk, [server], { names: [`${sdk}-gone`] });
        await worker.next('held');
        expect(await deployment.redis(1).client.del(`holdfast:default:lock:${sdk}-gone`)).to.equal(1);
        await worker.finish('lost');
      }),
    ));
});
