import { join } from 'node:path';
import { PATIENCE_MS } from '#support/deadline.js';
import { ROOT } from '#support/project-root.js';
import type { Edit } from './mutant.js';
import { runPatched } from './patched-process.js';

/** The timeout of a run, with room for a loaded machine. */
const RUN_MS = 600_000;
const REPORTER = join(import.meta.dirname, 'reporter.mjs');

export interface FailedTest {
  readonly fullTitle: string;
  readonly error: string;
}

/** The result of running tests in a child process. */
export type MochaRun =
  | {
      readonly kind: 'ran';
      /** Full titles. */
      readonly passed: readonly string[];
      readonly failed: readonly FailedTest[];
      /** The patched files were loaded. */
      readonly patched: boolean;
    }
  /** Mocha wrote no report. */
  | { readonly kind: 'broken'; readonly why: string };

/** Runs the tests of `files` whose full title matches `grep`, with the sources patched as they are loaded. */
export async function runMocha(
  files: readonly string[],
  grep: RegExp,
  edits: readonly Edit[],
  limitMs = RUN_MS,
): Promise<MochaRun> {
  // Skip the suite's reporter and leak check, because a failing test may leak resources.
  const { report, errors, patched } = await runPatched(
    edits,
    (path) => [
      join(ROOT, 'node_modules/mocha/bin/mocha.js'),
      ...['--no-config', '--no-package', '--exit', '--timeout', String(2 * PATIENCE_MS), '--reporter', REPORTER],
      ...['--reporter-option', `output=${path}`, '--grep', grep.source, ...files],
    ],
    limitMs,
  );
  if (report === undefined) return { kind: 'broken', why: errors };
  return { kind: 'ran', ...JSON.parse(report), patched };
}
