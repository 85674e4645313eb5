import type { LeaseInfo } from '@holdfast/protocol';
import { eventually } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { listed } from '#support/listed.js';
import type { ServerProcess } from '#support/server-process.js';
import { Actor } from '#support/workers/actor.js';
import type { ResourceEvent, Write } from '#support/workers/resource-protocol.js';
import type { WorkerCommand, WorkerEvent } from '#support/workers/worker-protocol.js';
import { listNodes } from '../../client/src/cli/calls/admin-calls.js';
import { STORES } from './stores.js';

export type Worker = Actor<WorkerCommand, WorkerEvent>;

/** The contended resource. */
export const RESOURCE = 'orders/42';

const SEEN_DEADLINE_MS = 10_000;
const SERVER_FLAGS = ['--min-ttl', '500ms', '--metrics-listen', 'off'];

export interface StageOptions {
  readonly store: keyof typeof STORES;
  /** Arguments of the resource process. */
  readonly resourceArgs: readonly string[];
}

/** The demo's processes: a server, its store, a fenced resource and workers. */
export class Stage {
  readonly #actors: { kill(): Promise<void> }[] = [];

  private constructor(
    readonly deployment: Deployment,
    private readonly resourceUrl: string,
    resource: Actor<never, ResourceEvent>,
  ) {
    this.#actors.push(resource);
  }

  /** Starts the server, in a temporary directory and on a free port, and the resource. */
  static async set({ store, resourceArgs }: StageOptions): Promise<Stage> {
    const deployment = new Deployment({ ...STORES[store], servers: 1, args: SERVER_FLAGS });
    const resource = new Actor<never, ResourceEvent>(
      'resource',
      new URL('./resource-main.ts', import.meta.url),
      resourceArgs,
    );
    const [{ url }] = await Promise.all([resource.next('ready'), deployment.start()]);
    return new Stage(deployment, url, resource);
  }

  get server(): ServerProcess {
    return this.deployment.server();
  }

  /** Starts a worker and waits until it is connected. */
  async worker(name: string): Promise<Worker> {
    const args = [name, this.server.address, this.resourceUrl, RESOURCE];
    const worker: Worker = new Actor(name, new URL('./worker-main.ts', import.meta.url), args);
    this.#actors.push(worker);
    await worker.next('ready');
    return worker;
  }

  /** Kills the server as a power cut would. */
  async cutServer(): Promise<void> {
    await this.server.kill('SIGKILL');
  }

  /** Waits until the server lists a matching lease. */
  listing(what: string, fits: (lease: LeaseInfo) => boolean): Promise<LeaseInfo> {
    return eventually(SEEN_DEADLINE_MS, what, async () => {
      const leases = await listed(this.server.address);
      return leases.find((lease) => lease.name === RESOURCE && fits(lease));
    });
  }

  /** Waits until the server reports the expected number of voting nodes. */
  votingNodes(expected: number): Promise<number> {
    return eventually(SEEN_DEADLINE_MS, `${expected} voting nodes`, async () => {
      const { nodes } = await listNodes(
        { target: this.server.address, access: { tls: undefined, token: undefined } },
        Date.now() + SEEN_DEADLINE_MS,
      );
      const voting = nodes.filter(({ state }) => state === 'admitted').length;
      return voting === expected ? voting : undefined;
    });
  }

  /** Returns all accepted writes. */
  async writes(): Promise<readonly Write[]> {
    return (await (await fetch(this.resourceUrl)).json()) as readonly Write[];
  }

  /** Stops all processes. */
  async strike(): Promise<void> {
    await Promise.all(this.#actors.map((actor) => actor.kill()));
    await this.deployment.stop();
  }
}
