// Decides which files and variables can change the result of a suite. A file counts unless a rule here exempts it.
import { readFileSync, statSync } from 'node:fs';
import { dirname, join, matchesGlob } from 'node:path';
import { documentPages } from '#support/markdown-blocks.js';
import { ROOT } from '#support/project-root.js';
import type { Suite } from './lists.js';

const PAGE = /^docs\/|\.md$/;
const PRODUCT = /^(client|console|proto|server|sql|testing|third_party)\/(?!package\.json)/;
/** Tests that no build compiles. Maven compiles Java's. */
const SDK_TEST = /^sdks\/(go\/.*_test\.go$|python\/tests\/)/;
/** Folders that only some suites read. */
const OPTIONAL = /^(\.github|examples|ops|sdks|test\/(?!support|queue)\w+)\//;
/** A quoted path such as `'./range.js'` or `'docs/guides/go.md'`, or the start of one in a template. */
const QUOTED_PATH = /(?<=['"`])(?:#?[\w.-]+\/[\w./-]*|[\w.-]+\.\w+)(?=['"`]|\$\{)/g;
const CODE = /\.(ts|mjs|cjs)$/;
/** The code that runs before the tests of any suite. */
const SHARED_CODE = ['support/bundle-programs.mjs', 'support/leak-check.ts', 'support/property-seed.mjs'];

/** The variables with which make and the scripts select tests. */
const SCRIPT_VARIABLES = ['ALL_RELEASES', 'MAKEFLAGS', 'MOCHA_OPTIONS', 'MUTANTS', 'SDK_SUITE', 'TESTS'];
const HARMLESS_VARIABLES = ['CHROMIUM', 'NO_COLOR', 'PATH', 'RUNNING_TESTS'];

const isFile = (path: string): boolean => statSync(join(ROOT, path), { throwIfNoEntry: false })?.isFile() === true;

/** What a suite reads. All paths start at the root of the repository. */
export class Inputs {
  readonly #suite: Suite;
  /** The suite's tests and programs, and all code in `test` that they import or start. */
  readonly #code: Set<string>;
  /** The folders of the suite's tests and programs, which may hold data and workers in other languages. */
  readonly #folders: readonly string[];
  /** The paths that the code quotes. */
  readonly #quoted = new Set<string>();
  readonly #variables = new Set(SCRIPT_VARIABLES);

  constructor(suite: Suite) {
    this.#suite = suite;
    const own = [...(suite.tests ?? []).flatMap(({ files }) => files), ...(suite.programs ?? [])];
    this.#folders = own.map((file) => join('test', ...dirname(file).split('/', 2), '/'));
    this.#code = new Set([...own, ...SHARED_CODE].map((file) => `test/${file}`));
    // The loop also visits the files that it adds.
    for (const file of this.#code) this.#scan(file);
  }

  /** Whether a change of the file can change the result of the suite. */
  has(path: string): boolean {
    const { reads, readsProduct = true } = this.#suite;
    if (reads === undefined || this.#code.has(path) || this.#quoted.has(path)) return true;
    const isBelow = (folder: string): boolean => path.startsWith(folder.replace(/\/?$/, '/'));
    const quoted = [...this.#quoted];
    if (PAGE.test(path)) {
      // A folder of sources does not include its notes for maintainers.
      const patterns = [...reads, ...quoted.map((start) => `${start}{*,*/**}`)].filter((each) => PAGE.test(each));
      return patterns.some((pattern) => matchesGlob(path, pattern));
    }
    if (path.endsWith('.test.ts')) return false;
    if (SDK_TEST.test(path)) return quoted.some(isBelow);
    if (PRODUCT.test(path)) return readsProduct;
    return !OPTIONAL.test(path) || [...reads, ...this.#folders, ...quoted].some(isBelow);
  }

  /** Lists the variables of an environment that can select other tests than the suite's own. */
  variablesIn(env: NodeJS.ProcessEnv): readonly string[] {
    return [...this.#variables].filter((name) => env[name] !== undefined && !HARMLESS_VARIABLES.includes(name));
  }

  #scan(file: string): void {
    const source = readFileSync(join(ROOT, file), 'utf8');
    for (const [name] of source.matchAll(/(?<=process\.env\[')\w+/g)) this.#variables.add(name);
    // This module only lists the pages. The callers of `documentPages` read them.
    if (file === 'test/support/markdown-blocks.ts') return;
    if (source.includes('documentPages(')) for (const page of ['docs/', ...documentPages()]) this.#quoted.add(page);
    for (const [quoted] of source.replace(/^\s*(\/\/|\/?\*).*/gm, '').matchAll(QUOTED_PATH)) {
      // The mutants, which the fault scenarios import, quote tests without running them.
      if (/^test\/(.*\.test\.ts)?$/.test(quoted)) continue;
      const name = quoted.replace(/^#/, '').replace(/\.js$/, '.ts');
      this.#quoted.add(quoted.startsWith('../') ? join(dirname(file), quoted) : quoted);
      for (const path of [dirname(file), 'test', '.'].map((base) => join(base, name))) {
        if (path.startsWith('test/') && CODE.test(path) && isFile(path)) this.#code.add(path);
      }
    }
  }
}
