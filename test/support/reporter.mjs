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

// A parallel worker sends errors as JSON. A bigint in one, such as a fencing token, would lose the file's whole report.
const send = process.send?.bind(process);
if (send !== undefined) {
  const replace = (_, value) => (typeof value === 'bigint' ? `${value}n` : value);
  process.send = (message) => send(JSON.parse(JSON.stringify(message, replace)));
}

/** @type {Mocha.RootHookObject} */
export const mochaHooks = {
  afterEach() {
    // A parallel worker sends only the enumerable properties of an error.
    const error = this.currentTest?.err;
    if (error?.cause !== undefined) Reflect.defineProperty(error, 'cause', { value: error.cause, enumerable: true });
  },
};

/** Mocha's `spec` reporter, the slowest tests, what failed, and one last line for scripts: `N passed, N failed`. */
export default class SummaryReporter extends Mocha.reporters.Spec {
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
    // A parallel run ends once more for each file that crashed or failed to load.
    runner.on('end', () => {
      slow.sort((a, b) => b.tookMs - a.tookMs);
      for (const { title, tookMs } of slow.splice(0).slice(0, SLOWEST)) {
        console.log(`  ${(tookMs / 1_000).toFixed(1)} s  ${title}`);
      }
      for (const line of failed.splice(0)) console.log(line);
    });
  }
}

/**
 * Prints the summary on exit, so that it comes last and appears even if a file fails to load. A run also fails if it
 * ends early.
 */
function summarizedOnExit() {
  /** @type {{ stats?: Mocha.Stats }} */
  const run = {};
  process[Symbol.for('holdfast.test-run')] = run;
  process.on('exit', (code) => {
    if (send !== undefined) return; // a parallel worker
    if (run.stats === undefined && code === 0) return; // another reporter was asked for
    const { passes = 0, failures = 0 } = run.stats ?? {};
    const failed = failures === 0 && (code !== 0 || run.stats?.end === undefined) ? 1 : failures;
    console.log(`${passes} passed, ${failed} failed`);
  });
  return run;
}
