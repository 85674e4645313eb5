// A pass is a file in `build/passes`. It has the name of a suite, and holds the commit at which the suite passed.
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { Inputs } from './inputs.js';
import type { Suite } from './lists.js';

/** Lists the files that differ from a commit, including uncommitted and untracked ones. Throws if git fails. */
function changedSince(commit: string, root: string): readonly string[] {
  const git = (...args: readonly string[]): readonly string[] =>
    execFileSync('git', args, { cwd: root, encoding: 'utf8', stdio: 'pipe', maxBuffer: 2 ** 26 }).split('\0');
  return [
    ...git('diff', '-z', '--name-only', '--no-renames', `${commit}^{commit}`, '--'),
    ...git('ls-files', '-z', '--others', '--exclude-standard'),
  ].filter((path) => path !== '');
}

/** Returns how a run in the working tree at `root` would differ from the suite at a commit, if it would. */
export function findDifference(suite: Suite, commit: string, root: string, env: NodeJS.ProcessEnv): string | undefined {
  const inputs = new Inputs(suite);
  const [variable] = inputs.variablesIn(env);
  if (variable !== undefined) return `${variable} is set`;
  let changed: readonly string[];
  try {
    changed = changedSince(commit, root);
  } catch {
    return `git cannot compare with ${commit}`;
  }
  const input = changed.find((path) => inputs.has(path));
  return input === undefined ? undefined : `${input} differs from ${commit}`;
}

/** Returns why a suite's pass does not hold for the working tree at `root`, or `undefined` if it holds. */
export function whyNotPassed(name: string, suite: Suite, root: string, env: NodeJS.ProcessEnv): string | undefined {
  const file = join(root, 'build/passes', name);
  if (!existsSync(file)) return 'no pass is recorded';
  const commit = readFileSync(file, 'utf8').trim();
  // A name such as HEAD would move with the changes.
  if (!/^[0-9a-f]{7,}$/.test(commit)) return `build/passes/${name} must hold the hash of a commit`;
  if (suite.readsRegistry && statSync(file).mtime.toDateString() !== new Date().toDateString()) {
    return 'the pass is from another day';
  }
  return findDifference(suite, commit, root, env);
}
