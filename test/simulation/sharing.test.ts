import { expect } from 'chai';
import { SHARING_SEEDS_FROM } from '#support/seed-ranges.js';
import { reportOf } from './failure.js';
import { simulateSharing } from './sharing-system.js';
import { runSeed } from './systems.js';

/** `make sim FIRST_SEED=200000000 SEEDS=2000` runs more of them. */
const SEEDS = 5;
const CONTROL_SEEDS = 20;

describe('simulation: read-write locks and semaphores', function () {
  this.timeout(300_000 + SEEDS * 10_000);

  it(`keeps every guarantee over ${SEEDS} seeds from ${SHARING_SEEDS_FROM} (S1, S2)`, async () => {
    let grants = 0;
    let deadlocks = 0;
    for (let seed = SHARING_SEEDS_FROM; seed < SHARING_SEEDS_FROM + SEEDS; seed += 1) {
      const outcome = await runSeed(seed);
      if (outcome.violations.length > 0) throw new Error(await reportOf(outcome, (play) => runSeed(seed, play)));
      grants += outcome.grants;
      deadlocks += outcome.deadlocks;
    }
    expect(grants).to.be.at.least(150 * SEEDS);
    expect(deadlocks).to.be.greaterThan(SEEDS);
  });

  it('control: finds a violation if the database ignores the current holder', async () => {
    for (let seed = 1; seed <= CONTROL_SEEDS; seed += 1) {
      const { violations } = await simulateSharing(seed, {}, { without: ['check the holder'] });
      if (violations.some((violation) => /^S1/.test(violation))) return;
    }
    expect.fail(`nothing was broken within ${CONTROL_SEEDS} seeds`);
  });
});
