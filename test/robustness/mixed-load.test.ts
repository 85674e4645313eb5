import { connect, type Lease } from '@holdfast/client';
import { expect } from 'chai';
import { Deployment } from '#support/deployment.js';

const CLIENTS = 12;
const ROUNDS = 24;
/** Shorter than the TTL, so that a request which has to wait for an expiry fails. */
const WAIT_MS = 15_000;
const WISHES = [
  [['a'], 'exclusive'],
  [['a'], 'shared'],
  [['a', 'b'], 'exclusive'],
  [['b'], 'shared'],
  [['b'], 'exclusive'],
  [['a', 'b'], 'shared'],
] as const;

const STORES = { 'Redis nodes': { store: 'redis', nodes: 5 }, PostgreSQL: { store: 'postgres' } } as const;

for (const [store, config] of Object.entries(STORES)) {
  describe(`readers and writers of two names, at two servers on ${store}`, () => {
    const servers = new Deployment({ ...config, servers: 2 });
    before(() => servers.start());
    after(() => servers.stop());

    it('are all served without waiting for an expiry, even while one server stops (S1, L1, L2)', async () => {
      const holding = new Set<Lease>();
      let served = 0;
      let stopped: Promise<unknown> | undefined;
      const work = async (index: number): Promise<void> => {
        await using client = await connect(index % 2 === 0 ? servers.addresses : servers.addresses.toReversed());
        for (let round = 0; round < ROUNDS; round += 1) {
          const [names, mode] = WISHES[(index + round) % WISHES.length] ?? WISHES[0];
          const lease = await client.acquire(names, { mode, waitMs: WAIT_MS });
          const rivals = [...holding].filter((other) => other.names.some((name) => lease.names.includes(name)));
          expect(rivals.filter((other) => other.mode !== 'shared' || mode !== 'shared')).to.deep.equal([]);
          holding.add(lease);
          // Make a store round trip, during which a conflicting lease could be granted.
          await (await client.acquire(`work/${index}`, { waitMs: WAIT_MS })).release();
          holding.delete(lease);
          expect(await lease.release()).to.deep.equal({ outcome: 'released' });
          served += 1;
          if (served === (CLIENTS * ROUNDS) / 2) stopped = servers.server(1).stop();
        }
      };
      await Promise.all(Array.from({ length: CLIENTS }, (_, index) => work(index)));
      await stopped;
    });
  });
}
