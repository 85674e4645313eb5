// Runs tests in several Mocha processes at a time. Tests with `(timed)` in their title check a time, so they run
// afterwards, alone. The last line is `N passed, N failed`.
// `mocha --parallel` has a fixed number of processes and knows no durations, which made the integration suite slower.
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { availableParallelism, cpus, tmpdir, uptime } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Batch, planBatches } from './batches.js';
import { GROUPS, mentions, type Part, type Prerequisite } from './groups.js';
import { NOT_NIGHTLY, SUITES } from './lists.js';

const JOBS = Number(process.env['JOBS']);
/** Many tests mostly wait, so processes are added up to the maximum while this much of a core is idle. */
const IDLE_CORES = 0.5;
const MIN_PROCESSES = JOBS || availableParallelism();
const MAX_PROCESSES = JOBS || 2 * availableParallelism() + 1;
const SAMPLE_MS = 3_000;
/** Servers on PostgreSQL pause their grants after a larger jump. */
const CLOCK_JUMP_MS = 100;
const WITH_SDKS = ['../scripts/tools/with-sdks', '../scripts/tools/with-java'];
const TIMED = /\(timed\)/;
const SUMMARY = /^(\d+) passed, (\d+) failed$/;

/** The output has only the files that have ended, so each Mocha process names its current test in a file here. */
const RUNNING_TESTS = mkdtempSync(join(tmpdir(), 'holdfast-running-'));
const children = new Map<ChildProcess, string>();
/** The first line of each failure, to repeat after the last batch. */
const failures: string[] = [];
const total = { passed: 0, failed: 0 };
const batchesWithTests = new Set<Batch>();

/** Returns the number of tests that have passed or failed. */
async function execute(name: string, [program = '', ...args]: readonly string[], env?: Part['env']): Promise<number> {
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
  return passed + failed;
}

async function runMocha(batch: Batch, files: readonly string[], kind: 'timed' | 'untimed'): Promise<void> {
  const { titles, env = {}, needs } = batch.part;
  const grep = `^(?${kind === 'timed' ? '=' : '!'}.*${TIMED.source}).*(?:${titles?.source ?? ''})`;
  const mocha = ['../node_modules/.bin/mocha', ...files, '--grep', grep, '--no-fail-zero'];
  const name = [
    ...Object.entries(env).map((entry) => entry.join('=')),
    ...(kind === 'timed' ? ['the timed tests of'] : []),
    files.length > 1 ? `${files[0]} and ${files.length - 1} more` : files[0],
  ].join(' ');
  if ((await execute(name, needs === 'sdks' ? [...WITH_SDKS, ...mocha] : mocha, env)) > 0) batchesWithTests.add(batch);
}

/** Builds what the batches need, and adds it to `ready`. After a failure, the tests name what they miss. */
async function prepare(batches: readonly Batch[], ready: Set<Prerequisite>): Promise<void> {
  const needed = batches.flatMap(({ part }) => part.needs ?? []);
  if (needed.length > 0) await execute('building the releases', ['../scripts/releases/build-releases']);
  ready.add('releases');
  if (needed.includes('sdks'))
    await execute('building the SDKs', [...WITH_SDKS, '../scripts/compile/build-sdk-workers']);
  ready.add('sdks');
}

async function measureIdleCores(): Promise<number> {
  const idleMs = (): number => cpus().reduce((sum, { times }) => sum + times.idle, 0);
  const before = idleMs();
  await sleep(SAMPLE_MS, undefined, { ref: false });
  return (idleMs() - before) / SAMPLE_MS;
}

async function runQueue(batches: readonly Batch[]): Promise<void> {
  const waiting = new Set(batches);
  const running = new Set<Promise<unknown>>();
  const track = (work: Promise<void>): void => {
    const tracked: Promise<unknown> = work.then(() => running.delete(tracked));
    running.add(tracked);
  };
  const ready = new Set<Prerequisite>();
  track(prepare(batches, ready));
  let hasIdleCore = false;
  while (waiting.size > 0) {
    const next = [...waiting].find(({ part }) => part.needs === undefined || ready.has(part.needs));
    if (next !== undefined && running.size < (hasIdleCore ? MAX_PROCESSES : MIN_PROCESSES)) {
      waiting.delete(next);
      track(runMocha(next, next.files, 'untimed'));
      hasIdleCore = false;
    } else {
      hasIdleCore = (await Promise.race([measureIdleCores(), Promise.race(running).then(() => 0)])) >= IDLE_CORES;
    }
  }
  await Promise.all(running);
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
  for (const child of children.keys()) child.kill();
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
const batches = planBatches(parts);
void watchClock();
await runQueue(batches);
for (const batch of batches) {
  const files = batch.files.filter((file) => mentions(file, TIMED));
  if (files.length > 0) await runMocha(batch, files, 'timed');
  // A batch may have only tests for releases that are not selected. But titles must match a test, timed or not.
  const { titles = NOT_NIGHTLY } = batch.part;
  if (titles === NOT_NIGHTLY || batchesWithTests.has(batch)) continue;
  failures.push(`FAILED ${batch.files.join(', ')}: no title matches ${titles}`);
  total.failed += 1;
}
for (const line of failures) console.log(line);
printUnfinishedTests();
if (total.passed === 0) total.failed ||= 1;
console.log(`${total.passed} passed, ${total.failed} failed`);
process.exitCode = total.failed === 0 ? 0 : 1;
