import { spawnSync } from 'node:child_process';
import { Child } from '../support/child.js';
import { DRIVERS, type DriverName } from './generator/drivers.js';
import type { Job, Measurement, Report } from './generator/job.js';
import {
  GENERATOR_MAIN,
  GO_GENERATOR,
  JAVA,
  JAVA_DRIVERS,
  PYTHON_GENERATOR,
  PYTHON_PEERS,
  PYTHON_SDK,
  providePython,
} from './project-files.js';
import { stopped } from './systems/children.js';

/** Time allowed for a job beyond the durations of its window, which includes the operations that it counts. */
const SLACK_MS = 300_000;

/** A load generator in a process of its own, in Node.js, Go, Java or Python. Runs one job at a time. */
export class GeneratorProcess {
  readonly #child: Child;
  readonly #lines: string[] = [];

  private constructor(driver: DriverName) {
    const sdk = process.env['BENCH_PYTHON_SDK'] ?? PYTHON_SDK;
    const env = { ...process.env, PYTHONPATH: `${sdk}:${PYTHON_PEERS}`, PYTHONDONTWRITEBYTECODE: '1' };
    this.#child = new Child([...commandOf(driver), driver], { env, stdio: ['pipe', 'pipe', 'inherit'] });
    this.#child.onLine('stdout', (line) => this.#lines.push(line));
  }

  static async start(driver: DriverName): Promise<GeneratorProcess> {
    const generator = new GeneratorProcess(driver);
    await generator.#next();
    return generator;
  }

  /** The process ids of the generator and of its workers, which only Python has. */
  get pids(): readonly number[] {
    const { pid } = this.#child;
    const workers = spawnSync('ps', ['-o', 'pid=', '--ppid', String(pid)], { encoding: 'utf8' }).stdout;
    return [pid, ...(workers.match(/\d+/g) ?? []).map(Number)];
  }

  /** Runs a job. Calls `onWindowEdge` when its window opens and when it closes. */
  async run(job: Job, onWindowEdge: () => void = () => undefined): Promise<Measurement> {
    this.#child.send(job);
    for (;;) {
      const report = await this.#next(job.window.warmUpMs + job.window.measureMs + SLACK_MS);
      if (report.kind === 'measured') return report.measurement;
      onWindowEdge();
    }
  }

  stop(): Promise<void> {
    return stopped(this.#child);
  }

  async #next(limitMs?: number): Promise<Report> {
    return JSON.parse(await this.#child.until('the load generator', () => this.#lines.shift(), limitMs));
  }
}

function commandOf(driver: DriverName): readonly [string, ...string[]] {
  if (driver in DRIVERS) return [process.execPath, GENERATOR_MAIN];
  if (driver.startsWith('java-')) return [JAVA, `@${JAVA_DRIVERS}/${driver}.args`];
  return driver.startsWith('python-') ? [providePython(), PYTHON_GENERATOR] : [GO_GENERATOR];
}
