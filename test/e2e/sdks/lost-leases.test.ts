import { type Client, connect, WaitTimeoutError } from '@holdfast/client';
import { LockClient } from '@holdfast/client/fetch';
import { expect } from 'chai';
import { awaitAll, eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { startHoldfast } from '#support/holdfast-command.js';
import { SDKS, type Sdk } from '#support/sdks/clients.js';
import { Worker, withEachSdk } from '#support/sdks/worker.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

const args = ['--http-listen', '127.0.0.1:0'];
const SECONDS = 5;

describe('the release of a lost lease', () => {
  let server: ServerProcess;

  afterEach(async () => {
    await Worker.killAll();
    await server.stop();
  });

  async function loseHandle(): Promise<void> {
    const lock = await new LockClient(server.httpUrl, { timeoutMs: PATIENCE_MS }).acquire('handle', {
      ttlMs: SECONDS * 1_000,
    });
    await eventually(PATIENCE_MS, 'the loss', () => lock.signal.aborted || undefined);
    expect(await lock.release()).to.equal('released');
  }

  it('counts as one loss with every client, although it precedes the deadline of the server', async () => {
    server = await startServer({ args });
    const run = ['run', 'run', '--max-hold', `${SECONDS}s`, '--', 'sleep', '600'];
    await awaitAll<unknown>([
      withEachSdk((sdk) => new Worker(sdk, [server], { names: [sdk], maxHold: SECONDS }).ends('lost')),
      startHoldfast(run, { server: server.address }).ended,
      loseHandle(),
    ]);
    const names = [...SDKS, 'run', 'handle'];
    for (const name of names) await server.logged((line) => line.event === 'lease_lost' && line['resource'] === name);
    await eventually(PATIENCE_MS, 'the metric to count each loss', async () => {
      const metrics = await (await fetch(server.metricsUrl ?? '')).text();
      return metrics.includes(`holdfast_leases_ended_total{end="expired"} ${names.length}\n`) || undefined;
    });
    expect(server.logs.filter(({ event }) => event === 'lease_lost')).to.have.length(names.length);
  });
});

describe('a lease that a server reports as lost before its deadline, with every SDK,', () => {
  let deployment: Deployment;
  let rival: Client;

  beforeEach(async () => {
    deployment = await new Deployment({ store: 'postgres', servers: 1, args }).start();
    rival = await connect(deployment.server(1).address);
  });
  afterEach(async () => {
    await Worker.killAll();
    await rival.close();
    await deployment.stop();
  });

  /** Each lease loses the second of its names in the store. The first then keeps others out until a release. */
  async function afterLoss(ttl: number, check: (worker: Worker, validUntil: number) => Promise<void>): Promise<void> {
    const start = async (sdk: Sdk): Promise<Worker> => {
      const worker = new Worker(sdk, deployment.servers, { command: 'outstay', names: [sdk, `${sdk}/2`], ttl });
      await worker.next('held');
      return worker;
    };
    const workers = await withEachSdk(start);
    await deployment.database.client.query(`delete from holdfast.leases where name like '%/2'`);
    await awaitAll(
      workers.map(async (worker) => {
        const { validUntil } = await worker.next('lost');
        expect(Date.now(), `the loss of ${worker.output}`).to.be.below(validUntil - 1_000);
        await check(worker, validUntil);
      }),
    );
  }

  it('keeps its lock for as long as its holder was told', () =>
    afterLoss(12, async (worker, validUntil) => {
      await rival.acquire(worker.sdk, { waitMs: PATIENCE_MS });
      expect(Date.now(), worker.output).to.be.at.least(validUntil);
      await worker.finish();
    }));

  const endings: Readonly<Record<string, (worker: Worker) => Promise<unknown>>> = {
    'its holder releases it': (worker) => worker.step({ step: 'release' }),
    'its client closes': (worker) => worker.finish(),
    'its client closes with a grace period': async (worker) => {
      await worker.step({ step: 'close', grace: 60 });
      // TypeScript gives its grace period to the holder of a lost lease, and Java sees the thread that took it running.
      if (worker.sdk === 'typescript' || worker.sdk === 'java') await worker.step({ step: 'release' });
      await worker.finish();
    },
  };
  for (const [when, end] of Object.entries(endings)) {
    it(`frees its lock before that deadline if ${when}`, () =>
      afterLoss(24, async (worker, validUntil) => {
        // This wait outlasts the abort margin.
        const early = await rival.acquire(worker.sdk, { waitMs: 1_000 }).catch((error: unknown) => error);
        expect(early, worker.output).to.be.instanceOf(WaitTimeoutError);
        await end(worker);
        await rival.acquire(worker.sdk, { waitMs: PATIENCE_MS });
        expect(Date.now(), worker.output).to.be.below(validUntil);
      }));
  }
});
