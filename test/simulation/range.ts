import { fork } from 'node:child_process';
import { once } from 'node:events';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { PATIENCE_MS } from '#support/deadline.js';
import { ROOT } from '#support/project-root.js';
import type { Outcome } from './outcome.js';

/** The counts and violations of one seed. */
export type Summary = Pick<
  Outcome,
  'seed' | 'grants' | 'grantsUnderFaults' | 'excused' | 'writes' | 'cycles' | 'deadlocks' | 'faults' | 'violations'
>;

const PREFER_SOURCES = [
  '--import',
  './support/prefer-import.mjs',
  '--import',
  'tsx',
  '--import',
  './support/plain-names.mjs',
  '--conditions',
  '@holdfast/source',
];
/** Range-wide minimums need this many seeds, because some seeds allow almost no grants during faults. */
export const MIN_SEEDS_FOR_TOTALS = 60;
/** Leaves CPU for tests that run in parallel. */
const MOST_PROCESSES = 4;

/** Runs a range of seeds in parallel and reports them in any order. Stops when `seen` throws. */
export async function runRange(first: number, seeds: number, seen: (summary: Summary) => void): Promise<void> {
  const processes = Math.max(1, Math.min(seeds, availableParallelism(), MOST_PROCESSES));
  const end = first + seeds;
  const children = Array.from({ length: processes }, (_, index) => {
    const args = [first + index, end, processes].map(String);
    return fork('simulation/range-process.ts', args, { cwd: join(ROOT, 'test'), execArgv: PREFER_SOURCES });
  });
  try {
    await Promise.all(
      children.map(async (child) => {
        const ended = once(child, 'exit');
        await new Promise<void>((resolve, reject) => {
          child.on('message', (summary: Summary) => {
            try {
              seen(summary);
            } catch (error) {
              reject(error);
            }
          });
          ended.then(([code, signal]) => {
            if (code === 0) resolve();
            else reject(new Error(`a process that runs seeds ended with ${code ?? signal}`));
          }, reject);
        });
      }),
    );
  } finally {
    await Promise.all(
      children.map(async (child) => {
        if (child.exitCode !== null || child.signalCode !== null) return;
        child.kill();
        // A seed that never yields cannot handle the first signal.
        const overdue = setTimeout(() => child.kill('SIGKILL'), PATIENCE_MS);
        await once(child, 'exit').finally(() => clearTimeout(overdue));
      }),
    );
  }
}
