import { relative } from 'node:path';
import Mocha from 'mocha';

const SLOWEST = 5;
const SLOW_MS = 1_000;
/** Maximum length of an error message in the final summary. */
const MESSAGE_LENGTH = 600;

/**
 * The counts of the run. Of the process, not of this module: Mocha loads it twice, imported and required.
 * @type {{ stats?: Mocha.Stats }}
 */
const run = process[Symbol.for('holdfast.test-run')] ?? summarizedOnExit();

/** Prints a line for each file when it ends, and then its failures in full. */
class FileReporter extends Mocha.reporters.Base {
  /** @type {string | undefined} */
  #file;
  #passes = 0;
  /** @type {Mocha.Test[]} */
  #failures = [];

  /**
   * @param {Mocha.Runner} runner
   * @param {Mocha.MochaOptions} options
   */
  constructor(runner, options) {
    super(runner, options);
    runner.on('pass', (test) => {
      this.#enter(test.file);
      this.#passes += 1;
    });
    runner.on('fail', (test) => {
      // A root hook has no file, and belongs to the one before it.
      this.#enter(test.file ?? this.#file);
      this.#failures.push(test);
    });
    runner.on('end', () => this.#print());
  }

  /** @param {string | undefined} file */
  #enter(file) {
    if (file !== this.#file) this.#print();
    this.#file = file;
  }

  #print() {
    const name = this.#file === undefined ? 'outside a file' : relative('.', this.#file);
    if (this.#failures.length > 0) {
      console.log(`not ok  ${name} (${this.#passes} passed, ${this.#failures.length} failed)`);
      Mocha.reporters.Base.list(this.#failures);
    } else if (this.#passes > 0) console.log(`ok      ${name} (${this.#passes})`);
    [this.#file, this.#passes, this.#failures] = [undefined, 0, []];
  }
}

/**
 * Prints each test, or with `QUIET` each file. Then it prints the slowest tests, what failed, and one last line for
 * scripts: `N passed, N failed`.
 */
export default class SummaryReporter extends (process.env['QUIET'] ? FileReporter : Mocha.reporters.Spec) {
  /**
   * @param {Mocha.Runner} runner
   * @param {Mocha.MochaOptions} options
   */
  constructor(runner, options) {
    super(runner, options);
    run.stats = runner.stats;
    /** @type {{ title: string, tookMs: number }[]} */
    const slow = [];
    runner.on('pass', (test) => {
      const tookMs = test.duration ?? 0;
      if (tookMs >= SLOW_MS) slow.push({ title: test.fullTitle(), tookMs });
    });
    /** @type {string[]} */
    const failed = [];
    runner.on('fail', (test, error) => {
      const message = String(error?.message ?? error).slice(0, MESSAGE_LENGTH);
      failed.push(`FAILED ${test.fullTitle()}: ${message.replaceAll('\n', '\n  ')}`);
    });
    runner.on('end', () => {
      slow.sort((a, b) => b.tookMs - a.tookMs);
      for (const { title, tookMs } of slow.slice(0, SLOWEST)) {
        console.log(`  ${(tookMs / 1_000).toFixed(1)} s  ${title}`);
      }
      for (const line of failed) console.log(line);
    });
  }
}

/**
 * Prints the summary on exit, so that it comes last and appears even if a file fails to load. A run also fails if it
 * ends early or the process does not exit by itself.
 */
function summarizedOnExit() {
  /** @type {{ stats?: Mocha.Stats }} */
  const run = {};
  process[Symbol.for('holdfast.test-run')] = run;
  process.on('exit', (code) => {
    if (run.stats === undefined && code === 0) return; // another reporter was asked for
    const { passes = 0, failures = 0 } = run.stats ?? {};
    const failed = failures === 0 && (code !== 0 || run.stats?.end === undefined) ? 1 : failures;
    console.log(`${passes} passed, ${failed} failed`);
  });
  return run;
}
