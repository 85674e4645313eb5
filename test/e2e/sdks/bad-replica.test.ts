import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '@holdfast/client';
import { awaitAll, eventually, PATIENCE_MS, within } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { CHECKED, SDKS } from '#support/sdks/clients.js';
import { checking, itIfAllHave, Worker, withEachSdk } from '#support/sdks/worker.js';
import { canGrant } from '#support/server-process.js';
import { TcpProxy } from '#support/tcp-proxy.js';

describe('every SDK, at a bad replica,', () => {
  const deployment = new Deployment({ store: 'postgres', args: ['--http-listen', '127.0.0.1:0'] });
  let storeOfFirst: TcpProxy;

  before(async () => {
    await deployment.start();
    const url = new URL(deployment.database.url);
    storeOfFirst = deployment.own(await TcpProxy.start(url.host));
    url.host = storeOfFirst.address;
    await deployment.addServers([{ urls: [url.href] }, {}]);
  });
  afterEach(() => Worker.killAll());
  after(() => deployment.stop());

  it('frees a lock that it released and closed during an outage, long before the TTL', async () => {
    await using client = await connect(deployment.server(2).address);
    const holders = await withEachSdk(async (sdk) => {
      const worker = new Worker(sdk, deployment.servers, { names: [`${sdk}/released`], ttl: 60 });
      await worker.next('held');
      return worker;
    });
    storeOfFirst.cut(true);
    await awaitAll(holders.map((worker) => worker.finish()));
    storeOfFirst.heal();
    // A lease is extended by half of its TTL, so none can expire within this wait.
    await checking(
      'Repeat a Release at the next server if it fails or its outcome is OUTCOME_UNKNOWN (rule 7).',
      withEachSdk((sdk) => client.acquire(`${sdk}/released`, { waitMs: 20_000 })),
    );
  });

  if (!CHECKED) {
    it('reports an outage that outlasts a wait as unavailable, and not as a lock that is held', async () => {
      const server = deployment.server(1);
      await canGrant(server);
      storeOfFirst.cut(true);
      await withEachSdk((sdk) =>
        new Worker(sdk, [server], { names: [`${sdk}/free`], wait: 8 }).ends('unavailable'),
      ).finally(() => storeOfFirst.heal());
    });
  }

  // This comes last, because it leaves a replica frozen.
  itIfAllHave(
    'campaign',
    'takes a standby leader away from a frozen replica before three heartbeats are missed',
    async () => {
      await using client = await connect(deployment.server(2).address);
      const first = deployment.server(1);
      await canGrant(first);
      const terms = await withEachSdk((sdk) => client.acquire(`${sdk}/leader`));
      const standbys = SDKS.map(
        (sdk) => new Worker(sdk, deployment.servers, { command: 'campaign', names: [`${sdk}/leader`] }),
      );
      await eventually(PATIENCE_MS, 'the standbys to queue', async () => {
        const metrics = await (await fetch(first.metricsUrl ?? '')).text();
        return metrics.includes(`\nholdfast_waiters ${SDKS.length}\n`) || undefined;
      });
      // Until the server has reported a place in the queue, a client expects an answer and so notices a freeze anyway.
      await sleep(1_000);
      first.signal('SIGSTOP');
      await awaitAll(terms.map((term) => term.release()));
      await within(15_000, 'the standbys to lead', awaitAll(standbys.map((worker) => worker.next('held'))));
    },
  );
});
