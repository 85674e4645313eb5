/** Measures the tables of the capacity page. Arguments select tables, and the variables below set the load. */
import { execFileSync } from 'node:child_process';
import { readFile, writeFile } from 'node:fs/promises';
import { loadavg } from 'node:os';
import { commitText } from '../../support/machine.js';
import { CAPACITY_FILE, CAPACITY_PAGE, GO_BUILD } from '../project-files.js';
import { setupsText, withSection } from '../report/markdown.js';
import { numberText } from '../report/results.js';
import { describeSetup } from '../report/setup.js';
import { markdownTable } from '../report/tables.js';
import {
  type Contestant,
  EMBEDDED,
  EMBEDDED_DEFERRING,
  POSTGRES,
  REDIS,
  UNARY_HTTP,
  UNARY_POSTGRES,
} from '../rows/contestants.js';
import { readSettings } from '../settings.js';
import { cleanUpOnExit } from '../systems/children.js';
import { Testbed } from '../systems/testbed.js';
import { Holders, measureHolding, measureListing, startGoHolders, type Usage } from './holding.js';
import { CERTIFICATES, CORE_SHARE, measureMove } from './moving.js';

const LEASES = countFrom('LEASES', 100_000);
const SESSIONS = countFrom('SESSIONS', 10_000);

interface Table {
  readonly head: readonly string[];
  readonly contestants: readonly Contestant[];
  measure(testbed: Testbed, target: string): Promise<readonly string[]>;
}

/** How a table was measured. `results/capacity.json` has one for each table. */
interface Origin {
  readonly setup: string;
  readonly date: string;
  readonly commit?: string;
  /** The highest load average. */
  readonly load: number;
}

const USAGE_HEAD = ['Server MB', 'kB each', 'Server CPU', 'Store CPU', 'Lost'];

const TABLES: Readonly<Record<string, Table>> = {
  leases: {
    head: ['Leases', ...USAGE_HEAD, 'Store bytes each', 'Listing CPU s'],
    contestants: [EMBEDDED, EMBEDDED_DEFERRING, POSTGRES, REDIS],
    measure: async (testbed, target) => {
      const usage = await measureHolding(testbed, () => Holders.start([target], 10, LEASES));
      const listing = await measureListing(testbed, target, LEASES - usage.lost);
      return [...usageCells(usage, LEASES), numberText(Math.round(usage.storeBytes / LEASES)), listing.toFixed(1)];
    },
  },
  sessions: {
    head: ['Sessions', ...USAGE_HEAD],
    contestants: [EMBEDDED, POSTGRES, REDIS],
    measure: async (testbed, target) =>
      usageCells(await measureHolding(testbed, () => Holders.start([target], SESSIONS, SESSIONS)), SESSIONS),
  },
  'unary-locks': unaryTable('Locks', 10, LEASES / 5),
  'unary-clients': unaryTable('Clients', SESSIONS / 2, SESSIONS / 2),
  drain: moveTable('SIGTERM', SESSIONS * 0.5),
  crash: moveTable('SIGKILL', SESSIONS * 0.4),
};

function moveTable(signal: NodeJS.Signals, sessionsPerCore: number): Table {
  const sessions = Math.ceil(sessionsPerCore * CORE_SHARE);
  return {
    head: ['Sessions', 'Moved', 'Seconds', 'Attempts', 'CPU ms each', 'Lost'],
    contestants: CERTIFICATES,
    measure: async (testbed, target) => {
      const { attempts, cpuSeconds, lost, moved, seconds } = await measureMove(testbed, target, sessions, signal);
      const cpuMs = (cpuSeconds * 1_000) / moved;
      const counts = [sessions, moved].map((count) => numberText(count));
      return [...counts, seconds.toFixed(1), numberText(attempts), cpuMs.toFixed(1), numberText(lost)];
    },
  };
}

function unaryTable(unit: string, clients: number, locks: number): Table {
  return {
    head: [unit, ...USAGE_HEAD],
    contestants: [UNARY_HTTP, UNARY_POSTGRES],
    measure: async (testbed, url) => {
      execFileSync(GO_BUILD, { stdio: 'inherit' });
      const start = () => startGoHolders(url, Math.ceil(clients), Math.ceil(locks));
      return usageCells(await measureHolding(testbed, start), Math.ceil(locks));
    },
  };
}

function countFrom(variable: string, fallback: number): number {
  const count = Number(process.env[variable] ?? fallback);
  if (!Number.isInteger(count) || count < 10) throw new Error(`${variable} must be a whole number of at least 10`);
  return count;
}

function usageCells({ emptyMegabytes, lost, megabytes, serverCpu, storeCpu }: Usage, count: number): readonly string[] {
  const percent = (share: number): string => (share === 0 ? '–' : `${(share * 100).toFixed(1)} %`);
  const kilobytes = ((megabytes - emptyMegabytes) * 1_000) / count;
  const cpu = [percent(serverCpu), percent(storeCpu)];
  return [numberText(count), numberText(megabytes), kilobytes.toFixed(1), ...cpu, numberText(lost)];
}

async function measureTable(name: string, setup: string): Promise<void> {
  const table = TABLES[name];
  if (table === undefined) throw new Error(`unknown table ${name}: choose from ${Object.keys(TABLES).join(', ')}`);
  const { systems, publishes } = readSettings(process.env);
  const [lines, loads]: [string[][], number[]] = [[], []];
  for (const { label, system } of table.contestants.filter((each) => systems.test(each.label))) {
    const testbed = new Testbed();
    try {
      lines.push([label.replace('Holdfast, ', ''), ...(await table.measure(testbed, await system(testbed)))]);
      loads.push(loadavg()[0] ?? 0);
      process.stdout.write(`${name}: ${lines.at(-1)?.join(' | ')}\n`);
    } finally {
      await testbed.stop();
    }
  }
  if (!publishes) return;
  const date = new Date().toISOString().slice(0, 10);
  const origin = { setup, date, commit: commitText(), load: Math.ceil(Math.max(...loads)) };
  await publish(name, markdownTable(['', ...table.head], lines), origin);
}

async function publish(name: string, table: string, origin: Origin): Promise<void> {
  const origins: Record<string, Origin> = { ...JSON.parse(await readFile(CAPACITY_FILE, 'utf8')), [name]: origin };
  await writeFile(CAPACITY_FILE, `${JSON.stringify(origins, undefined, 2)}\n`);
  const setups = setupsText(Object.entries(origins).map(([each, { setup }]) => ({ name: each, setup })));
  const page = withSection(await readFile(CAPACITY_PAGE, 'utf8'), name, table, 'make capacity');
  await writeFile(CAPACITY_PAGE, withSection(page, 'setup', setups, 'make capacity'));
}

cleanUpOnExit();
const setup = describeSetup(['Go', 'Redis', 'PostgreSQL']);
process.stdout.write(`${setup}\n`);
const names = process.argv.slice(2);
for (const name of names.length > 0 ? names : Object.keys(TABLES)) await measureTable(name, setup);
process.exit(0);
