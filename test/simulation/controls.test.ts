import { expect } from 'chai';
import type { ScriptRule } from '#support/redlock/script-rules.js';
import { simulateEmbedded } from './embedded-system.js';
import type { Outcome } from './outcome.js';
import type { RedlockScenario } from './redlock/redlock-scenario.js';
import { simulateRedlock } from './redlock/redlock-system.js';
import type { Sabotage } from './scenario.js';

type RedlockSabotage = Sabotage<ScriptRule, RedlockScenario>;

/** A deliberately broken rule, and the violation that must appear within a number of seeds. */
interface Control {
  readonly without: string;
  readonly run: (seed: number) => Promise<Outcome>;
  /** The same run with the rule intact, to show that the faults alone break nothing. */
  readonly keeps: (seed: number) => Promise<Outcome>;
  readonly breaks: RegExp;
  readonly withinSeeds: number;
}

/** Builds both runs on Redis with the same fault kinds. */
function over(broken: RedlockSabotage, ...kinds: readonly string[]): Pick<Control, 'run' | 'keeps'> {
  const faults = kinds.length === 0 ? {} : { kinds };
  return {
    run: (seed) => simulateRedlock(seed, {}, { ...broken, ...faults }),
    keeps: (seed) => simulateRedlock(seed, {}, faults),
  };
}

const CONTROLS: readonly Control[] = [
  {
    without: 'the comparison of ballots',
    ...over({ without: ['ballots'] }, 'slowServer', 'duplicate'),
    breaks: /^(S1|S2|I4)/,
    withinSeeds: 100,
  },
  {
    without: 'the window of tokens',
    ...over({ without: ['window'] }, 'slowServer', 'duplicate', 'pauseRedis'),
    breaks: /^S2/,
    withinSeeds: 100,
  },
  {
    without: 'the quarantine',
    ...over({ without: ['membership'] }, 'wipeRedis', 'wipeInTurn', 'pauseClient'),
    breaks: /^(S1|S2|I4)/,
    withinSeeds: 60,
  },
  {
    without: 'the owner check on release',
    ...over({ without: ['owner of a release'] }),
    breaks: /^(S1|I4)/,
    withinSeeds: 60,
  },
  {
    without: 'waiting for the holder when a stream ends',
    ...over({ closesOnBreak: true }, 'cutStream', 'cutServer'),
    breaks: /^(S1|I4)/,
    withinSeeds: 60,
  },
  {
    without: 'waiting for the holder when a stream to an embedded store ends',
    run: (seed) => simulateEmbedded(seed, {}, { closesOnBreak: true }),
    keeps: (seed) => simulateEmbedded(seed),
    breaks: /^(S1|I4)/,
    withinSeeds: 60,
  },
  {
    without: 'fencing at the resource',
    ...over({ unfenced: true }),
    breaks: /^I2/,
    withinSeeds: 60,
  },
  {
    without: 'the swap of an adoption',
    ...over({ without: ['adoption swap'] }, 'cutServer', 'slowServer', 'unsteady'),
    breaks: /^(S1|I4)/,
    withinSeeds: 400,
  },
];

describe('simulation: control runs with a rule disabled', () => {
  if (process.env['SEED'] !== undefined) return;

  for (const { without, run, keeps, breaks, withinSeeds } of CONTROLS) {
    it(`finds a violation without ${without} (control)`, async () => {
      const broken: string[] = [];
      for (let seed = 1; seed <= withinSeeds && broken.length === 0; seed += 1) {
        const { violations } = await run(seed);
        broken.push(...violations.filter((violation) => breaks.test(violation)));
        expect((await keeps(seed)).violations, `seed ${seed} with ${without}`).to.deep.equal([]);
      }
      expect(broken).to.not.have.length(0);
    }).timeout(300_000 + withinSeeds * 2_000);
  }
});
