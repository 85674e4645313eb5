import { spawnSync } from 'node:child_process';
import { ROOT } from '#support/project-root.js';
import { formatTraceLine, type Outcome } from './outcome.js';
import type { RunOptions } from './scenario.js';

/** Reruns one seed, optionally with a subset of its faults. */
export type Rerun = (play: RunOptions) => Promise<Outcome>;

/** How long the search for a shorter history may take, in milliseconds and runs. */
export interface ShrinkBudget {
  readonly ms: number;
  readonly runs: number;
}

const SHRINK_BUDGET: ShrinkBudget = { ms: 20_000, runs: 200 };

/** The guarantee that a violation begins with. */
function guaranteeOf(outcome: Outcome): string | undefined {
  return outcome.violations[0]?.split(' ', 1)[0];
}

/** Uses delta debugging to find a minimal set of faults that breaks the same guarantee. */
export async function shrink(outcome: Outcome, rerun: Rerun, budget: ShrinkBudget = SHRINK_BUDGET): Promise<Outcome> {
  const guarantee = guaranteeOf(outcome);
  const startMs = performance.now();
  let runs = 0;
  let best = outcome;
  const isOver = (): boolean => runs >= budget.runs || performance.now() - startMs > budget.ms;
  const breaks = async (faults: readonly number[]): Promise<boolean> => {
    runs += 1;
    const shorter = await rerun({ faults: new Set(faults) });
    if (guaranteeOf(shorter) !== guarantee) return false;
    best = shorter;
    return true;
  };
  let parts = 2;
  while (best.injected.length > 0 && !isOver()) {
    const numbers = best.injected.map(({ number }) => number);
    const size = Math.ceil(numbers.length / parts);
    let found = false;
    for (let first = 0; first < numbers.length && !found && !isOver(); first += size) {
      found = await breaks([...numbers.slice(0, first), ...numbers.slice(first + size)]);
    }
    if (found) parts = Math.max(2, parts - 1);
    else if (size === 1) break;
    else parts = Math.min(numbers.length, 2 * parts);
  }
  return best;
}

/** Returns the current commit, marked if the work tree has changes. */
export function commit(): string {
  const git = (...args: string[]): string => {
    const { status, stdout } = spawnSync('git', args, { cwd: ROOT, encoding: 'utf8' });
    return status === 0 ? stdout.trim() : '';
  };
  const head = git('rev-parse', '--short', 'HEAD');
  if (head === '') return 'unknown';
  return git('status', '--porcelain', '--untracked-files=no') === '' ? head : `${head}+changes`;
}

/**
 * Formats a failed seed: the replay command, the violations and the shrunk history. A test with a scenario of its own
 * names its `file`, because `make sim` would play another run for that seed.
 */
export async function reportOf(
  outcome: Outcome,
  rerun: Rerun,
  { budget, file }: { readonly budget?: ShrinkBudget; readonly file?: string } = {},
): Promise<string> {
  const shortest = await shrink(outcome, rerun, budget);
  const { seed, system, profile } = outcome;
  const command = file ? `FIRST_SEED=${seed} make test TESTS=${file}` : `make sim SEED=${seed}`;
  const replayed = await rerun({ isReplay: true, faults: new Set(shortest.injected.map(({ number }) => number)) });
  // Verbose tracing does not change the run.
  const shown = replayed.violations.length > 0 ? replayed : shortest;
  const faults = shown.injected.map(({ number, atMs, name }) => `${name} #${number} at ${atMs.toFixed(0)} ms`);
  return [
    `SEED=${seed} COMMIT=${commit()} (${system}, ${profile}); replay with: ${command}`,
    ...outcome.violations,
    `with ${shown.injected.length} of ${outcome.injected.length} faults: ${faults.join(', ')}`,
    ...shown.violations,
    ...shown.story,
  ].join('\n');
}

/** Formats the full trace. */
export function traceOf(outcome: Outcome): string {
  return [...outcome.trace.map(formatTraceLine), ...outcome.violations].join('\n');
}
