// Runs the tests of groups or suites with `mocha --parallel`. Tests with `(timed)` in their title check a time, so they
// run afterwards, alone. The last line is `N passed, N failed`.
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { availableParallelism, tmpdir, uptime } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { GROUPS, mentions, type Part } from './groups.js';
import { SUITES } from './lists.js';

/** One more than the cores, because many tests mostly wait. */
const JOBS = Number(process.env['JOBS']) || availableParallelism() + 1;
/** Servers on PostgreSQL pause their grants after a larger jump. */
const CLOCK_JUMP_MS = 100;
const WITH_SDKS = ['../scripts/tools/with-sdks', '../scripts/tools/with-java'];
const TIMED = /\(timed\)/;
const SUMMARY = /^(\d+) passed, (\d+) failed$/;

/** Mocha reports a file only when it ends, so each of its processes names its current test in a file here. */
const RUNNING_TESTS = mkdtempSync(join(tmpdir(), 'holdfast-running-'));
const children = new Map<ChildProcess, string>();
/** The first line of each failure, to repeat after the last batch. */
const failures: string[] = [];
const total = { passed: 0, failed: 0 };

async function execute(name: string, [program = '', ...args]: readonly string[], env?: Part['env']): Promise<void> {
  console.log(`-- ${name}`);
  const child = spawn(program, args, {
    stdio: ['ignore', 'pipe', 'inherit'],
    env: { ...process.env, ...env, RUNNING_TESTS },
  });
  children.set(child, name);
  let [passed, failed] = [0, 0];
  createInterface(child.stdout).on('line', (line) => {
    const summary = SUMMARY.exec(line);
    if (summary) [passed, failed] = [Number(summary[1]), Number(summary[2])];
    else console.log(line);
    if (line.startsWith('FAILED ')) failures.push(line);
  });
  const [code, signal] = await once(child, 'close');
  children.delete(child);
  if (code !== 0 && failed === 0) {
    failures.push(`FAILED ${name}: ended with ${signal ?? code}`);
    failed = 1;
  }
  total.passed += passed;
  total.failed += failed;
}

/** Joins the parts that have the same settings, for one run of Mocha each. Those that need the SDKs come last. */
function toBatches(parts: readonly Part[]): readonly Part[] {
  const groups = Map.groupBy(parts, ({ env, titles, needs }) =>
    JSON.stringify([env, titles?.source, needs === 'sdks']),
  );
  return [...groups.values()]
    .map((group) => ({ ...group[0], files: group.flatMap(({ files }) => files) }))
    .filter(({ files }) => files.length > 0)
    .sort((a, b) => Number(a.needs === 'sdks') - Number(b.needs === 'sdks'));
}

function runMocha({ files, titles, env = {}, needs }: Part, kind: 'timed' | 'untimed'): Promise<void> {
  // The features share servers, so one process loads them all.
  const specs = new Set(files.map((file) => (file.startsWith('e2e/features/') ? 'e2e/features/all.ts' : file)));
  const grep = `^(?${kind === 'timed' ? '=' : '!'}.*${TIMED.source}).*(?:${titles?.source ?? ''})`;
  const mocha = ['../node_modules/.bin/mocha', ...specs, '--grep', grep];
  if (kind === 'untimed' && specs.size > 1) mocha.push('--parallel', '--jobs', String(JOBS));
  // A file may have only timed tests, or only tests for releases that are not selected. But titles must match.
  if (titles === undefined || kind === 'timed') mocha.push('--no-fail-zero');
  const name = [
    ...Object.entries(env).map((entry) => entry.join('=')),
    ...(kind === 'timed' ? ['the timed tests of'] : []),
    files.length > 1 ? `${files.length} files` : files[0],
  ].join(' ');
  return execute(name, needs === 'sdks' ? [...WITH_SDKS, ...mocha] : mocha, env);
}

/** Reports when the machine's clock jumps ahead, because that can fail the running tests. */
async function watchClock(): Promise<never> {
  for (;;) {
    // The readings of the uptime enclose those of the clock, so that a delay between them is not taken for a jump.
    const [startSeconds, startMs] = [uptime(), Date.now()];
    await sleep(1_000, undefined, { ref: false });
    const jumpMs = Math.round(Date.now() - startMs - (uptime() - startSeconds) * 1_000);
    if (jumpMs > CLOCK_JUMP_MS) console.log(`The machine's clock jumped ahead by ${jumpMs} ms, which can fail tests.`);
  }
}

/** Names the tests during which a process has crashed or is still running. */
function printUnfinishedTests(): void {
  for (const file of readdirSync(RUNNING_TESTS).map((name) => join(RUNNING_TESTS, name))) {
    const activity = readFileSync(file, 'utf8');
    if (activity !== '') console.log(`UNFINISHED ${activity}`);
  }
}

function interrupt(): never {
  for (const name of children.values()) console.log(`UNFINISHED ${name}`);
  printUnfinishedTests();
  // On this signal, Mocha also ends its workers.
  for (const child of children.keys()) child.kill('SIGINT');
  process.exit(130);
}

process.on('exit', () => rmSync(RUNNING_TESTS, { recursive: true, force: true }));
process.on('SIGINT', interrupt).on('SIGTERM', interrupt);
const parts = process.argv.slice(2).flatMap((name) => {
  const found = SUITES[name]?.tests ?? GROUPS[name as keyof typeof GROUPS];
  if (found !== undefined) return found;
  console.error(`unknown group: ${name}; choose from ${Object.keys(GROUPS).join(', ')}`);
  return process.exit(2);
});
const batches = toBatches(parts);
void watchClock();

// After a failed build, the tests name what they miss.
if (parts.some(({ needs }) => needs)) await execute('building the releases', ['../scripts/releases/build-releases']);
const sdks =
  parts.some(({ needs }) => needs === 'sdks') &&
  execute('building the SDKs', [...WITH_SDKS, '../scripts/compile/build-sdk-workers']);
for (const batch of batches) {
  if (batch.needs === 'sdks') await sdks;
  await runMocha(batch, 'untimed');
}
for (const batch of batches) {
  const files = batch.files.filter((file) => mentions(file, TIMED));
  if (files.length > 0) await runMocha({ ...batch, files }, 'timed');
}
for (const line of failures) console.log(line);
printUnfinishedTests();
if (total.passed === 0) total.failed ||= 1;
console.log(`${total.passed} passed, ${total.failed} failed`);
process.exitCode = total.failed === 0 ? 0 : 1;
