/**
 * `make faults`: runs the fault scenarios, each in its own process group. Most mainly wait, and run two at a time. The
 * others follow one by one. ROWS=A,C6 selects scenarios; a letter selects its whole group, and `postgres` the variants
 * on PostgreSQL. CONTROLS=off omits the controls.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { ROOT } from '#support/project-root.js';
import { twoAtATime } from '../../mutants/two-at-a-time.js';
import { ProcessGroup } from '../harness/process-group.js';
import { SCENARIOS } from './catalog.js';
import { type Scenario, type ScenarioResult, seconds } from './scenario.js';

const MAIN = fileURLToPath(new URL('./scenario-main.ts', import.meta.url));
const FOLDER = join(ROOT, 'build/faults');
/** For a scenario and up to three runs of its control. */
const LIMIT_MS = 600_000;
const selection = process.env['ROWS'] ?? '';
/** Groups are reused, because each has a cache of compiled sources. */
const idleGroups: ProcessGroup<ScenarioResult>[] = [];

const say = (line: string): boolean => process.stdout.write(`${line}\n`);

function isChosen({ id }: Scenario): boolean {
  if (selection === '') return true;
  return selection.split(',').some((wanted) => wanted === id || wanted === id[0] || id.endsWith(`-${wanted}`));
}

async function run(scenario: Scenario): Promise<ScenarioResult> {
  const folder = join(FOLDER, scenario.id);
  rmSync(folder, { recursive: true, force: true });
  const startMs = performance.now();
  let result: ScenarioResult | undefined;
  const group = idleGroups.pop() ?? new ProcessGroup();
  await group.run(MAIN, [scenario.id, folder], LIMIT_MS, (message) => {
    result = message;
  });
  idleGroups.push(group);
  const tookMs = Math.round(performance.now() - startMs);
  result ??= { kind: 'broken', why: `not done after ${seconds(tookMs)}`, tookMs };
  show(scenario, result);
  return result;
}

function show({ id, title }: Scenario, result: ScenarioResult): void {
  const took = seconds(result.tookMs);
  if (result.kind !== 'held') {
    say(`${id}: ${title}\n  ${result.kind === 'broken' ? 'BROKEN' : 'not run'}  ${took}\n  ${result.why}`);
    return;
  }
  say(`${id}: ${title}\n  held  ${took}\n  ${result.figure}`);
  const { control } = result;
  if (control) say(`  control: ${control.violations} violations without ${control.without}\n    ${control.first}`);
}

const chosen = SCENARIOS.filter(isChosen);
if (chosen.length === 0) say(`unknown scenario: ${selection}; choose from ${SCENARIOS.map(({ id }) => id).join(', ')}`);
const paired = chosen.filter(({ runsAlone }) => !runsAlone);
const results = [...(await twoAtATime(paired, run))];
for (const scenario of chosen) if (scenario.runsAlone) results.push(await run(scenario));
const count = (kind: ScenarioResult['kind']): number => results.filter((result) => result.kind === kind).length;
const tookS = Math.round(process.uptime());
say(`${count('held')} of ${chosen.length} scenarios held, ${count('not_run')} could not be run here; ${tookS} s`);
process.exitCode = count('broken') === 0 && chosen.length > 0 ? 0 : 1;
