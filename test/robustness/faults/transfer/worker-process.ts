import { fileURLToPath } from 'node:url';
import { Child } from '#support/child.js';
import type { Launch } from '#support/client-process.js';
import type { Reply, Request, WorkerSettings } from './requests.js';

const MAIN = fileURLToPath(new URL('./worker-main.ts', import.meta.url));
/** Longer than any pause, so that a resumed worker's request is still pending. */
const STEP_TIMEOUT_MS = 12_000;

/** A process that makes transfers. */
export class WorkerProcess {
  readonly #asked = new Map<string, (reply: Reply | undefined) => void>();

  private constructor(private readonly child: Child) {
    child.process.on('message', (reply: Reply) => this.#settle(reply.key, reply));
    child.process.once('exit', () => {
      for (const key of [...this.#asked.keys()]) this.#settle(key, undefined);
    });
  }

  static async start(settings: WorkerSettings, launch: Launch): Promise<WorkerProcess> {
    const child = Child.fork(MAIN, [JSON.stringify(settings)], launch);
    // A worker may die of a fault while it starts, which `isAlive` reports.
    await Promise.race([child.ended, child.nextMessage('a worker')]);
    return new WorkerProcess(child);
  }

  get isAlive(): boolean {
    return this.child.isRunning;
  }

  /** Resolves to `undefined` if the worker dies or times out. Allows one request per key at a time. */
  ask(request: Request): Promise<Reply | undefined> {
    if (!this.isAlive || this.#asked.has(request.key)) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      const overdue = setTimeout(() => this.#settle(request.key, undefined), STEP_TIMEOUT_MS);
      this.#asked.set(request.key, (reply) => {
        clearTimeout(overdue);
        resolve(reply);
      });
      this.child.send(request);
    });
  }

  signal(name: NodeJS.Signals): void {
    this.child.signal(name);
  }

  kill(): Promise<void> {
    return this.child.kill();
  }

  #settle(key: string, reply: Reply | undefined): void {
    this.#asked.get(key)?.(reply);
    this.#asked.delete(key);
  }
}
