import { RealCluster } from '#support/redlock/real-cluster.js';
import { TTL_MS } from '#support/stores/store-entries.js';
import type { RedlockStore } from '../../../server/src/store/redlock/coordinator/redlock-store.js';
import { describeLeaseStore } from './lease-store-contract.js';
import type { StoreUnderTest } from './store-under-test.js';

/**
 * Large enough that a stall of several seconds does not expire leases that tests bring within 1 ms of expiry.
 */
const CLOCK_MARGIN_MS = 4_000;
const CLOCK_RATE_DRIFT = 0.01;

describe('the redlock store on real nodes', () => {
  // Five do what three do, with more to lose: that is in `test/robustness/faults`.
  for (const size of [1, 3, 4, 'group'] as const) {
    describe(size === 'group' ? 'a group with Sentinels' : `${size} of them`, () => {
      let cluster: RealCluster;
      before(async () => {
        cluster = await (size === 'group' ? RealCluster.startGroup() : RealCluster.start(size));
      });
      after(() => cluster.stop());

      describeLeaseStore('redlock', {
        capabilities: {
          resumeAfterRestart: true,
          severalServers: true,
          maxClaims: 16,
          sharedClaims: true,
          listsLeases: false,
          onlyNamespace: undefined,
        },
        tokensRiseStoreWide: false,
        expirySlackMs: TTL_MS * CLOCK_RATE_DRIFT + CLOCK_MARGIN_MS,
        open: () => open(cluster),
      });
    });
  }
});

async function open(cluster: RealCluster): Promise<StoreUnderTest> {
  const settings = { clockMarginMs: CLOCK_MARGIN_MS, clockRateDrift: CLOCK_RATE_DRIFT, maxTtlMs: 3 * TTL_MS };
  let store: RedlockStore = await cluster.openNew(settings);
  return {
    get store() {
      return store;
    },
    passTime: (ms) => cluster.age(ms),
    restart: async () => {
      await cluster.close(store);
      store = cluster.open(settings);
      await cluster.admitted(store, cluster.redises.length);
    },
    cleanUp: () => cluster.clear(),
  };
}
