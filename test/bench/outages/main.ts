/** `make bench-outages`: measures the cells that `OUTAGES` matches, and merges each into the published table. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { loadavg } from 'node:os';
import { setTimeout as elapsed } from 'node:timers/promises';
import { commitText } from '../../support/machine.js';
import { PREVIOUS_RELEASE } from '../../support/releases.js';
import { times } from '../generator/driver.js';
import { OUTAGES_FILE, OUTAGES_PAGE } from '../project-files.js';
import { setupsText, withSection } from '../report/markdown.js';
import { describeSetup } from '../report/setup.js';
import { markdownTable } from '../report/tables.js';
import { cleanUpOnExit } from '../systems/children.js';
import { Testbed } from '../systems/testbed.js';
import { CELLS, type Cell } from './cells.js';
import { COLUMNS, cellText, regressions } from './columns.js';
import type { Outage } from './load.js';

/** A cell mostly waits, so several can share the machine if they do not start together. */
const AT_A_TIME = 3;
const STAGGER_MS = 20_000;

type Result = Outage & { readonly machine: string; readonly load: number };

const nameOf = ({ row, version }: Cell): string => `${row}, ${version}`;

const ROWS = [...new Set(CELLS.map(({ row }) => row))];

function readResults(): Record<string, Result> {
  return existsSync(OUTAGES_FILE) ? JSON.parse(readFileSync(OUTAGES_FILE, 'utf8')) : {};
}

function regressionsText(saved: Readonly<Record<string, Result>>): string {
  const { version } = PREVIOUS_RELEASE;
  const compared = ROWS.flatMap((row) => {
    const [current, previous] = [saved[`${row}, current`], saved[`${row}, ${version}`]];
    return current && previous ? [regressions(current, previous).map((text) => `- ${row}. ${text}`)] : [];
  });
  if (compared.length === 0) return `No row has been compared with ${version}.`;
  const list = compared.flat().join('\n');
  return `Clearly worse than ${version}, in ${compared.length} compared rows:${list ? `\n\n${list}` : ' nothing.'}`;
}

function publish(name: string, result: Result): void {
  const saved = readResults();
  saved[name] = result;
  const entries = CELLS.map(nameOf).flatMap((key) => (saved[key] ? [`  "${key}": ${JSON.stringify(saved[key])}`] : []));
  writeFileSync(OUTAGES_FILE, `{\n${entries.join(',\n')}\n}\n`);

  const lines = ROWS.map((row) => [row, ...COLUMNS.map((column) => cellText(column, saved[`${row}, current`]))]);
  const origins = ROWS.flatMap((name) => {
    const setup = saved[`${name}, current`]?.machine;
    return setup === undefined ? [] : { name, setup };
  });
  const table = markdownTable(['', ...COLUMNS.map(({ title }) => title)], lines);
  const page = readFileSync(OUTAGES_PAGE, 'utf8');
  writeFileSync(OUTAGES_PAGE, withSection(page, 'outages', `${setupsText(origins)}\n\n${table}`, 'make bench-outages'));
}

cleanUpOnExit();
const queue = CELLS.filter((cell) => new RegExp(process.env['OUTAGES'] ?? '').test(nameOf(cell)));
if (queue.length === 0) throw new Error(`nothing to measure: OUTAGES matches none of\n${CELLS.map(nameOf).join('\n')}`);
const machine = describeSetup(['etcd', 'Redis', 'PostgreSQL']);
process.stdout.write(`${machine}\n`);
const setup = { date: new Date().toISOString().slice(0, 10), commit: commitText(), machine };
await times(AT_A_TIME, async (lane) => {
  await elapsed(lane * STAGGER_MS);
  for (let cell = queue.shift(); cell !== undefined; cell = queue.shift()) {
    const testbed = new Testbed();
    try {
      const outage = await cell.measure(testbed);
      process.stdout.write(`${nameOf(cell)}: ${JSON.stringify(outage)}\n`);
      publish(nameOf(cell), { ...outage, ...setup, load: Math.ceil(loadavg()[0] ?? 0) });
    } catch (error) {
      process.stderr.write(`${nameOf(cell)} failed: ${error}\n`);
      process.exitCode = 1;
    }
    await testbed.stop();
  }
});
process.stdout.write(`${regressionsText(readResults())}\n`);
process.exit();
