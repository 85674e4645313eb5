import { expect } from 'chai';
import { POSTGRES_SEEDS_FROM } from '#support/seed-ranges.js';
import { reportOf } from './failure.js';
import type { DatabaseRule } from './postgres-rules.js';
import { simulatePostgres } from './postgres-system.js';
import { runSeed } from './systems.js';

/** `make sim FIRST_SEED=100000000 SEEDS=2000` runs more of them. */
const SEEDS = 20;
const CONTROL_SEEDS = 60;

const CONTROLS: readonly (readonly [without: DatabaseRule, fault: string, breaks: RegExp])[] = [
  ['check the holder', 'cutDatabase', /^(S1|I3|I4)/],
  ['flush before granting', 'crashDatabase', /^(S1|S2|I1|I3|I4)/],
  ['pause after a failover', 'failOver', /^(S1|S2|I1|I3|I4)/],
  ['pause after a failover', 'failOver', /^S3.* the store keeps it/],
];

describe('simulation: servers on one PostgreSQL database', function () {
  this.timeout(300_000 + SEEDS * 10_000);

  it(`keeps every guarantee over ${SEEDS} seeds from ${POSTGRES_SEEDS_FROM}`, async () => {
    let grants = 0;
    for (let seed = POSTGRES_SEEDS_FROM; seed < POSTGRES_SEEDS_FROM + SEEDS; seed += 1) {
      const outcome = await runSeed(seed);
      if (outcome.violations.length > 0) {
        throw new Error(await reportOf(outcome, (play) => runSeed(seed, play)));
      }
      grants += outcome.grants;
    }
    expect(grants).to.be.at.least(200 * SEEDS);
  });

  for (const [without, fault, breaks] of CONTROLS) {
    it(`control: finds ${breaks} without the rule "${without}"`, async () => {
      for (let seed = 1; seed <= CONTROL_SEEDS; seed += 1) {
        const { violations } = await simulatePostgres(seed, {}, { without: [without], kinds: [fault] });
        if (violations.some((violation) => breaks.test(violation))) return;
      }
      expect.fail(`nothing was broken within ${CONTROL_SEEDS} seeds`);
    });
  }
});
