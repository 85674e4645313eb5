import { once } from 'node:events';
import { expect } from 'chai';
import { eventually } from '#support/deadline.js';
import { FeatureDeployment } from '#support/features/feature-deployment.js';
import { PartitionTeam } from '#support/workers/partition-team.js';

for (const store of ['postgres', 'redis'] as const) {
  describe(`partitions at three replicas on ${store}`, () => {
    const deployment = new FeatureDeployment(store);
    before(() => deployment.start());
    afterEach(() => deployment.closeClients());
    after(() => deployment.stop());

    it('share 1,000 among 20 workers, and move only those of a worker that joins or leaves', async () => {
      const owners = new Map<string, number>();
      const problems: unknown[] = [];
      let starts = 0;
      const join = async (worker: number): Promise<() => Promise<void>> => {
        const [client, stop] = [await deployment.connect(), new AbortController()];
        const options = { ttlMs: 60_000, signal: stop.signal, onError: () => undefined };
        const running = client.runPartitions('large', 1_000, options, async (partition, { signal }) => {
          if (owners.has(partition)) problems.push(`two owners of ${partition}`);
          starts += 1;
          owners.set(partition, worker);
          await once(signal, 'abort');
          owners.delete(partition);
        });
        return () => {
          stop.abort();
          return running;
        };
      };
      const balanced = (workers: number): Promise<true> =>
        eventually(120_000, `even shares among ${workers}`, () => {
          const sizes = new Map<number, number>();
          for (const worker of owners.values()) sizes.set(worker, (sizes.get(worker) ?? 0) + 1);
          const spread = Math.max(...sizes.values()) - Math.min(...sizes.values());
          return (owners.size === 1_000 && sizes.size === workers && spread <= 1) || undefined;
        });

      const leaves: (() => Promise<void>)[] = await Promise.all(
        Array.from({ length: 20 }, (_, worker) => join(worker)),
      );
      await balanced(20);
      starts = 0;
      await leaves[3]?.();
      await balanced(19);
      expect(starts).to.equal(50);
      starts = 0;
      leaves.push(await join(20));
      await balanced(20);
      expect(starts).to.equal(50);
      await Promise.all(leaves.map((leave) => leave()));
      expect([problems, owners.size]).to.deep.equal([[], 0]);
    });

    it('never have two owners while workers and replicas are killed and paused', async () => {
      const team = new PartitionTeam(deployment.address, 64, 4_000);
      try {
        const [ada, ben] = await Promise.all([team.start('ada'), team.start('ben')]);
        const [cleo, dora] = await Promise.all([team.start('cleo'), team.start('dora')]);
        await team.balanced([ada, ben, cleo, dora]);

        await ada.kill();
        ben.signal('SIGSTOP');
        await team.balanced([cleo, dora]);
        ben.signal('SIGCONT');
        await team.balanced([ben, cleo, dora]);

        await deployment.replica(0).kill('SIGKILL');
        const emil = await team.start('emil');
        await team.balanced([ben, cleo, dora, emil]);

        // Workers at the paused replica lose their view of the group, and perhaps their leases.
        process.kill(deployment.replica(1).pid, 'SIGSTOP');
        await cleo.kill();
        await team.balanced([ben, dora, emil]);
        process.kill(deployment.replica(1).pid, 'SIGCONT');
        await dora.ask({ kind: 'leave' }, 'left');
        await team.balanced([ben, emil]);
        expect(team.overlaps()).to.deep.equal([]);
      } finally {
        await team.kill();
      }
    });
  });
}
