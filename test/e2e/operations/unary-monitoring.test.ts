import { randomUUID } from 'node:crypto';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { LockCaller } from '#support/wire/lock-caller.js';

describe('a unary lock whose granting server has stopped', () => {
  const cleanups: (() => unknown)[] = [];
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  });

  for (const config of [{ store: 'postgres' }, { store: 'redis', nodes: 1 }] as const) {
    it(`is counted, listed and reported as long held by the server that extends it, on ${config.store}`, async () => {
      const deployment = new Deployment(config);
      cleanups.push(() => deployment.stop());
      await deployment.start();
      await deployment.addServers([{}, { args: ['--long-held', '1s'] }]);
      const [granter, survivor] = [deployment.server(1), deployment.server(2)];
      const [first, second] = [new LockCaller(granter.address), new LockCaller(survivor.address)];
      for (const caller of [first, second]) cleanups.push(() => caller.close());
      const lock = { names: ['import'], key: randomUUID() };
      const held = await first.call('Acquire', { ...lock, ttl_ms: 60_000, wait_ms: PATIENCE_MS }, PATIENCE_MS);
      await granter.stop();

      const report = await eventually(PATIENCE_MS, 'a report', async () => {
        await second.call('Extend', lock);
        return survivor.logs.find(({ event }) => event === 'lease_long_held');
      });
      expect(report).to.include({ leaseId: held['lease_id'] });
      expect(await (await fetch(survivor.metricsUrl ?? '')).text()).to.include('\nholdfast_leases 1\n');
      expect((await runHoldfast(['ls'], { server: survivor.address })).stdout).to.include('attached');
      expect(await second.call('Extend', lock)).to.have.property('valid_ms');
      expect(await second.call('Release', lock)).to.deep.equal({ outcome: 'OUTCOME_RELEASED' });
    });
  }
});
