import { nowUs } from '#support/history/events.js';
import { NO_MAJORITY } from '../controls.js';
import { measured, type Scenario } from '../scenario.js';
import { D13 } from '../servers/storm-scenarios.js';
import { SMALL, sleepUntil, underLoad } from '../steps.js';
import { D8, D9 } from './broken-link-scenarios.js';
import { D8B, D11 } from './link-scenarios.js';
import { LOSSY_SCENARIOS } from './lossy-scenarios.js';
import { D1 } from './partition-scenarios.js';

const D2: Scenario = {
  id: 'D2',
  title: 'two servers with different majorities, A, B, C and C, D, E, contend',
  control: NO_MAJORITY,
  play: async (stage) => {
    const apart = (server: number): readonly number[] => (server === 1 ? [4, 5] : [1, 2]);
    const deployment = await stage.deployment({ ...SMALL, apart });
    const { shifts, failures } = await underLoad(stage, deployment, () => sleepUntil(nowUs() + 5_000_000));
    stage.check('I11', `${failures} failures, though both have their majorities`, failures === 0);
    return (figures) => `${shifts.join(' and ')} leases, ${failures} failures; ${measured(figures)}`;
  },
};

export const NETWORK_SCENARIOS: readonly Scenario[] = [D1, D2, D8, D8B, D9, ...LOSSY_SCENARIOS, D11, D13];
