import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { FeatureDeployment } from '#support/features/feature-deployment.js';
import { eachSdkWith, Worker } from '#support/sdks/worker.js';

const withEachSdk = eachSdkWith('preferFirst');

describe('every SDK that prefers the first server', () => {
  const deployment = new FeatureDeployment('postgres');

  beforeEach(() => deployment.start(['--max-connection-age', '3s']));
  afterEach(async () => {
    await Worker.killAll();
    await deployment.stop();
  });

  it('keeps its lease while that server is killed under load, and returns to it', async () => {
    const workers = await withEachSdk(async (sdk) => {
      const worker = new Worker(sdk, deployment.servers, { names: [sdk], ttl: 10, preferFirst: true });
      await worker.next('held');
      return worker;
    });
    const contend = () => Promise.all(workers.map((worker) => worker.does({ step: 'lock', name: 'account' }, 'ok')));
    // Longer than the connection age, so that a session would move in that time.
    const busyReplica = () => deployment.onlyBusyReplica(contend, 4_000);

    expect(await busyReplica()).to.equal(0);
    await Promise.all([contend(), deployment.replica(0).kill()]);
    expect(await busyReplica()).to.equal(1);
    await deployment.restartEnded();
    await eventually(PATIENCE_MS, 'the clients to return', async () => (await busyReplica()) === 0 || undefined);
    await Promise.all(workers.map((worker) => worker.finish()));
  });
});
