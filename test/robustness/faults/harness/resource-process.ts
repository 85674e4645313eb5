import { closeSync, openSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { Child } from '#support/child.js';
import type { ResourceAddress } from '#support/client-process.js';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import type { Entry, ResourceReady } from './resource-protocol.js';

const MAIN = fileURLToPath(new URL('./resource-main.ts', import.meta.url));

/** The fenced resource and its log of writes. */
export class ResourceProcess {
  private constructor(
    private readonly child: Child,
    readonly file: string,
    readonly address: ResourceAddress,
  ) {}

  /** Starts the resource. In `unfenced` mode it accepts any token and logs the resulting violations. */
  static async start(file: string, mode: 'fenced' | 'unfenced'): Promise<ResourceProcess> {
    closeSync(openSync(file, 'a'));
    const child = Child.fork(MAIN, [file, mode]);
    const ready = await child.nextMessage<ResourceReady>('the resource');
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

  stop(): Promise<void> {
    return this.child.kill();
  }
}
