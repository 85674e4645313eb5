import { expect } from 'chai';
import { FIRST_SEED } from '#support/first-seed.js';
import { simulateEmbedded } from './embedded-system.js';
import { reportOf } from './failure.js';
import type { Outcome } from './outcome.js';
import { simulatePostgres } from './postgres-system.js';
import { simulateRedlock } from './redlock/redlock-system.js';
import type { RunOptions } from './scenario.js';

const SEEDS = Number(process.env['UNARY_SEEDS'] ?? 6);
const CONTROL_SEEDS = 120;

const calls = { shared: 0.3, permits: 0.4, several: 0.3, checksReleases: true };
/** Faults under which a store keeps its data, and so must remember every release. */
const PROCESS_FAULTS = ['pauseServer', 'pauseClient', 'cutStream'];
const SHARED = { servers: 3, clockFaults: 'none', calls } as const;
const ON_POSTGRES = { scenario: SHARED, kinds: [...PROCESS_FAULTS, 'killServer', 'cutDatabase', 'slowDatabase'] };

const SYSTEMS: Readonly<Record<string, (seed: number, play?: RunOptions) => Promise<Outcome>>> = {
  PostgreSQL: (seed, play) => simulatePostgres(seed, play, ON_POSTGRES),
  Redis: (seed, play) =>
    simulateRedlock(seed, play, {
      scenario: { ...SHARED, lastStartsMs: 0, isShared: false },
      kinds: [...PROCESS_FAULTS, 'killServer', 'cutLink', 'slowLink', 'loseSome', 'loseAnswers', 'duplicate'],
    }),
  'the embedded store': (seed, play) =>
    simulateEmbedded(seed, play, { scenario: { calls }, kinds: [...PROCESS_FAULTS, 'slowDisk'] }),
};

describe('simulation: duplicated, delayed and abandoned unary calls for every kind of lock', function () {
  this.timeout(300_000 + SEEDS * 10_000);

  for (const [name, simulate] of Object.entries(SYSTEMS)) {
    it(`keep every guarantee, and never revive a released key, on ${name}`, async () => {
      for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed += 1) {
        const outcome = await simulate(seed);
        if (outcome.violations.length > 0)
          throw new Error(await reportOf(outcome, (play) => simulate(seed, play), { file: import.meta.filename }));
        expect(outcome.grants).to.be.above(100);
      }
    });
  }

  it('control: a released key is granted again if the store does not refuse it', async () => {
    for (let seed = 1; seed <= CONTROL_SEEDS; seed += 1) {
      const { violations } = await simulatePostgres(seed, {}, { ...ON_POSTGRES, without: ['refuse a retired key'] });
      if (violations.some((violation) => /^S4.*after it had released it/.test(violation))) return;
    }
    expect.fail(`nothing was broken within ${CONTROL_SEEDS} seeds`);
  }).timeout(300_000 + CONTROL_SEEDS * 10_000);
});
