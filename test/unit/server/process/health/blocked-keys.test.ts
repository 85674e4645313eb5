import { expect } from 'chai';
import { VirtualClock } from '#support/virtual-clock.js';
import type { IntentAttempt } from '../../../../../server/src/idempotency/intent.js';
import { MemoryIntents } from '../../../../../server/src/in-process/memory-intents.js';
import { BlockedKeys } from '../../../../../server/src/process/health/blocked-keys.js';
import { EmbeddedIntents } from '../../../../../server/src/store/embedded/intents/embedded-intents.js';

function attemptWith(token: bigint): IntentAttempt {
  return { namespace: 'default', key: 'payment', leaseId: `lease ${token}`, token, identity: '' };
}

describe('the metric of blocked keys', () => {
  let clock: VirtualClock;
  let store: EmbeddedIntents;
  let blocked: BlockedKeys;
  let holder: bigint | undefined;

  /** Makes an attempt under a lease that it keeps. */
  async function begin(token: bigint, takeOver = false): Promise<void> {
    holder = token;
    const begun = store.begin(attemptWith(token), { fingerprint: '', clientName: '', takeOver });
    await clock.advance(1);
    if ((await begun).state === 'unknown') blocked.add(attemptWith(token));
  }

  /** Returns the values of the next two scrapes. */
  async function scrapes(): Promise<readonly unknown[]> {
    const values: unknown[] = [];
    while (values.length < 2) {
      values.push(...blocked.readings().map((each) => 'value' in each && each.value));
      await clock.advance(15_000);
    }
    return values;
  }

  beforeEach(async () => {
    clock = new VirtualClock();
    store = new EmbeddedIntents({ log: new MemoryIntents(), clock, keepMs: 3_600_000, onFailure: expect.fail });
    blocked = new BlockedKeys(store, { isHeld: async ({ token }) => token === holder }, clock);
    await begin(1n);
    await begin(2n);
  });

  it('never counts a key whose caller takes it over, however long that caller decides', async () => {
    expect(await scrapes()).to.deep.equal([0, 0]);
    await begin(2n, true);
    holder = undefined;
    expect(await scrapes()).to.deep.equal([0, 0]);
  });

  it('counts a key whose caller has given up, also while the next one tries, until it is taken over', async () => {
    holder = undefined;
    expect(await scrapes()).to.deep.equal([0, 1]);
    await begin(3n);
    expect(await scrapes()).to.deep.equal([1, 1]);
    await begin(3n, true);
    expect(await scrapes()).to.deep.equal([1, 0]);
  });
});
