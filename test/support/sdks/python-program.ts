import type { SpawnOptionsWithoutStdio } from 'node:child_process';
import { Child } from '../child.js';
import { eventually, PATIENCE_MS } from '../deadline.js';
import { PYTHON } from './worker.js';

/** A running Python process, in a process group of its own. */
export class PythonProgram extends Child {
  static readonly #started: PythonProgram[] = [];

  constructor(args: readonly string[], options: SpawnOptionsWithoutStdio = {}) {
    super([PYTHON, '-u', ...args], { ...options, stdio: 'pipe' });
    PythonProgram.#started.push(this);
  }

  /** Runs source code that gets `holdfast`, and `client` for these servers. */
  static withClient(servers: string, source: string): PythonProgram {
    return new PythonProgram(['-c', `import holdfast, sys\nclient = holdfast.Client(sys.argv[1])\n${source}`, servers]);
  }

  static async killAll(): Promise<void> {
    await Promise.all(PythonProgram.#started.splice(0).map((program) => program.kill()));
  }

  /** Resolves when the output matches, and rejects if the program exits first. */
  prints(pattern: RegExp): Promise<RegExpExecArray> {
    return eventually(PATIENCE_MS, `Python to print ${pattern}`, () => {
      const match = pattern.exec(this.output);
      if (match === null && this.hasEnded) throw new Error(`no ${pattern} in: ${this.output}`);
      return match ?? undefined;
    });
  }

  /** Ends the program's input, or sends it a signal. Resolves to its output if it then exits cleanly. */
  async finish(signal?: NodeJS.Signals): Promise<string> {
    if (signal === undefined) this.process.stdin?.end();
    else this.signal(signal);
    const { code } = await this.exits();
    if (code !== 0 || this.output.includes('Traceback')) throw new Error(this.output);
    return this.output;
  }
}
