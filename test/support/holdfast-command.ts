import { fileURLToPath } from 'node:url';
import { Child, type ProcessRun } from './child.js';
import { nodeProgram } from './node-program.js';
import { ROOT } from './project-root.js';

const MAIN = fileURLToPath(new URL('../../client/src/cli/main.ts', import.meta.url));

export interface CommandOptions {
  /** `HOLDFAST_SERVER`. */
  readonly server?: string;
  readonly env?: Readonly<Record<string, string>>;
}

/** Exit status and output of a `holdfast` run. */
export type CommandRun = ProcessRun;

/** A running `holdfast` process. */
export interface RunningCommand {
  readonly pid: number;
  /** Resolves when the process is gone and its output read; rejects if that takes `PATIENCE_MS`. */
  readonly ended: Promise<CommandRun>;
  /** Resolves when stdout or stderr contains the text; rejects if the process ends first. */
  wrote(text: string): Promise<void>;
  signal(name: NodeJS.Signals): void;
}

/** Returns the command line that runs this repository's `holdfast`. */
export function localHoldfastCommand(): { readonly program: string; readonly args: readonly string[] } {
  return { program: process.execPath, args: nodeProgram(MAIN) };
}

/** Starts the project's `holdfast`. */
export function startHoldfast(args: readonly string[], options: CommandOptions = {}): RunningCommand {
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('HOLDFAST_'));
  const own = options.server === undefined ? {} : { HOLDFAST_SERVER: options.server };
  const { program, args: sourceArgs } = localHoldfastCommand();
  const env = { ...Object.fromEntries(inherited), ...own, ...options.env };
  const child = new Child([program, ...sourceArgs, ...args], { cwd: ROOT, env });
  const ended = child.result();
  // Not every caller waits for the end.
  ended.catch(() => undefined);
  const wrote = async (text: string): Promise<void> => {
    await child.until(text, () => child.stdout.includes(text) || child.stderr.includes(text) || undefined);
  };
  return { pid: child.pid, ended, wrote, signal: (name) => child.signal(name) };
}

/** Runs `holdfast` to its end. */
export function runHoldfast(args: readonly string[], options?: CommandOptions): Promise<CommandRun> {
  return startHoldfast(args, options).ended;
}
