import { fileURLToPath } from 'node:url';
import { Child } from '#support/child.js';
import { nodeProgram } from '#support/node-program.js';

const GRANTER = fileURLToPath(new URL('embedded-granter.ts', import.meta.url));

/** The grants that a process acknowledged before it was killed. */
export interface AcknowledgedGrants {
  readonly plain: readonly { readonly name: string; readonly token: bigint }[];
  /** Holders of the hot resource, in order. */
  readonly hot: readonly { readonly secret: string; readonly token: bigint }[];
  /** Whether the last holder has not released yet. */
  readonly isHotHeld: boolean;
}

/** Runs `embedded-granter.ts` in a child process and collects its complete output lines. */
export class GranterProcess {
  static readonly #started: Child[] = [];
  readonly lines: string[] = [];
  readonly #child: Child;

  /** `wrapper` is a command and arguments to start Node with. */
  constructor(args: readonly string[], wrapper: readonly string[] = []) {
    this.#child = new Child([...wrapper, process.execPath, ...nodeProgram(GRANTER), ...args], { stdio: 'pipe' });
    this.#child.onLine('stdout', (line) => this.lines.push(line));
    GranterProcess.#started.push(this.#child);
  }

  /** Kills processes left by a failed test. */
  static async killAll(): Promise<void> {
    await Promise.all(GranterProcess.#started.splice(0).map((granter) => granter.kill()));
  }

  get pid(): number {
    return this.#child.pid;
  }

  /** Resolves after `count` output lines. Rejects if the process exits first. */
  async said(count: number): Promise<void> {
    await this.#child.until(`${count} lines of the granter`, () => this.lines.length >= count || undefined);
  }

  /** Returns the process's standard error. */
  complaint(): string {
    return this.#child.stderr;
  }

  signal(name: NodeJS.Signals): void {
    this.#child.signal(name);
  }

  /** Resolves to the exit code or signal, after all output has been read. */
  async ended(): Promise<number | NodeJS.Signals | null> {
    const { code, signal } = await this.#child.exits();
    return code ?? signal;
  }

  kill(): Promise<void> {
    return this.#child.kill();
  }

  acknowledged(): AcknowledgedGrants {
    const words = this.lines.map((line) => line.split(' '));
    const plain = words
      .filter(([kind]) => kind === 'plain')
      .map(([, name = '', , token = '']) => ({ name, token: BigInt(token) }));
    const hot = words
      .filter(([kind]) => kind === 'holder')
      .map(([, secret = '', token = '']) => ({ secret, token: BigInt(token) }));
    const released = new Set(words.filter(([kind]) => kind === 'released').map(([, secret]) => secret));
    const last = hot.at(-1);
    return { plain, hot, isHotHeld: last !== undefined && !released.has(last.secret) };
  }
}
