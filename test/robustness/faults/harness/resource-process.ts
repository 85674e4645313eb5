import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import type { ResourceAddress } from '#support/client-process.js';
import { eventually, PATIENCE_MS, within } from '#support/deadline.js';
import { nodeProgram } from '#support/node-program.js';
import type { Entry, ResourceReady } from './resource-protocol.js';

const MAIN = fileURLToPath(new URL('./resource-main.ts', import.meta.url));

/** The fenced resource and its log of writes. */
export class ResourceProcess {
  private constructor(
    private readonly child: ChildProcess,
    readonly file: string,
    readonly address: ResourceAddress,
  ) {}

  /** Starts the resource. In `unfenced` mode it accepts any token and logs the resulting violations. */
  static async start(file: string, mode: 'fenced' | 'unfenced'): Promise<ResourceProcess> {
    closeSync(openSync(file, 'a'));
    const program = nodeProgram(MAIN);
    const child = fork(program.at(-1) ?? MAIN, [file, mode], { execArgv: program.slice(0, -1) });
    const [ready] = (await within(PATIENCE_MS, 'the resource', once(child, 'message'))) as [ResourceReady];
    return new ResourceProcess(child, file, { host: '127.0.0.1', port: ready.port });
  }

  /** All requested writes, in arrival order. */
  get log(): readonly Entry[] {
    const lines = readFileSync(this.file, 'utf8').split('\n');
    return lines.filter((line) => line !== '').map((line) => JSON.parse(line) as Entry);
  }

  /** The entry of one operation. */
  entry(operation: string): Promise<Entry> {
    return eventually(PATIENCE_MS, `the write ${operation}`, () =>
      this.log.find((entry) => entry.operation === operation),
    );
  }

  async stop(): Promise<void> {
    if (this.child.exitCode !== null) return;
    const gone = once(this.child, 'exit');
    this.child.kill('SIGKILL');
    await gone;
  }
}
