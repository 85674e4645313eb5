import { writeFileSync } from 'node:fs';

/** Writes the titles of the tests, and the first line of each error. Mocha's `json` reporter fails on a bigint. */
export default class Reporter {
  /**
   * @param {Mocha.Runner} runner
   * @param {{ reporterOption: { output: string } }} options
   */
  constructor(runner, { reporterOption }) {
    const report = { passed: [], failed: [] };
    runner.on('pass', (test) => report.passed.push(test.fullTitle()));
    runner.on('fail', (test, { stack, message }) => {
      report.failed.push({ fullTitle: test.fullTitle(), error: (stack || message || 'no message').split('\n', 1)[0] });
    });
    runner.once('end', () => writeFileSync(reporterOption.output, JSON.stringify(report)));
  }
}
