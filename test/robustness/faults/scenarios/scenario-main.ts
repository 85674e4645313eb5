/** Runs one scenario and then its control, in their own process group. Arguments: id, folder. */
import { join } from 'node:path';
import { findScenario } from './catalog.js';
import { shown, summarizeControl } from './control-result.js';
import { play } from './run-scenario.js';
import type { ScenarioResult } from './scenario.js';

/** Many controls need a race to find their violation. The scenario itself runs once, and must hold. */
const CONTROL_RUNS = 3;

async function run(id: string, folder: string): Promise<ScenarioResult> {
  const scenario = findScenario(id);
  const startMs = performance.now();
  const tookMs = (): number => Math.round(performance.now() - startMs);
  const why = await scenario.impossible?.();
  if (why !== undefined) return { kind: 'not_run', why, tookMs: tookMs() };
  const { control } = scenario;
  const { violations, figure } = await play(scenario, folder);
  if (violations.length > 0) return { kind: 'broken', why: shown(violations), tookMs: tookMs() };
  if (process.env['CONTROLS'] === 'off') return { kind: 'held', figure, tookMs: tookMs() };
  let found = summarizeControl(control, (await play(scenario, folder, control)).violations);
  for (let runs = 1; typeof found === 'string' && runs < CONTROL_RUNS; runs += 1) {
    found = summarizeControl(control, (await play(scenario, join(folder, `repeat-${runs}`), control)).violations);
  }
  if (typeof found === 'string') return { kind: 'broken', why: found, tookMs: tookMs() };
  return { kind: 'held', figure, control: found, tookMs: tookMs() };
}

const [id = '', folder = ''] = process.argv.slice(2);
let result: ScenarioResult;
try {
  result = await run(id, folder);
} catch (error) {
  result = { kind: 'broken', why: error instanceof Error ? (error.stack ?? error.message) : String(error), tookMs: 0 };
}
if (process.send === undefined) {
  console.log(JSON.stringify(result, undefined, 2));
  process.exit();
}
process.send(result, () => process.exit());
