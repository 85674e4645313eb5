import { setTimeout as elapsed } from 'node:timers/promises';
import { Deployment, type DeploymentConfig, numbered } from '../../support/deployment.js';
import { onSlowDisk } from '../../support/slow-disk.js';
import { dataDirectory, removeDirectory, spawnServer, stopped } from './children.js';

/** Starts a system, and returns the target for its driver. */
export type System = (testbed: Testbed) => Promise<string>;

/** The processes of one system under measurement. Holdfast and its peers are started and accounted for alike. */
export class Testbed {
  /** The process ids of the lock servers. */
  readonly servers: number[] = [];
  /** Returns the current process ids of Redis or PostgreSQL. */
  stores: () => readonly number[] = () => [];
  /** Returns the size of the stored data: on Redis, of one node. */
  storeBytes: () => Promise<number> = async () => 0;
  readonly #restarts: ((downMs: number) => Promise<unknown>)[] = [];
  readonly #cleanups: (() => unknown)[] = [];

  /** @param flushDelayMs The delay to add to every flush of a lock server. */
  constructor(private readonly flushDelayMs = 0) {}

  /** Starts a store without lock servers. */
  async startStore(config: DeploymentConfig): Promise<Deployment> {
    const deployment = await new Deployment(config).start();
    this.onStop(() => deployment.stop());
    return deployment;
  }

  /** Starts a lock server, and waits for a line of its output that matches `ready`. */
  startServer(command: string, args: readonly string[], ready: RegExp): Promise<RegExpExecArray> {
    const inherited = Object.entries(process.env).filter(([name]) => !/^(HOLDFAST|OTEL|ETCD)_/.test(name));
    const [program = '', ...rest] = [...(this.flushDelayMs > 0 ? onSlowDisk(this.flushDelayMs) : []), command, ...args];
    const index = this.servers.length;
    const start = (): Promise<RegExpExecArray> => {
      const server = spawnServer(program, rest, ready, Object.fromEntries(inherited));
      this.servers[index] = server.child.pid;
      this.onStop(() => stopped(server.child));
      this.#restarts[index] = async (downMs) => {
        await stopped(server.child);
        await elapsed(downMs);
        return start();
      };
      return server.ready;
    };
    return start();
  }

  /** Stops a lock server, and starts it again after `downMs`. */
  async restartServer(index: number, downMs: number): Promise<void> {
    await numbered(this.#restarts, index + 1, 'server')(downMs);
  }

  async newDirectory(): Promise<string> {
    const directory = await dataDirectory('data');
    this.onStop(() => removeDirectory(directory));
    return directory;
  }

  onStop(cleanup: () => unknown): void {
    this.#cleanups.unshift(cleanup);
  }

  /** Stops everything, in the reverse order of its start. */
  async stop(): Promise<void> {
    for (const cleanup of this.#cleanups.splice(0)) await cleanup();
  }
}
