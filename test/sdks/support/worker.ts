import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { eventually } from '../../support/deadline.js';
import { ROOT } from '../../support/project-root.js';

export const SDKS = ['python', 'python-http', 'asyncio', 'go'] as const;
export type Sdk = (typeof SDKS)[number];
export const usesHttp = (sdk: Sdk): boolean => sdk === 'go' || sdk === 'python-http';

/** Generous, for a busy machine. Every wait is for an event. */
export const PATIENCE_MS = 60_000;

/** The Python that has the built wheel on its path. */
export const PYTHON = required('SDK_PYTHON');
const GO_WORKER = required('SDK_GO_WORKER');

function required(variable: string): string {
  const value = process.env[variable];
  if (value === undefined) throw new Error(`${variable} is not set: run these tests with scripts/test-sdks`);
  return value;
}

/** A server, or a load balancer in front of several. */
export interface Endpoint {
  readonly address: string;
  readonly httpUrl: string;
}

/** What a worker does. Times are in seconds. */
export interface Job {
  /**
   * `hold` and `campaign` keep the lease until `finish` or its loss. `contend` runs `tasks` that each take the lock
   * `rounds` times and log to `file`, while the client holds another lease with `keptTtl`.
   */
  readonly command?: 'hold' | 'campaign' | 'holders' | 'contend';
  readonly names: readonly string[];
  readonly name?: string;
  readonly namespace?: string;
  readonly shared?: boolean;
  readonly permits?: number;
  readonly resizable?: boolean;
  readonly value?: string;
  readonly ttl?: number;
  readonly keptTtl?: number;
  readonly wait?: number;
  readonly maxHold?: number;
  readonly holdLeast?: number;
  readonly tasks?: number;
  readonly rounds?: number;
  readonly file?: string;
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
  readonly token?: string;
}

/** A line of a worker's output. */
export interface WorkerEvent {
  readonly event: 'held' | 'stopped' | 'started' | 'holders' | 'ended';
  readonly token: string;
  readonly slot: number;
  /** The last wall-clock time at which the SDK called the lease valid. */
  readonly trustedAt: number;
  readonly holders: readonly unknown[];
  readonly outcome: 'ok' | 'held' | 'lost' | 'unavailable' | 'refused' | 'cancelled';
  readonly message: string;
}

/** A process that runs one job with one SDK. */
export class Worker {
  static readonly #living = new Set<Worker>();
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #closed: Promise<unknown>;
  readonly #events: WorkerEvent[] = [];
  #output = '';

  constructor(
    readonly sdk: Sdk,
    endpoints: readonly Endpoint[],
    job: Job,
    env: NodeJS.ProcessEnv = {},
  ) {
    const servers = endpoints.map(({ address, httpUrl }) => (usesHttp(sdk) ? httpUrl : address));
    const argument = JSON.stringify({ sdk, servers, command: 'hold', name: sdk, ttl: 60, wait: 80, ...job });
    const [program, ...args] = sdk === 'go' ? [GO_WORKER] : [PYTHON, join(ROOT, 'test/sdks/workers/worker.py')];
    this.#child = spawn(program as string, [...args, argument], { env: { ...process.env, ...env } });
    this.#child.stdin.on('error', () => undefined);
    this.#child.stderr.on('data', (chunk) => {
      this.#output += chunk;
    });
    createInterface(this.#child.stdout).on('line', (line) => {
      this.#output += `${line}\n`;
      this.#events.push(JSON.parse(line));
    });
    Worker.#living.add(this);
    this.#closed = once(this.#child, 'close').then(() => Worker.#living.delete(this));
  }

  static async killAll(): Promise<void> {
    for (const worker of Worker.#living) worker.signal('SIGKILL');
    await Promise.all([...Worker.#living].map((worker) => worker.#closed));
  }

  /** Everything that the worker has printed, for assertion messages. */
  get output(): string {
    return `${this.sdk}: ${this.#output}`;
  }

  /** Resolves to the next event of this kind that no earlier call has returned. */
  next(kind: WorkerEvent['event']): Promise<WorkerEvent> {
    return eventually(PATIENCE_MS, `${this.sdk} to report ${kind}`, () => {
      const index = this.#events.findIndex(({ event }) => event === kind);
      if (index >= 0) return this.#events.splice(index, 1)[0];
      if (!Worker.#living.has(this)) throw new Error(`no event ${kind} from ${this.output}`);
      return undefined;
    });
  }

  /** Waits for the process to exit, and rejects unless its job had this outcome. */
  async ends(expected: WorkerEvent['outcome']): Promise<WorkerEvent> {
    const ended = await this.next('ended');
    await this.#closed;
    if (ended.outcome !== expected || this.#child.exitCode !== 0 || this.#output.includes('Traceback'))
      throw new Error(`expected the outcome ${expected} from ${this.output}`);
    return ended;
  }

  /** Ends the work under the lease, and rejects if the lease was lost. */
  async finish(): Promise<void> {
    this.#child.stdin.end();
    await this.ends('ok');
  }

  signal(name: NodeJS.Signals): void {
    this.#child.kill(name);
  }
}

/** Runs a scenario for all SDKs at once. */
export function withEachSdk<Result>(scenario: (sdk: Sdk) => Promise<Result>): Promise<Result[]> {
  return Promise.all(SDKS.map(scenario));
}
