import { join, relative } from 'node:path';
import { ROOT } from '#support/project-root.js';
import { type MochaRun, runMocha } from './mocha-run.js';
import { checkMutant, type Edit, type Mutant, testFilesOf } from './mutant.js';
import { twoAtATime } from './two-at-a-time.js';

/** Whether a test catches a mutant. */
export type Verdict =
  | { readonly kind: 'caught'; readonly by: string; readonly error: string }
  /** The mutant survived, or its edit or test is invalid. */
  | { readonly kind: 'failed'; readonly why: string };

/** Node.js and Lua errors that indicate an invalid edit. */
const INVALID_EDIT =
  /\b(Reference|Syntax)Error\b|\bError compiling script\b|\buser_script:\d+|\bis not (a function|defined)\b/;

/** A crash does not show that a guarantee is checked. */
const CRASH = /^(?:crash at [^:]*: |Uncaught )?(?:Type|Range)Error\b/;

/** Mocha's timeout, or that of `within` or `eventually`. */
const TIMEOUT = /\bTimeout of \d+ms exceeded|: not within [\d.]+ ms/;

/** The timeout for the tests of a group of mutants together. */
const BASELINE_MS = 1_800_000;

const failed = (why: string): Verdict => ({ kind: 'failed', why });

/** Applies a mutant and runs its tests. The named test must fail. */
export async function testMutant(mutant: Mutant): Promise<Verdict> {
  const why = checkMutant(mutant);
  if (why !== undefined) return failed(why);
  return verdictOf(mutant, await runMocha(testFiles([mutant]), titlePattern([mutant]), mutant.edits));
}

export function verdictOf({ edits, test, tests, hangs }: Mutant, run: MochaRun): Verdict {
  if (run.kind === 'broken') return failed(`no test ran: ${run.why}`);
  const what = test === undefined ? `any test of ${tests?.join(', ')}` : `"${test}"`;
  if (run.passed.length + run.failed.length === 0) return failed(`${what} does not exist`);
  const invalid = run.failed.find(({ error }) => isInvalidEdit(error));
  if (invalid !== undefined) return failed(`invalid edit: ${invalid.error}`);
  const named = run.failed.filter(({ fullTitle }) => fullTitle.endsWith(test ?? ''));
  const catching = named.find(({ error }) => hangs || !TIMEOUT.test(error));
  if (catching !== undefined) return { kind: 'caught', by: catching.fullTitle, error: catching.error };
  if (named[0] !== undefined) return failed(`timed out, but is not expected to hang: ${named[0].error}`);
  if (!run.patched) return failed(`${what} does not load ${filesOf(edits)}`);
  const [other] = run.failed;
  if (other !== undefined) return failed(`${what} does not fail, but ${other.fullTitle}: ${other.error}`);
  return failed(`survived: ${what} passes`);
}

/** Runs the mutants' tests on the unmodified source. Returns one line per problem. */
export async function testBaseline(all: readonly Mutant[]): Promise<readonly string[]> {
  const mutants = all.filter((mutant) => checkMutant(mutant) === undefined);
  // A mutant that names no test selects every test, which must not extend to the files of the others. The rest are
  // grouped by their first folder below `test`, so that both cores have work.
  const groups = Map.groupBy(mutants, (mutant) => mutant.test && testFiles([mutant])[0]?.split('/', 1)[0]);
  return (await twoAtATime([...groups.values()], testGroup)).flat();
}

async function testGroup(mutants: readonly Mutant[]): Promise<readonly string[]> {
  const run = await runMocha(testFiles(mutants), titlePattern(mutants), [], BASELINE_MS);
  if (run.kind === 'broken') return [run.why];
  const unseen = mutants.filter(({ test }) => test !== undefined && !run.passed.some((title) => title.endsWith(test)));
  return [
    ...run.failed.map(({ fullTitle, error }) => `fails without mutants: ${fullTitle}: ${error}`),
    ...unseen.map(({ id, test }) => `${id}: no test "${test}" passes without mutants`),
  ];
}

function isInvalidEdit(error: string): boolean {
  return INVALID_EDIT.test(error) || CRASH.test(error);
}

function filesOf(edits: readonly Edit[]): string {
  return [...new Set(edits.map(({ file }) => file))].join(', ');
}

function testFiles(mutants: readonly Mutant[]): readonly string[] {
  const files = new Set(mutants.flatMap(testFilesOf));
  return [...files].map((file) => relative(join(ROOT, 'test'), join(ROOT, file)));
}

/** Matches the ends of the named titles, or every test if a mutant names none. */
function titlePattern(mutants: readonly Mutant[]): RegExp {
  const titles = mutants.map(({ test }) => test?.replace(/[.*+?^${}()|[\]\\/]/g, '\\$&') ?? '');
  return new RegExp(`(?:${titles.join('|')})$`);
}
