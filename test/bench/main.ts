import { spawnSync } from 'node:child_process';
import { commitText, VERSION } from '../support/machine.js';
import { GO_BUILD, JAVA_BUILD } from './project-files.js';
import { publish } from './report/publish.js';
import { ALL_PROGRAMS, describeSetup } from './report/setup.js';
import { figuresTable } from './report/tables.js';
import { ALL_ROWS } from './rows/all-rows.js';
import { readSettings } from './settings.js';
import { noteStolen } from './stolen-time.js';
import { cleanUpOnExit } from './systems/children.js';

cleanUpOnExit();
try {
  await bench();
  process.exit(0);
} catch (error) {
  printError('bench', error);
  process.exit(1);
}

/** Measures and publishes row by row, so that a failing row loses no other. */
async function bench(): Promise<void> {
  const settings = readSettings(process.env);
  const chosen = ALL_ROWS.filter(({ name }) => settings.rows.test(name))
    .map((row) => ({ row, contestants: row.contestants.filter(({ label }) => settings.systems.test(label)) }))
    .filter(({ contestants }) => contestants.length > 0);
  if (chosen.length === 0) {
    const names = ALL_ROWS.map(({ name }) => name).join(', ');
    throw new Error(`nothing to measure: BENCH_ROWS and BENCH_SYSTEMS match no system in the rows ${names}`);
  }
  for (const build of [GO_BUILD, JAVA_BUILD]) {
    if (spawnSync(build, { stdio: 'inherit' }).status !== 0) throw new Error(`${build} failed`);
  }
  const setup = describeSetup(ALL_PROGRAMS);
  process.stdout.write(`${setup}\n`);
  const failed: string[] = [];
  for (const { row, contestants } of chosen) {
    process.stdout.write(`\n${row.name}, from second ${Math.round(process.uptime())}\n`);
    try {
      const { result: figures, note } = await noteStolen(() => row.measure(contestants, settings.seconds));
      process.stdout.write(`${figuresTable(figures)}\n${note === undefined ? '' : `${note}\n`}`);
      const result = { version: VERSION, date: new Date().toISOString().slice(0, 10), commit: commitText(), figures };
      if (settings.publishes) await publish(setup, row.name, { ...result, ...(note && { note }) });
    } catch (error) {
      printError(row.name, error);
      failed.push(row.name);
    }
  }
  if (failed.length > 0) throw new Error(`rows failed; repeat them with BENCH_ROWS='${failed.join('|')}'`);
}

function printError(where: string, error: unknown): void {
  process.stderr.write(`${where}: ${error instanceof Error ? error.message : error}\n`);
}
