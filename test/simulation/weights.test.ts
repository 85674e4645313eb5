import { expect } from 'chai';
import { FIRST_SEED } from '#support/first-seed.js';
import { SeededRandom } from '#support/seeded-random.js';
import { simulateEmbedded } from './embedded-system.js';
import { reportOf } from './failure.js';
import type { Outcome } from './outcome.js';
import { simulatePostgres } from './postgres-system.js';
import { simulateRedlock } from './redlock/redlock-system.js';
import type { RunOptions, Scenario } from './scenario.js';
import { backgroundLoad, company, mediumHolds, names, SIDE, shortHolds } from './workloads.js';

const SEEDS = Number(process.env['WEIGHT_SEEDS'] ?? 6);

/** Sessions and unary callers take permits of different weights from one or two semaphores. */
function scenarioOf(seed: number): Pick<Scenario, 'calls' | 'clients' | 'maxTtlMs' | 'minTtlMs' | 'resources'> {
  const random = new SeededRandom(seed);
  const base = { resources: names(random.pick([1, 2])), minTtlMs: 300, maxTtlMs: 700 };
  const workloads = company(random, base, [3, shortHolds], [1, mediumHolds], [1, backgroundLoad]);
  return {
    ...base,
    clients: workloads.map((work) => ({ ...work, nested: 0, several: 0, permits: 0.9, hasWeights: true })),
    resources: [...base.resources, ...SIDE],
    calls: { shared: 0, permits: 0.9, hasWeights: true },
  };
}

const SYSTEMS: Readonly<Record<string, (seed: number, play?: RunOptions) => Promise<Outcome>>> = {
  'the embedded store': (seed, play) => simulateEmbedded(seed, play, { scenario: scenarioOf(seed) }),
  PostgreSQL: (seed, play) => simulatePostgres(seed, play, { scenario: scenarioOf(seed) }),
  Redis: (seed, play) => simulateRedlock(seed, play, { scenario: { ...scenarioOf(seed), isShared: false } }),
};

describe('simulation: weighted permits', function () {
  this.timeout(300_000 + SEEDS * 10_000);

  for (const [name, simulate] of Object.entries(SYSTEMS)) {
    it(`keep every guarantee for each slot on ${name} (S1, S2)`, async () => {
      let grants = 0;
      for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed += 1) {
        const outcome = await simulate(seed);
        if (outcome.violations.length > 0)
          throw new Error(await reportOf(outcome, (play) => simulate(seed, play), { file: import.meta.filename }));
        grants += outcome.grants;
      }
      expect(grants).to.be.above(100 * SEEDS);
    });
  }
});
