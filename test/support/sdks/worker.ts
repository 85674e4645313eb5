import { Child } from '../child.js';
import { awaitAll, eventually, PATIENCE_MS } from '../deadline.js';
import { TcpProxy } from '../tcp-proxy.js';
import { type Capability, PROGRAMS, SDKS, type Sdk, sdksWith, usesHttp } from './clients.js';
import type { BackgroundStep, FullJob, Job, Outcome, Step, WorkerEvent } from './protocol.js';

export { PYTHON } from './clients.js';

/** A server, or a load balancer in front of several. */
export interface Endpoint {
  readonly address: string;
  readonly httpUrl: string;
}

/** The host and port of a server that an SDK uses. */
export const addressFor = (sdk: Sdk, server: Endpoint): string =>
  usesHttp(sdk) ? new URL(server.httpUrl).host : server.address;

/** A proxy for the port of a server that an SDK uses. */
export async function proxyFor(sdk: Sdk, server: Endpoint): Promise<{ proxy: TcpProxy; endpoint: Endpoint }> {
  const proxy = await TcpProxy.start(addressFor(sdk, server));
  return { proxy, endpoint: { address: proxy.address, httpUrl: `http://${proxy.address}` } };
}

/** A process that runs one job with one SDK. */
export class Worker {
  static readonly #started: Child[] = [];
  readonly #child: Child;
  readonly #events: WorkerEvent[] = [];

  constructor(
    readonly sdk: Sdk,
    endpoints: readonly Endpoint[],
    job: Job,
    env: NodeJS.ProcessEnv = {},
  ) {
    const servers = endpoints.map(({ address, httpUrl }) => (usesHttp(sdk) ? httpUrl : address));
    const fullJob: FullJob = { sdk, servers, command: 'hold', names: [], name: sdk, ttl: 60, wait: 80, ...job };
    this.#child = new Child([...PROGRAMS[sdk].command, JSON.stringify(fullJob)], {
      env: { ...process.env, ...PROGRAMS[sdk].env, ...env },
      stdio: 'pipe',
    });
    this.#child.onLine('stdout', (line) => this.#events.push(JSON.parse(line)));
    Worker.#started.push(this.#child);
  }

  static async killAll(): Promise<void> {
    await Promise.all(Worker.#started.splice(0).map((child) => child.kill()));
  }

  /** Everything that the worker has printed, for assertion messages. */
  get output(): string {
    return `${this.sdk}: ${this.#child.output.slice(-4_000)}`;
  }

  /** The lines of the client's log. */
  get log(): readonly string[] {
    return this.#child.stderr.split('\n').slice(0, -1);
  }

  /** Resolves to the next event of this kind that no earlier call has returned. `job` is the name of a background job. */
  next(kind: WorkerEvent['event'], job?: string): Promise<WorkerEvent> {
    return eventually(PATIENCE_MS, `${this.sdk} to report ${kind}`, () => {
      const index = this.#events.findIndex(({ event, name }) => event === kind && name === job);
      if (index >= 0) return this.#events.splice(index, 1)[0];
      if (this.#child.hasEnded) throw new Error(`no event ${kind} from ${this.output}`);
      return undefined;
    });
  }

  /** Whether `next` would resolve at once. */
  has(kind: WorkerEvent['event'], job: string): boolean {
    return this.#events.some(({ event, name }) => event === kind && name === job);
  }

  send(step: Step | BackgroundStep): void {
    this.#child.send(step);
  }

  /** Sends a step, and resolves to the worker's answer. */
  step(step: Step): Promise<WorkerEvent> {
    this.send(step);
    return this.next('done');
  }

  /** Sends a step, and rejects unless it has this outcome. */
  async does(step: Step, expected: Outcome): Promise<WorkerEvent> {
    const done = await this.step(step);
    if (done.outcome !== expected) throw new Error(`expected ${expected} for the step ${step.step} of ${this.output}`);
    return done;
  }

  /** The partitions whose functions are running. */
  get partitions(): readonly string[] {
    const latest = new Map(this.#events.map(({ event, partition }) => [partition, event]));
    return [...latest].flatMap(([partition, event]) => (event === 'owned' ? [partition] : []));
  }

  /** Waits for the process to exit, and rejects unless its job had this outcome. */
  async ends(expected: Outcome): Promise<WorkerEvent> {
    const ended = await this.next('ended');
    const { code } = await this.#child.exits();
    if (ended.outcome !== expected || code !== 0 || this.#child.output.includes('Traceback'))
      throw new Error(`expected the outcome ${expected} from ${this.output}`);
    return ended;
  }

  /** Ends the work under the lease, and rejects unless the job has this outcome. */
  async finish(expected: Outcome = 'ok'): Promise<void> {
    this.#child.process.stdin?.end();
    await this.ends(expected);
  }

  signal(name: NodeJS.Signals): void {
    this.#child.signal(name);
  }
}

/** Runs a scenario for all SDKs at once. */
export function withEachSdk<Result>(scenario: (sdk: Sdk) => Promise<Result>): Promise<Result[]> {
  return awaitAll(SDKS.map(scenario));
}

/** Returns a `withEachSdk` for the SDKs that have a capability. */
export function eachSdkWith(capability: Capability): typeof withEachSdk {
  return (scenario) => awaitAll(sdksWith(capability).map(scenario));
}
