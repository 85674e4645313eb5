import { expect } from 'chai';
import { FIRST_SEED } from '#support/first-seed.js';
import { reportOf } from './failure.js';
import type { Outcome } from './outcome.js';
import { simulatePostgres } from './postgres-system.js';
import { simulateRedlock } from './redlock/redlock-system.js';
import type { RunOptions } from './scenario.js';

const SEEDS = Number(process.env['ORDER_SEEDS'] ?? 6);

/** Clients keep working for long after the last fault, because only then is the order between servers checked. */
const scenario = { servers: 3, clockFaults: 'none', calmMs: 4_000 } as const;

const SYSTEMS: Readonly<Record<string, (seed: number, play?: RunOptions) => Promise<Outcome>>> = {
  PostgreSQL: (seed, play) => simulatePostgres(seed, play, { scenario }),
  Redis: (seed, play) =>
    simulateRedlock(seed, play, { scenario: { ...scenario, lastStartsMs: 0 }, kinds: ['killServer', 'cutStream'] }),
};

describe('simulation', function () {
  this.timeout(300_000 + SEEDS * 60_000);

  for (const [name, simulate] of Object.entries(SYSTEMS)) {
    it(`serves waiters in order across servers once messages are prompt, on ${name} (L2)`, async () => {
      for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed += 1) {
        const outcome = await simulate(seed);
        if (outcome.violations.length > 0)
          throw new Error(await reportOf(outcome, (play) => simulate(seed, play), { file: import.meta.filename }));
        expect(outcome.grants).to.be.above(100);
      }
    });
  }
});
