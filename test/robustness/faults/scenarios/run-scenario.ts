import { join } from 'node:path';
import { type Control, type Outcome, Stage } from '../harness/stage.js';
import type { Scenario } from './scenario.js';

/** Runs a scenario once in this process, disabling the safeguards of `control` if given. */
export async function play(scenario: Scenario, folder: string, control?: Control): Promise<Outcome> {
  const stage = new Stage(join(folder, control === undefined ? 'run' : 'control'), control, scenario.store);
  try {
    let figure: Awaited<ReturnType<Scenario['play']>> = () => '';
    let failure: unknown;
    try {
      figure = await scenario.play(stage);
    } catch (error) {
      failure = error;
    }
    const judgement = await stage.finish().catch((error: unknown) => {
      // The first failure is the more informative one.
      throw failure ?? error;
    });
    // With a safeguard disabled, the expected violation may abort the run.
    const isBroken = judgement.violations.some((violation) => control?.breaks.test(violation));
    if (failure !== undefined && !isBroken) throw failure;
    return { violations: judgement.violations, figure: figure(judgement.figures) };
  } finally {
    await stage.end();
  }
}
