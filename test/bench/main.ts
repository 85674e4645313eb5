import { execFileSync, spawnSync } from 'node:child_process';
import { commitText, setupText, VERSION } from '../support/machine.js';
import { providePostgres } from '../support/postgres/provide-postgres.js';
import { provideRedis } from '../support/provide-redis.js';
import { GO_BUILD, JAVA_BUILD, providePython } from './project-files.js';
import { publish } from './report/publish.js';
import { figuresTable } from './report/tables.js';
import { ALL_ROWS } from './rows/all-rows.js';
import { readSettings } from './settings.js';
import { noteStolen } from './stolen-time.js';
import { cleanUpOnExit } from './systems/children.js';
import { etcdVersion } from './systems/etcd.js';
import { NODE_FLAG } from './systems/holdfast.js';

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
  const setup = `${setupText()} (servers with \`${NODE_FLAG}\`), ${providePeers()}`;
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

/** Installs the other systems where necessary, and returns their versions. */
function providePeers(): string {
  for (const build of [GO_BUILD, JAVA_BUILD]) {
    if (spawnSync(build, { stdio: 'inherit' }).status !== 0) throw new Error(`${build} failed`);
  }
  const stores = Object.entries({ Redis: provideRedis(), PostgreSQL: providePostgres() }).map(([name, presence]) => {
    if (presence.kind === 'missing') throw new Error(presence.why);
    return `${name} ${presence.version}`;
  });
  const python = execFileSync(providePython(), ['--version'], { encoding: 'utf8' }).trim();
  return [python, `etcd ${etcdVersion()}`, ...stores].join(', ');
}

function printError(where: string, error: unknown): void {
  process.stderr.write(`${where}: ${error instanceof Error ? error.message : error}\n`);
}
