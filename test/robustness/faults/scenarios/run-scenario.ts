import { join } from 'node:path';
import { runMocha } from '../../mutants/mocha-run.js';
import { type Control, type Outcome, Stage } from '../harness/stage.js';
import type { ProcessScenario, SuiteScenario } from './scenario.js';

/** Runs a scenario once in this process, disabling the safeguards of `control` if given. */
export async function play(scenario: ProcessScenario, folder: string, control?: Control): Promise<Outcome> {
  const stage = new Stage(join(folder, control === undefined ? 'run' : 'control'), control, scenario.store);
  try {
    let figure: Awaited<ReturnType<ProcessScenario['play']>> = () => '';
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

/** Runs the tests of a scenario. Each failure counts as a violation. */
export async function runTests(scenario: SuiteScenario, control?: Control): Promise<Outcome> {
  const { crashes, files, grep = new RegExp(`\\b${scenario.id}: `), id, limitMs } = scenario;
  // The tests inherit this variable. Each scenario has its own process.
  if (crashes !== undefined) process.env['CRASHES'] ??= String(crashes);
  const run = await runMocha(files, grep, control?.edits ?? [], limitMs);
  if (run.kind === 'broken') throw new Error(run.why);
  const tests = run.passed.length + run.failed.length;
  if (tests === 0) throw new Error(`${files.join(', ')}: no test of ${id}`);
  if (control !== undefined && !run.patched) throw new Error('the tests do not load what the control patches');
  const violations = run.failed.map(({ fullTitle, error }) => `${fullTitle}: ${error}`);
  const figure = `${tests} test${tests === 1 ? '' : 's'} pass`;
  return { violations, figure: crashes === undefined ? figure : `${figure}, ${process.env['CRASHES']} crashes` };
}
