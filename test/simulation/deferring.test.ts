import { expect } from 'chai';
import { DEFERRING_SEEDS_FROM } from '#support/seed-ranges.js';
import { reportOf } from './failure.js';
import { runSeed } from './systems.js';

/** `make sim FIRST_SEED=300000000 SEEDS=2000` runs more of them. */
const SEEDS = 4;

describe('simulation: the embedded store with --defer-flush', function () {
  this.timeout(300_000 + SEEDS * 5_000);

  it(`keeps every guarantee over ${SEEDS} seeds from ${DEFERRING_SEEDS_FROM} (S1, S2)`, async () => {
    let grants = 0;
    for (let seed = DEFERRING_SEEDS_FROM; seed < DEFERRING_SEEDS_FROM + SEEDS; seed += 1) {
      const outcome = await runSeed(seed);
      if (outcome.violations.length > 0) throw new Error(await reportOf(outcome, (play) => runSeed(seed, play)));
      grants += outcome.grants;
    }
    expect(grants).to.be.at.least(150 * SEEDS);
  });
});
