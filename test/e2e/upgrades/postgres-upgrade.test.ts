import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { Deployment } from '#support/deployment.js';
import { RELEASES } from '#support/releases.js';
import { ANY_PORTS, runServer } from '#support/server-process.js';
import { MIGRATIONS } from '../../../server/src/store/postgres/schema/migrations.js';

describe('a database with a released schema', () => {
  let deployment: Deployment;
  afterEach(() => deployment.stop());

  for (const release of RELEASES)
    it(`is migrated ${release.runsAlongside ? 'under a busy' : 'after the last'} server of ${release.version}, with its leases, intents and TTL ceiling (S1, S2, S7)`, async () => {
      deployment = await new Deployment({ store: 'postgres' }).start();
      const { database } = deployment;
      const version = async (): Promise<number> =>
        (await database.client.query('select max(version) from holdfast.migrations')).rows[0].max;
      const old = await deployment.addServer({ program: release.program, args: ['--max-ttl', '1h'] });
      await using before = await release.client().connect(old.address);
      const lease = await before.acquire('job', { ttlMs: 120_000 });
      await before.once('invoice', {}, () => 'sent');
      let isBusy = release.runsAlongside;
      const traffic = (['exclusive', 'shared', 'shared'] as const).map(async (mode, worker) => {
        while (isBusy) await (await before.acquire(`busy/${worker}`, { mode, waitMs: 10_000 })).release();
      });

      const check = await runServer({ args: [...deployment.flags(), '--check', ...ANY_PORTS] });
      expect(check.code, check.stderr).to.equal(0);
      expect(await version()).to.equal(release.schema);
      if (!release.runsAlongside) await old.kill();
      const current = await deployment.addServer(
        release.runsAlongside ? {} : { args: ['--listen', old.address, '--max-ttl', '2m'] },
      );
      isBusy = false;
      await Promise.all(traffic);
      expect(await version()).to.equal(MIGRATIONS.at(-1)?.version);
      expect(old.logs.filter(({ event }) => event === 'store_unavailable')).to.deep.equal([]);

      await using after = await connect(current.address);
      expect(await after.once('invoice', {}, () => 'sent again')).to.include({ result: 'sent', replayed: true });
      expect(await after.tryAcquire('job')).to.equal(undefined);
      const { token } = lease;
      expect(await lease.release()).to.include({ outcome: 'released' });
      expect((await after.acquire('job')).token > token).to.equal(true);
      expect(await before.tryAcquire('job')).to.equal(undefined);

      await database.client.query('select holdfast.accept_restore()');
      for (const server of deployment.running) {
        const { leftMs } = await server.logged(({ event }) => event === 'node_quarantined');
        expect(leftMs).to.be.above(3_600_000);
      }
    });
});
