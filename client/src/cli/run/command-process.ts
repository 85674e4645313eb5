import { type ChildProcess, spawn } from 'node:child_process';
import { statSync } from 'node:fs';
import { constants } from 'node:os';
import type { Readable } from 'node:stream';
import { EXIT, SIGNAL_BASE } from '../exit-codes.js';
import { type CommandGroup, OwnSession, TerminalGroup, terminalSession, trySignal } from './command-group.js';
import { INHERITED_DESCRIPTORS } from './inheritance.js';
import { Watchdog, type WatchdogClock } from './watchdog.js';

/** How a command ended. */
export type CommandEnd =
  | { readonly kind: 'exited'; readonly code: number }
  | { readonly kind: 'signalled'; readonly signal: NodeJS.Signals }
  /** The command could not be spawned. */
  | { readonly kind: 'notStarted'; readonly problem: string; readonly exitCode: number };

/** Receives a command's output streams. */
export interface CommandOutput {
  /** Called just before the start. Returns the command's stdout and stderr, where `pipe` makes a socket. */
  open(): readonly ('pipe' | number)[];
  /** Called with those sockets, if any, before the command can write anything. */
  follow(sockets: readonly (Readable | null)[]): void;
  /** Called when the command has exited. Resolves when both streams are closed, or no process may still write. */
  readRest(mayStillWrite: () => boolean): Promise<unknown>;
}

/** How a shell or a container reports that SIGKILL ended one of its steps, for example for lack of memory. */
export const KILLED_STEP = 137;
/** How long to wait for output after the command exits. Its descendants may keep the streams open. */
const OUTPUT_DRAIN_MS = 1_000;

/**
 * The command that `holdfast run`, `once` or `tick` starts: a child process that can be signalled together with its
 * descendants. Until `disown`, they are all killed if this process ends, by a `Watchdog` shell if it dies abruptly.
 */
export class CommandProcess {
  /** Resolves when the command itself has ended; others of its group may live on. */
  readonly ended: Promise<CommandEnd>;
  readonly #child: ChildProcess;
  readonly #group: CommandGroup;
  readonly #watchdog: Watchdog;
  readonly #kill = (): void => void this.signalAll('SIGKILL');
  #running = true;

  /**
   * `marked` names an environment variable whose value is unique to this command. Without `output`, the command
   * inherits stdout and stderr.
   */
  constructor(
    [program, ...args]: readonly [string, ...string[]],
    environment: NodeJS.ProcessEnv,
    marked: string,
    clock: WatchdogClock,
    output?: CommandOutput,
  ) {
    const session = terminalSession();
    const variable = `${marked}=${environment[marked]}`;
    const group = session === undefined ? new OwnSession(variable) : new TerminalGroup(session, variable);
    this.#watchdog = new Watchdog(group, clock);
    // Sharing the terminal's group needs the watchdog, which tells whether a signal has already reached the command.
    this.#group = this.#watchdog.works ? group : new OwnSession(variable);
    const outputs = output?.open() ?? (['inherit', 'inherit'] as const);
    const stdio: ('inherit' | 'pipe' | 'ignore' | number)[] = ['inherit', ...outputs];
    // Pass on the further file descriptors that `holdfast` was started with, under the same numbers.
    while (stdio.length <= Math.max(...INHERITED_DESCRIPTORS)) {
      stdio.push(INHERITED_DESCRIPTORS.includes(stdio.length) ? 'inherit' : 'ignore');
    }
    this.#child = spawn(program, args, { stdio, detached: this.#group.ownSession, env: environment });
    if (this.#child.pid !== undefined) this.#watchdog.watch(this.#child.pid);
    process.on('exit', this.#kill);
    output?.follow([this.#child.stdout, this.#child.stderr]);
    this.ended = new Promise((resolve) => {
      const settle = (end: CommandEnd): void => {
        this.#running = false;
        resolve(end);
      };
      this.#child.once('error', (error: NodeJS.ErrnoException) => {
        if (this.#child.pid === undefined) settle(notStarted(program, error));
      });
      this.#child.once('exit', (code, signal) => {
        const end: CommandEnd = signal === null ? { kind: 'exited', code: code ?? 0 } : { kind: 'signalled', signal };
        if (output === undefined) {
          settle(end);
          return;
        }
        // On a terminal, the command has no process group of its own whose end would show.
        const mayStillWrite = (): boolean => !this.hasOwnSession || trySignal(-Number(this.#child.pid), 0);
        void output.readRest(mayStillWrite).then(() => settle(end));
        // After a stall, timers fire before the output is read.
        clock.after(OUTPUT_DRAIN_MS, () => clock.atTurnEnd(() => settle(end)));
      });
    });
  }

  get hasOwnSession(): boolean {
    return this.#group.ownSession;
  }

  /** Lets the command's remaining processes outlive this process, whose end would otherwise kill them. */
  disown(): void {
    process.off('exit', this.#kill);
    this.#watchdog.end();
  }

  /** Signals the command and its descendants. Returns whether any of them is still alive. */
  signalAll(signal: NodeJS.Signals | 0): boolean {
    const { pid } = this.#child;
    return pid !== undefined && this.#group.signalAll(pid, signal);
  }

  /** Signals the command, but not its descendants. */
  signalCommand(signal: NodeJS.Signals): void {
    const { exitCode, pid, signalCode } = this.#child;
    // After the command's exit, its pid may belong to another process.
    if (pid !== undefined && exitCode === null && signalCode === null) trySignal(pid, signal);
  }

  /** Forwards a signal, unless the command has already received it. */
  async forwardSignal(signal: NodeJS.Signals, commandOnly: boolean): Promise<void> {
    if ((await this.#watchdog.sharedSignal(signal)) || !this.#running) return;
    if (commandOnly) this.signalCommand(signal);
    else this.signalAll(signal);
  }
}

/** Returns the exit code that a shell would report. */
export function exitCodeOf(end: CommandEnd): number {
  switch (end.kind) {
    case 'exited':
      return end.code;
    case 'signalled':
      return SIGNAL_BASE + constants.signals[end.signal];
    case 'notStarted':
      return end.exitCode;
  }
}

function notStarted(program: string, { code, message }: NodeJS.ErrnoException): CommandEnd {
  const escaped = JSON.stringify(program);
  if (code === 'ENOENT') {
    const problem = `command not found: ${escaped}; give its path, or its name if it is in PATH`;
    return { kind: 'notStarted', problem, exitCode: EXIT.notFound.code };
  }
  const denied = isDirectory(program)
    ? 'it is a directory; name the program in it'
    : 'it is not executable; try chmod +x';
  const why = code === 'EACCES' ? denied : message;
  return { kind: 'notStarted', problem: `cannot run ${escaped}: ${why}`, exitCode: EXIT.notExecutable.code };
}

/** Whether `program` is the path of a directory. Bare names are resolved through PATH and do not count. */
function isDirectory(program: string): boolean {
  return program.includes('/') && statSync(program, { throwIfNoEntry: false })?.isDirectory() === true;
}
