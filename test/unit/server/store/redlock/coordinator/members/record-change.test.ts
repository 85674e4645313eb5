import { expect } from 'chai';
import { ModelNode } from '#support/redlock/model-node.js';
import { ModelRedis } from '#support/redlock/model-redis.js';
import { redlockSettings } from '#support/redlock/model-settings.js';
import { SeededRandom } from '#support/seeded-random.js';
import { acquireEntry, extendEntry, grantee, releaseEntry } from '#support/stores/store-entries.js';
import { VirtualClock } from '#support/virtual-clock.js';
import { RedlockStore } from '../../../../../../../server/src/store/redlock/coordinator/redlock-store.js';

describe('while the cluster record changes', () => {
  it('every acquire is granted, on any server', async () => {
    const world = new VirtualClock();
    const settings = redlockSettings({ maxTtlMs: 1_000, windowMs: 300 });
    const redises = Array.from({ length: 3 }, (_, index) => new ModelRedis(world, `redis-${index + 1}`));
    const stores = [1, 2].map((seed) => {
      const nodes = redises.map((redis) => new ModelNode(redis, settings, { serverId: `server-${seed}` }));
      const events = { event: () => undefined, fatal: () => undefined };
      return new RedlockStore(settings, nodes, { clock: world, random: new SeededRandom(seed), events });
    });
    for (const store of stores) store.open();
    await world.advance(200);
    const declared = stores[0]?.nodes.declareNew();
    await world.advance(200);
    expect((await declared)?.kind).to.equal('done');
    await world.advance(1_500);
    redises[2]?.wipe();
    const refusals: string[] = [];
    for (let round = 0; round < 3_000; round += 1) {
      stores.forEach((store, index) => {
        const name = `${index} ${round}`;
        store.acquire([acquireEntry(name, grantee(name, { ttlMs: settings.maxTtlMs }))], (_, answer) => {
          if (answer.kind !== 'granted') refusals.push(`${name}: ${JSON.stringify(answer)}`);
        });
      });
      await world.advance(1);
    }
    await world.advance(500);
    expect(stores.map(({ nodes }) => nodes.members.generation)).to.deep.equal([3, 3]);
    expect(refusals).to.deep.equal([]);
    for (const store of stores) await store.close();
  });

  it('a server that knows fewer members than a quorum still releases (I5, I6)', async () => {
    const world = new VirtualClock();
    const settings = redlockSettings({ maxTtlMs: 1_000, windowMs: 300 });
    const redises = Array.from({ length: 3 }, (_, index) => new ModelRedis(world, `redis-${index + 1}`));
    const [before, after] = [1, 3].map((listed) => {
      const nodes = redises
        .slice(0, listed)
        .map((redis) => new ModelNode(redis, settings, { serverId: `server-${listed}` }));
      const events = { event: () => undefined, fatal: () => undefined };
      return new RedlockStore(settings, nodes, { clock: world, random: new SeededRandom(listed), events });
    });
    if (before === undefined || after === undefined) throw new Error('there are two servers');
    before.open();
    await world.advance(200);
    void before.nodes.declareNew();
    await world.advance(200);
    after.open();
    await world.advance(200);
    void after.nodes.members.reconfigure([]);
    const answers: string[] = [];
    let token = 0n;
    before.acquire([acquireEntry('a', grantee('h', { ttlMs: 1_000 }))], (_, answer) => {
      answers.push(answer.kind);
      if (answer.kind === 'granted') token = answer.token;
    });
    await world.advance(300);
    const isThere = (): boolean => redises[0]?.keys.get('holdfast:default:lock:a') !== undefined;
    expect([before.nodes.members.generation, isThere()]).to.deep.equal([3, true]);
    before.extend([extendEntry('a', 'h', token)], (_, answer) => answers.push(answer));
    before.release([{ ...releaseEntry('a', 'h'), token }], (_, answer) => answers.push(answer));
    await world.advance(50);
    expect([answers, isThere()]).to.deep.equal([['granted', 'unknown', 'unknown'], false]);
    for (const store of [before, after]) await store.close();
  });
});
