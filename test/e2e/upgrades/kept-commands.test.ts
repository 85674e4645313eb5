import { expect } from 'chai';
import { Deployment } from '#support/deployment.js';
import { type CommandRun, runHoldfast } from '#support/holdfast-command.js';
import { PREVIOUS_RELEASE } from '#support/releases.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

const once = ({ address }: ServerProcess, key: string, text: string): Promise<CommandRun> =>
  runHoldfast(['once', key, '--wait', '1m', '--', 'echo', text], { server: address });

describe('the records of holdfast once beside the previous release', () => {
  const cleanups: (() => unknown)[] = [];
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  });

  it('outlast --intents-keep on PostgreSQL, whichever release has begun them (S7)', async () => {
    const deployment = await new Deployment({ store: 'postgres' }).start();
    cleanups.push(() => deployment.stop());
    const current = await deployment.addServer();
    const previous = await deployment.addServer({ program: PREVIOUS_RELEASE.program });
    await once(current, 'new', 'first');
    await once(previous, 'old', 'first');
    await deployment.database.client.query(`update holdfast.intents set finished_at = finished_at - interval '1 year'`);
    for (const server of [previous, current]) {
      for (const key of ['new', 'old']) expect((await once(server, key, 'second')).stdout).to.equal('first\n');
    }
  });

  it('survive a rollback of the embedded store (S7)', async () => {
    const first = await startServer();
    cleanups.push(() => first.stop());
    await once(first, 'kept', 'first');
    await first.kill();

    const previous = await PREVIOUS_RELEASE.startServer({ dataDir: first.dataDir });
    cleanups.push(() => previous.kill());
    expect((await once(previous, 'kept', 'second')).stdout).to.equal('first\n');
    await previous.kill();

    const current = await startServer({ dataDir: first.dataDir, args: ['--intents-keep', '1s'] });
    cleanups.push(() => current.kill());
    expect((await once(current, 'kept', 'second')).stdout).to.equal('first\n');
  });
});
