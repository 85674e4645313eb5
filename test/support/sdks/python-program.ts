import { type ChildProcessWithoutNullStreams, type SpawnOptionsWithoutStdio, spawn } from 'node:child_process';
import { once } from 'node:events';
import { eventually, PATIENCE_MS } from '../deadline.js';
import { PYTHON } from './worker.js';

/** A running Python process, in a process group of its own. */
export class PythonProgram {
  static readonly #living = new Set<PythonProgram>();
  /** Everything that the program has printed to both streams. */
  output = '';
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #closed: Promise<unknown>;

  constructor(args: readonly string[], options: SpawnOptionsWithoutStdio = {}, python = PYTHON) {
    this.#child = spawn(python, ['-u', ...args], { ...options, detached: true });
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      stream.setEncoding('utf8').on('data', (text: string) => {
        this.output += text;
      });
    }
    PythonProgram.#living.add(this);
    this.#closed = once(this.#child, 'close').then(() => PythonProgram.#living.delete(this));
  }

  /** Runs source code that gets `holdfast`, and `client` for these servers. */
  static withClient(servers: string, source: string): PythonProgram {
    return new PythonProgram(['-c', `import holdfast, sys\nclient = holdfast.Client(sys.argv[1])\n${source}`, servers]);
  }

  static async killAll(): Promise<void> {
    await Promise.all([...PythonProgram.#living].map((program) => program.kill()));
  }

  async kill(): Promise<void> {
    try {
      process.kill(-(this.#child.pid as number), 'SIGKILL');
    } catch {
      // The group has just exited.
    }
    await this.#closed;
  }

  /** Resolves when the output matches, and rejects if the program exits first. */
  prints(pattern: RegExp): Promise<RegExpExecArray> {
    return eventually(PATIENCE_MS, `Python to print ${pattern}`, () => {
      const match = pattern.exec(this.output);
      if (match === null && !PythonProgram.#living.has(this)) throw new Error(`no ${pattern} in: ${this.output}`);
      return match ?? undefined;
    });
  }

  /** Ends the program's input, or sends it a signal. Resolves to its output if it then exits cleanly. */
  async finish(signal?: NodeJS.Signals): Promise<string> {
    if (signal === undefined) this.#child.stdin.end();
    else this.#child.kill(signal);
    await this.#closed;
    if (this.#child.exitCode !== 0 || this.output.includes('Traceback')) throw new Error(this.output);
    return this.output;
  }
}
