import { expect } from 'chai';
import { simulateEmbedded } from './embedded-system.js';
import { commit, reportOf, shrink } from './failure.js';
import type { Outcome } from './outcome.js';
import type { RunOptions } from './systems.js';

/** No time limit, so that load cannot change the result. */
const SHRINK_BUDGET = { ms: Number.POSITIVE_INFINITY, runs: 60 };

/** Frees leases when a stream ends, which reliably causes a violation. */
function broken(seed: number, play?: RunOptions): Promise<Outcome> {
  return simulateEmbedded(seed, play, { closesOnBreak: true });
}

describe('simulation: a failure', () => {
  if (process.env['SEED'] !== undefined) return;

  let seed = 0;
  let outcome: Outcome;

  before(async function findOne() {
    // Find a failure with enough faults to shrink.
    do {
      seed += 1;
      outcome = await broken(seed);
    } while (!/^(S1|I4)/.test(outcome.violations[0] ?? '') || outcome.faults < 4 || outcome.faults > 12);
  });

  it('shrinks to a minimal set of faults', async () => {
    const shortest = await shrink(outcome, (play) => broken(seed, play), SHRINK_BUDGET);
    expect(shortest.violations).to.have.length.greaterThan(0);
    expect(shortest.faults).to.be.at.most(outcome.faults);
    const needed = shortest.injected.map(({ number }) => number);
    for (const number of needed) {
      const { violations } = await broken(seed, { faults: new Set(needed.filter((other) => other !== number)) });
      expect(violations[0]?.split(' ', 1)).to.not.deep.equal(shortest.violations[0]?.split(' ', 1));
    }
  });

  it('reports the replay command, the violation and the history of the affected resource', async () => {
    const report = await reportOf(outcome, (play) => broken(seed, play), { budget: SHRINK_BUDGET });
    const [first, ...rest] = report.split('\n');
    expect(first).to.match(new RegExp(`^SEED=${seed} COMMIT=${commit().replace('+', '\\+')} .*make sim SEED=${seed}$`));
    expect(rest).to.include(outcome.violations[0]);
    const held = rest.flatMap((line) => /holds (\w+) with token/.exec(line)?.[1] ?? []);
    expect(new Set(held)).to.have.property('size', 1);
    expect(rest.length).to.be.lessThan(80);
  });
});
