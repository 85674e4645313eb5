import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { PREVIOUS_RELEASE } from '#support/releases.js';
import { type ServerOptions, type ServerProcess, startServer } from '#support/server-process.js';

const LONG = ['--intents-keep', '90d'];
const LONG_MS = 90 * 86_400_000;

async function isReplayed({ address }: ServerProcess): Promise<boolean> {
  await using client = await connect(address);
  return (await client.once('payment', {}, () => 'paid')).replayed;
}

describe('the longest --intents-keep', () => {
  const cleanups: (() => unknown)[] = [];
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0)) await cleanup();
  });

  it('binds released servers on PostgreSQL, during an upgrade and after a rollback (S7)', async () => {
    const deployment = await new Deployment({ store: 'postgres' }).start();
    cleanups.push(() => deployment.stop());
    const sql = async (text: string) => (await deployment.database.client.query(text)).rows[0];
    const { program } = PREVIOUS_RELEASE;
    const old = await deployment.addServer({ program });
    expect(await isReplayed(old)).to.equal(false);

    const idle = await deployment.addServer({ args: LONG });
    await eventually(PATIENCE_MS, 'a registration', () =>
      sql(`select from holdfast.retentions where period_ms = ${LONG_MS}`),
    );
    await sql(`update holdfast.intents set finished_at = finished_at - interval '10 days'`);
    expect(await isReplayed(old)).to.equal(true);

    await Promise.all([old.stop(), idle.stop()]);
    expect(await isReplayed(await deployment.addServer({ program }))).to.equal(true);
  });

  it('stays in a data directory until the flag lowers it, and prevents no rollback', async () => {
    const first = await startServer({ args: LONG });
    cleanups.push(() => first.stop());
    await isReplayed(first);
    await first.kill();
    const loggedKeepMs = async (options: ServerOptions): Promise<unknown> => {
      const server = await startServer({ ...options, dataDir: first.dataDir });
      expect(await isReplayed(server).finally(() => server.kill())).to.equal(true);
      return server.logs.find(({ event }) => event === 'intents_kept_longer')?.['keepMs'];
    };
    await loggedKeepMs({ program: PREVIOUS_RELEASE.program });
    expect(await loggedKeepMs({})).to.equal(LONG_MS);
    expect(await loggedKeepMs({ args: ['--intents-keep', '168h'] })).to.equal(undefined);
    expect(await loggedKeepMs({})).to.equal(undefined);
  });
});
