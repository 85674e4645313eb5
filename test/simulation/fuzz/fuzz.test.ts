import { expect } from 'chai';
import { FIRST_SEED } from '#support/first-seed.js';
import { playLocks } from './locks-run.js';
import { faultOf, inputOf, shrinkInput, type TargetName } from './targets.js';

const CASES: Readonly<Record<TargetName, number>> = { sessions: 400, messages: 400, settings: 300 };
/** Each takes some hundredths of a second. */
const LOCK_CASES = 40;

describe('fuzzing in this process', () => {
  for (const [target, cases] of Object.entries(CASES) as [TargetName, number][]) {
    it(`finds no violation in ${target}`, () => {
      for (let seed = FIRST_SEED; seed < FIRST_SEED + cases; seed += 1) {
        const input = inputOf(target, seed);
        const fault = faultOf(input);
        if (fault === undefined) continue;
        expect.fail(`${fault}; play it with make fuzz SEED=${seed}; ${JSON.stringify(shrinkInput(input, fault))}`);
      }
    });
  }

  it('finds no violation in LockService calls', async () => {
    for (let seed = FIRST_SEED; seed < FIRST_SEED + LOCK_CASES; seed += 1) {
      await playLocks(seed).catch((error: unknown) => {
        throw new Error(`${error}; play it with make fuzz SEED=${seed}`, { cause: error });
      });
    }
  });

  it('generates the same input for the same seed', () => {
    for (const target of Object.keys(CASES) as TargetName[]) {
      expect(inputOf(target, 7)).to.deep.equal(inputOf(target, 7));
      expect(inputOf(target, 7)).not.to.deep.equal(inputOf(target, 8));
    }
  });
});
