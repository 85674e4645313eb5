import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '#support/project-root.js';

/** A text replacement in a source file. */
export interface Edit {
  /** Relative to the repository root. */
  readonly file: string;
  /** Must occur exactly once in the file, unless `everywhere` is set. */
  readonly original: string;
  readonly replacement: string;
  readonly everywhere?: boolean;
}

/** Edits the PostgreSQL schema, in every function or migration that has the text. */
export function sqlEdit(original: string, replacement: string): Edit {
  return { file: 'server/src/store/postgres/schema/gen/sql-files.ts', original, replacement, everywhere: true };
}

/** A source change that disables one safeguard. Its test must catch it. */
export interface Mutant {
  readonly id: string;
  /** The rule that the mutant breaks. */
  readonly title: string;
  /** Several edits are needed if the safeguard is repeated, or backed up by another. */
  readonly edits: readonly Edit[];
  /** Test files to run, relative to the repository root. Default: those with a test titled exactly `test`. */
  readonly tests?: readonly string[];
  /** The end of the full title of the test that must fail: at least its own title. Default: any test of `tests`. */
  readonly test?: string;
  /** The test waits for something that the mutant prevents. Otherwise a timeout does not count: load can cause one. */
  readonly hangs?: true;
}

/** Joins lines of source text. */
export function lines(...text: readonly string[]): string {
  return text.join('\n');
}

/** Returns why a mutant does not apply to the current sources and tests, or `undefined` if it does. */
export function checkMutant(mutant: Mutant): string | undefined {
  if (mutant.test === undefined && mutant.tests === undefined) return 'names neither a test nor test files';
  const stale = mutant.edits.map(checkEdit).find((why) => why !== undefined);
  if (stale !== undefined) return stale;
  const files = testFilesOf(mutant);
  const missing = files.find((file) => !existsSync(join(ROOT, file)));
  if (missing !== undefined) return `test file not found: ${missing}`;
  return files.length === 0 ? `no file below test/ has a test "${mutant.test}"` : undefined;
}

/** Returns why an edit does not apply to the current source, or `undefined` if it does. */
export function checkEdit({ file, original, replacement, everywhere = false }: Edit): string | undefined {
  const path = join(ROOT, file);
  if (!existsSync(path)) return `file not found: ${file}`;
  const source = readFileSync(path, 'utf8');
  const found = source.split(original).length - 1;
  if (everywhere ? found === 0 : found !== 1) return `stale edit: "${original}" occurs ${found} times in ${file}`;
  // A replacement that uses a renamed member would fail tests for the wrong reason.
  const names = new Set(source.match(/#?\w+/g));
  const unknown = replacement.match(/(?<=\bthis\.)#?\w+/g)?.find((name) => !names.has(name));
  return unknown === undefined ? undefined : `stale replacement: ${file} has no member ${unknown}`;
}

/** Returns the test files to run, relative to the repository root. */
export function testFilesOf({ tests, test }: Mutant): readonly string[] {
  if (tests !== undefined || test === undefined) return tests ?? [];
  return [...testSources()].flatMap(([file, source]) => (hasTest(source, test) ? [file] : []));
}

/** The contents of all test files, cached because every mutant searches them. */
let cachedSources: ReadonlyMap<string, string> | undefined;

function testSources(): ReadonlyMap<string, string> {
  cachedSources ??= new Map(
    readdirSync(join(ROOT, 'test'), { recursive: true, encoding: 'utf8' })
      .filter((path) => /^(?!dist|node_modules)\w+\/[\w/-]+\.test\.ts$/.test(path))
      .map((path) => [`test/${path}`, readFileSync(join(ROOT, 'test', path), 'utf8')] as const),
  );
  return cachedSources;
}

/** Whether a source has a test of exactly this title. */
function hasTest(source: string, title: string): boolean {
  return ["'", '"', '`'].some((quote) => source.includes(`it(${quote}${title}${quote},`));
}
