import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { OverdueError, PATIENCE_MS } from './deadline.js';
import { nodeProgram } from './node-program.js';

/** How much of the latest output is kept, at least, and how much of it an error quotes. */
const KEPT_CHARACTERS = 8_000_000;
const QUOTED_CHARACTERS = 4_000;

/** How a process ended. */
export interface ProcessEnd {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/** The exit status and output of a process. */
export interface ProcessRun extends ProcessEnd {
  readonly stdout: string;
  readonly stderr: string;
}

/** How to start a Node.js program. */
export interface NodeLaunch {
  /** Variables besides those of this process. */
  readonly env?: Readonly<Record<string, string>>;
  /** Flags for Node.js itself. */
  readonly nodeArgs?: readonly string[];
  /** A wrapper command that execs Node.js. */
  readonly inside?: readonly string[];
}

/**
 * A child process with captured output and limited waits. It leads a process group, which is killed when the child has
 * ended, or when this process ends for any reason.
 */
export class Child {
  readonly process: ChildProcess;
  /** Resolves when the process is gone and its output is read. `exits` waits for that with a limit. */
  readonly ended: Promise<ProcessEnd>;
  stdout = '';
  stderr = '';
  /** Both streams, in the order of arrival. */
  output = '';
  #end: ProcessEnd | undefined;
  readonly #watchers: (() => void)[] = [];

  /** The child has no input unless `stdio` says otherwise. */
  constructor([program = '', ...args]: readonly string[], options: SpawnOptions = {}) {
    this.process = spawn(program, args, { stdio: ['ignore', 'pipe', 'pipe'], ...options, detached: true });
    if (this.pid > 0) track(this.pid, true);
    for (const name of ['stdout', 'stderr'] as const) {
      this.process[name]?.setEncoding('utf8').on('data', (text: string) => this.#capture(name, text));
    }
    // A failed start, or a write to a process that has ended, is reported by the next wait.
    this.process.on('error', (error) => this.#capture('stderr', `${error.message}\n`));
    this.process.stdin?.on('error', () => undefined);
    this.process.on('message', () => this.#notify());
    this.ended = new Promise((resolve) => {
      this.process.once('close', (code, signal) => {
        killGroup(this.pid);
        track(this.pid, false);
        this.#end = { code, signal };
        this.#notify();
        resolve(this.#end);
      });
    });
  }

  /** Starts a program of this project, with a channel for messages. Its errors are shown, not captured. */
  static fork(main: string, args: readonly string[] = [], { env, nodeArgs, inside = [] }: NodeLaunch = {}): Child {
    return new Child([...inside, process.execPath, ...nodeProgram(main, nodeArgs), ...args], {
      env: { ...process.env, ...env },
      stdio: ['ignore', 'pipe', 'inherit', 'ipc'],
      // Unlike JSON, this serialization preserves NaN.
      serialization: 'advanced',
    });
  }

  get pid(): number {
    return this.process.pid ?? 0;
  }

  get isRunning(): boolean {
    return this.process.exitCode === null && this.process.signalCode === null;
  }

  /** Whether `ended` has resolved. */
  get hasEnded(): boolean {
    return this.#end !== undefined;
  }

  /** Sends a message over the channel, or without one as a line of JSON to the input. */
  send(message: object): void {
    if (this.process.stdin === null) this.process.send(message);
    // The readline of Node.js also ends a line at these two separators.
    else
      this.process.stdin.write(
        `${JSON.stringify(message).replaceAll('\u2028', '\\u2028').replaceAll('\u2029', '\\u2029')}\n`,
      );
  }

  onLine(stream: 'stdout' | 'stderr', listener: (line: string) => void): void {
    createInterface(this.process[stream] as Readable).on('line', listener);
  }

  /** Calls `ask` after each output or message until it returns a value. Rejects if the process ends first. */
  async until<T>(what: string, ask: () => T | undefined, limitMs = PATIENCE_MS): Promise<T> {
    let isOverdue = false;
    const timer = setTimeout(() => {
      isOverdue = true;
      this.#notify();
    }, limitMs);
    try {
      for (;;) {
        const answer = ask();
        if (answer !== undefined) return answer;
        if (this.#end !== undefined || isOverdue) break;
        await new Promise<void>((resolve) => this.#watchers.push(resolve));
      }
    } finally {
      clearTimeout(timer);
    }
    const output = this.output.slice(-QUOTED_CHARACTERS);
    if (this.#end === undefined) throw new OverdueError(`${what}: not within ${limitMs} ms\n${output}`);
    throw new Error(`${what}: the process ended with ${this.#end.code ?? this.#end.signal}\n${output}`);
  }

  nextMessage<Message>(what: string): Promise<Message> {
    const received: Message[] = [];
    this.process.once('message', (message) => received.push(message as Message));
    return this.until(what, () => received[0]);
  }

  /** Waits for the process to end. At the limit, kills its group and rejects. */
  async exits(limitMs?: number): Promise<ProcessEnd> {
    try {
      return await this.until(`the end of ${this.process.spawnfile} (${this.pid})`, () => this.#end, limitMs);
    } catch (error) {
      killGroup(this.pid);
      // A descendant outside the group may keep the pipes open.
      for (const stream of this.process.stdio) stream?.destroy();
      throw error;
    }
  }

  /** Like `exits`, with the output. */
  async result(limitMs?: number): Promise<ProcessRun> {
    return { ...(await this.exits(limitMs)), stdout: this.stdout, stderr: this.stderr };
  }

  /** Signals only the process itself, so that a test can see what becomes of its descendants. */
  signal(name: NodeJS.Signals): void {
    if (this.pid > 0) this.process.kill(name);
  }

  /** Kills the whole group, whatever state it is in. */
  async kill(): Promise<void> {
    killGroup(this.pid);
    await this.exits();
  }

  /** Asks the process to end, even if it is suspended, and kills its group after `graceMs`. */
  async stop(graceMs: number, signal: NodeJS.Signals = 'SIGTERM'): Promise<ProcessEnd> {
    this.signal(signal);
    this.signal('SIGCONT');
    return this.exits(graceMs).catch(() => this.exits());
  }

  #capture(stream: 'stdout' | 'stderr', text: string): void {
    for (const name of [stream, 'output'] as const) {
      this[name] += text;
      if (this[name].length > 2 * KEPT_CHARACTERS) this[name] = this[name].slice(-KEPT_CHARACTERS);
    }
    this.#notify();
  }

  #notify(): void {
    for (const wake of this.#watchers.splice(0)) wake();
  }
}

const groups = new Set<number>();
process.on('exit', () => groups.forEach(killGroup));

function killGroup(pid: number): void {
  try {
    if (groups.has(pid)) process.kill(-pid, 'SIGKILL');
  } catch {
    // The group is empty.
  }
}

/** A signal ends this process without its exit handlers. This shell then kills the groups that it was last told of. */
const WATCHDOG = '(while read -r line; do last=$line; done; for pid in $last; do kill -9 -$pid; done) <&3 &';
let watchdog: Socket | undefined;

function track(pid: number, isAlive: boolean): void {
  if (isAlive) groups.add(pid);
  else groups.delete(pid);
  watchdog ??= spawn('/bin/sh', ['-c', WATCHDOG], { detached: true, stdio: ['ignore', 'ignore', 'ignore', 'pipe'] })
    .stdio[3] as Socket;
  watchdog.unref().write(`${[...groups].join(' ')}\n`);
}
