import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { DRIVERS, type DriverName } from './generator/drivers.js';
import type { Job, Measurement, Report } from './generator/job.js';
import { GENERATOR_MAIN, GO_GENERATOR, PYTHON, PYTHON_GENERATOR, PYTHON_SDK } from './project-files.js';
import { kept, stopped } from './systems/children.js';

/** Time allowed for a job beyond the durations of its window, which includes the operations that it counts. */
const SLACK_MS = 300_000;

/** A load generator in a process of its own, in Node.js, Go or Python. Runs one job at a time. */
export class GeneratorProcess {
  readonly #child: ChildProcess;
  readonly #lines: AsyncIterator<string>;

  private constructor(driver: DriverName) {
    const [command, ...args] = commandOf(driver);
    const env = { ...process.env, PYTHONPATH: PYTHON_SDK, PYTHONDONTWRITEBYTECODE: '1' };
    // Use a separate process group, so that only the parent handles Ctrl-C and then stops its children.
    this.#child = kept(spawn(command, [...args, driver], { env, detached: true, stdio: ['pipe', 'pipe', 'inherit'] }));
    // A generator that has died fails its row by the end of its output. An unhandled error would end all rows.
    this.#child.stdin?.on('error', () => undefined);
    this.#lines = createInterface(this.#child.stdout as Readable)[Symbol.asyncIterator]();
  }

  static async start(driver: DriverName): Promise<GeneratorProcess> {
    const generator = new GeneratorProcess(driver);
    await generator.#next();
    return generator;
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  /** Runs a job. Calls `onWindowEdge` when its window opens and when it closes. */
  async run(job: Job, onWindowEdge: () => void = () => undefined): Promise<Measurement> {
    const overdue = setTimeout(() => this.#child.kill(), job.window.warmUpMs + job.window.measureMs + SLACK_MS);
    this.#child.stdin?.write(`${JSON.stringify(job)}\n`);
    try {
      for (;;) {
        const report = await this.#next();
        if (report.kind === 'measured') return report.measurement;
        onWindowEdge();
      }
    } finally {
      clearTimeout(overdue);
    }
  }

  stop(): Promise<void> {
    return stopped(this.#child);
  }

  async #next(): Promise<Report> {
    const line = await this.#lines.next();
    if (line.done) throw new Error(this.#child.killed ? 'the load generator timed out' : 'the load generator failed');
    return JSON.parse(line.value);
  }
}

function commandOf(driver: DriverName): readonly [string, ...string[]] {
  if (driver in DRIVERS) return [process.execPath, GENERATOR_MAIN];
  return driver.startsWith('python-') ? [PYTHON, PYTHON_GENERATOR] : [GO_GENERATOR];
}
