import { randomUUID } from 'node:crypto';
import { RecordedTelemetry, SETTINGS } from '#support/core-rig.js';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { newLeaseDatabase, openStoreOn } from '#support/postgres/postgres-stores.js';
import { RealCluster } from '#support/redlock/real-cluster.js';
import { describeLocks, type TwoCallers } from '#support/stores/lock-contract.js';
import { UnaryLockCaller } from '#support/unary-lock-caller.js';
import type { LeaseStore } from '../../../server/src/core/ports/index.js';
import { ServerCore } from '../../../server/src/core/server-core.js';
import { systemClock } from '../../../server/src/process/system-clock.js';
import { systemRandom } from '../../../server/src/process/system-random.js';

describe('LockService over real stores', () => {
  describe('on Redis', () => {
    let cluster: RealCluster;
    before(async () => {
      cluster = await RealCluster.start(3);
    });
    after(() => cluster.stop());

    describeLocks(async () => {
      const changes = { maxTtlMs: SETTINGS.limits.maxTtlMs };
      const first = await cluster.openNew(changes);
      const second = cluster.open(changes);
      await cluster.admitted(second, 3);
      return twoCallers([first, second], () => cluster.clear());
    });
  });

  describe('on PostgreSQL', () => {
    let database: TestDatabase;
    before(async () => {
      database = await newLeaseDatabase(await sharedPostgres());
    });
    after(() => database.stop());

    describeLocks(async () => {
      const changes = { maxTtlMs: SETTINGS.limits.maxTtlMs };
      const stores = [await openStoreOn(database, changes), await openStoreOn(database, changes)] as const;
      return twoCallers(stores, async () => {
        await Promise.all(stores.map((store) => store.close()));
        await database.clear();
      });
    });
  });
});

function twoCallers(stores: readonly [LeaseStore, LeaseStore], cleanUp: () => Promise<void>): TwoCallers {
  const timers = new Set<{ cancel(): void }>();
  const clock: typeof systemClock = {
    ...systemClock,
    after: (delayMs, callback) => {
      const timer = systemClock.after(delayMs, callback);
      timers.add(timer);
      return timer;
    },
  };
  const random = systemRandom();
  const [here, there] = stores.map((store) => {
    const ports = { store, clock, random, telemetry: new RecordedTelemetry() };
    return new UnaryLockCaller(new ServerCore({ ...SETTINGS, serverId: randomUUID() }, ports), clock);
  }) as [UnaryLockCaller, UnaryLockCaller];
  return {
    here,
    there,
    answered: (answer) => answer,
    cleanUp: async () => {
      for (const timer of timers) timer.cancel();
      await cleanUp();
    },
  };
}
