import { expect } from 'chai';
import { FIRST_SEED } from '#support/first-seed.js';
import { reportOf, traceOf } from './failure.js';
import { MIN_SEEDS_FOR_TOTALS, runRange, type Summary } from './range.js';
import { runSeed, systemOf } from './systems.js';

const SEEDS = Number(process.env['SEEDS'] ?? 60);
/** Ends the range early, but not before it has enough seeds for the totals. */
const MINUTES = process.env['SEED_MINUTES'];
const REPLAY = process.env['SEED'];

/** The minimum activity for a seed to be meaningful. */
const LEAST_GRANTS = 200;
const LEAST_FAULTS = 5;
/** Applies to a whole range. Without it, a server that refuses everything during faults would pass. */
const LEAST_SHARE_UNDER_FAULTS = 0.5;

class Broken extends Error {
  constructor(readonly summary: Summary) {
    super(`SEED=${summary.seed}: ${summary.violations[0]}`);
  }
}

describe('simulation: real servers, stores and clients under injected faults', () => {
  if (REPLAY !== undefined) {
    const seed = Number(REPLAY);
    it(`replays seed ${seed} (${systemOf(seed).name})`, async () => {
      const outcome = await runSeed(seed, { isReplay: true });
      process.stdout.write(`${traceOf(outcome)}\n`);
      expect(outcome.violations).to.deep.equal([]);
    });
    return;
  }

  it(`keeps every guarantee over ${MINUTES ? `${MINUTES} minutes of` : SEEDS} seeds from ${FIRST_SEED}`, async () => {
    let [seeds, grants, underFaults, excused, writes, faults, cycles, deadlocks] = [0, 0, 0, 0, 0, 0, 0, 0];
    try {
      await runRange(FIRST_SEED, SEEDS, (summary) => {
        if (summary.violations.length > 0) throw new Broken(summary);
        seeds += 1;
        grants += summary.grants;
        underFaults += summary.grantsUnderFaults;
        excused += summary.excused;
        writes += summary.writes;
        faults += summary.faults;
        cycles += summary.cycles;
        deadlocks += summary.deadlocks;
        expect(summary.grants, `grants of SEED=${summary.seed}`).to.be.at.least(LEAST_GRANTS);
        expect(summary.faults, `faults of SEED=${summary.seed}`).to.be.at.least(LEAST_FAULTS);
      });
    } catch (error) {
      if (!(error instanceof Broken)) throw error;
      const { seed } = error.summary;
      throw new Error(await reportOf(await runSeed(seed), (play) => runSeed(seed, play)));
    }
    expect(seeds).to.be.within(MINUTES ? Math.min(MIN_SEEDS_FOR_TOTALS, SEEDS) : SEEDS, SEEDS);
    expect(writes).to.be.greaterThan(grants / 2);
    const floor = seeds >= MIN_SEEDS_FOR_TOTALS ? LEAST_SHARE_UNDER_FAULTS * LEAST_GRANTS * seeds : 0;
    expect(underFaults, 'grants under faults').to.be.at.least(floor);
    if (seeds >= MIN_SEEDS_FOR_TOTALS) expect(deadlocks).to.be.greaterThan(seeds);
    const counts = `${seeds} seeds, ${grants} grants checked (${underFaults} under faults), ${writes} writes, ${faults} faults`;
    process.stdout.write(`    ${counts}, ${excused} overlaps after clock faults or evictions\n`);
    process.stdout.write(`    ${cycles} wait cycles formed, ${deadlocks} requests refused as deadlocks\n`);
  }).timeout(300_000 + SEEDS * 10_000);
});
