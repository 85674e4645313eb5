import { expect } from 'chai';
import { SENTINEL_SEEDS_FROM } from '#support/seed-ranges.js';
import { reportOf } from './failure.js';
import { runSeed } from './systems.js';

/** `make sim FIRST_SEED=400000000 SEEDS=2000` runs more of them. The mutant `group-pause` is their control. */
const SEEDS = 20;

describe('simulation: servers on a Redis with Sentinel', () => {
  it(`keeps every guarantee over ${SEEDS} seeds from ${SENTINEL_SEEDS_FROM}`, async () => {
    let grants = 0;
    for (let seed = SENTINEL_SEEDS_FROM; seed < SENTINEL_SEEDS_FROM + SEEDS; seed += 1) {
      const outcome = await runSeed(seed);
      if (outcome.violations.length > 0) throw new Error(await reportOf(outcome, (play) => runSeed(seed, play)));
      grants += outcome.grants;
    }
    expect(grants).to.be.at.least(200 * SEEDS);
  }).timeout(300_000 + SEEDS * 10_000);
});
