import { expect } from 'chai';
import { ModelNode } from '#support/redlock/model-node.js';
import { ModelRedis } from '#support/redlock/model-redis.js';
import { redlockSettings } from '#support/redlock/model-settings.js';
import { SeededRandom } from '#support/seeded-random.js';
import { acquireEntry, grantee, releaseEntry, storeListener } from '#support/stores/store-entries.js';
import { VirtualClock } from '#support/virtual-clock.js';
import { RedlockStore } from '../../../../../../server/src/store/redlock/coordinator/redlock-store.js';

const ignore = (): void => undefined;

describe('the hint that another server released a lock on Redis', () => {
  for (const [keyTemplate, endsYield, title] of [
    ['holdfast:{ns}:lock:{name}', true, 'ends a yield, because every waiting server hears of it (L2)'],
    ['{name}', false, 'does not end a yield if other libraries share the keys'],
  ] as const) {
    it(title, async () => {
      const clock = new VirtualClock();
      const settings = redlockSettings({ keyTemplate });
      const redises = [1, 2, 3].map((number) => new ModelRedis(clock, `redis-${number}`));
      const [holder, waiter] = ['holder', 'waiter'].map((serverId) => {
        const nodes = redises.map((redis) => new ModelNode(redis, settings, { serverId }));
        const events = { event: ignore, fatal: expect.fail };
        return new RedlockStore(settings, nodes, { clock, random: new SeededRandom(1), events });
      });
      const hints: boolean[] = [];
      waiter.listen(storeListener({ released: (_key, ends) => void hints.push(ends), onMessage: ignore }));
      for (const step of [
        () => holder.open(),
        () => holder.nodes.declareNew(),
        () => waiter.open(),
        () => holder.acquire([acquireEntry('a', grantee('h'))], ignore),
        () => waiter.acquire([{ ...acquireEntry('a', grantee('w')), waits: true }], ignore),
        () => holder.release([releaseEntry('a', 'h')], ignore),
      ]) {
        void step();
        await clock.advance(200);
      }
      await Promise.all([holder.close(), waiter.close()]);
      expect(hints).to.deep.equal([endsYield]);
    });
  }
});
