import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { TTL_MS } from '#support/stores/store-entries.js';
import { VirtualClock } from '#support/virtual-clock.js';
import { openEmbeddedStore } from '../../../server/src/store/embedded/open-embedded-store.js';
import { describeLeaseStore } from './lease-store-contract.js';
import type { StoreUnderTest } from './store-under-test.js';

const CLOCK_RATE_DRIFT = 0.01;
const CLOCK_MARGIN_MS = 5;

const TRAITS = {
  capabilities: {
    resumeAfterRestart: true,
    severalServers: false,
    maxClaims: 16,
    sharedClaims: true,
    listsLeases: true,
    onlyNamespace: undefined,
  },
  tokensRiseStoreWide: true,
  expirySlackMs: TTL_MS * CLOCK_RATE_DRIFT + CLOCK_MARGIN_MS,
};

describeLeaseStore('embedded', { ...TRAITS, open: () => open(false) });
describe('with --defer-flush', () => describeLeaseStore('embedded', { ...TRAITS, open: () => open(true) }));

async function open(defersFlush: boolean): Promise<StoreUnderTest> {
  const clock = new VirtualClock();
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-contract-'));
  const start = () =>
    openEmbeddedStore({
      directory,
      defersFlush,
      clock,
      clockRateDrift: CLOCK_RATE_DRIFT,
      clockMarginMs: CLOCK_MARGIN_MS,
      onFailure: (error) => {
        throw error;
      },
    });
  let store = await start();
  return {
    get store() {
      return store;
    },
    passTime: (ms) => clock.advance(ms),
    restart: async () => {
      await store.close();
      store = await start();
    },
    cleanUp: async () => {
      await store.close();
      await rm(directory, { recursive: true });
    },
  };
}
