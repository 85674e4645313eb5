import { rmSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { Child } from './child.js';
import { eventually, PATIENCE_MS } from './deadline.js';
import { freePort } from './free-port.js';
import { requireRedis } from './provide-redis.js';
import type { TestCertificates } from './redis-certificates.js';

const STOP_DEADLINE_MS = 5_000;
/** Another process may take a free port before Redis binds it. */
const START_ATTEMPTS = 3;
const CONFIG_FILE = 'redis.conf';

export interface RedisOptions {
  /** Directives of `redis.conf` as flags, each with its values: `[['appendonly', 'yes']]`. Later ones win. */
  readonly directives?: readonly (readonly string[])[];
  /** The lines of a configuration file. The process rewrites that file, and a restart reads it again. */
  readonly file?: readonly string[];
  /** Runs a Sentinel, which needs a `file`. */
  readonly isSentinel?: boolean;
  /** Listens with TLS only, and demands a certificate of its clients. */
  readonly tls?: TestCertificates;
  /** The password of the user `default`, which the readiness check uses. */
  readonly password?: string;
  /** Default: a free one. */
  readonly port?: number;
  /** Variables besides those of the tests' process. */
  readonly env?: Readonly<Record<string, string>>;
}

/** A Redis process on a free loopback port. Persistence is off by default. */
export interface RedisServer {
  readonly port: number;
  /** `redis://127.0.0.1:…`, or `rediss://localhost:…`; without a password. */
  readonly url: string;
  readonly directory: string;
  readonly pid: number;
  readonly isRunning: boolean;
  /** The latest output of the process. */
  readonly output: string;
  /** A client for the test itself, closed by `stop`. */
  readonly client: Redis;
  /** SIGKILL by default; resolves when the process is gone. */
  kill(signal?: NodeJS.Signals): Promise<void>;
  /** Suspends the process: connections stay open and nothing answers. */
  pause(): void;
  resume(): void;
  /** Restarts on the same port and data directory. Kills the process first if it still runs. */
  restart(options?: { readonly empty?: boolean; readonly fromTemplate?: boolean }): Promise<void>;
  stop(): Promise<void>;
}

const directories = new Set<string>();
process.on('exit', () => {
  for (const directory of directories) rmSync(directory, { recursive: true, force: true });
});

/** Starts `count` of them at once. Installs Redis where it is missing and that is possible. */
export async function startRedisServers(count: number, options: RedisOptions = {}): Promise<readonly RedisServer[]> {
  requireRedis();
  const started = await Promise.allSettled(Array.from({ length: count }, () => startOne(options)));
  const servers = started.flatMap((outcome) => (outcome.status === 'fulfilled' ? [outcome.value] : []));
  const failed = started.find((outcome) => outcome.status === 'rejected');
  if (failed === undefined) return servers;
  await Promise.all(servers.map((server) => server.stop()));
  throw failed.reason;
}

export async function startRedis(options: RedisOptions = {}): Promise<RedisServer> {
  requireRedis();
  return startOne(options);
}

async function startOne(options: RedisOptions): Promise<RedisServer> {
  for (let attempt = 1; ; attempt += 1) {
    const directory = await mkdtemp(join(tmpdir(), 'holdfast-redis-'));
    directories.add(directory);
    if (options.file) writeFileSync(join(directory, CONFIG_FILE), `${options.file.join('\n')}\n`);
    const server = new RunningRedis(options.port ?? (await freePort()), directory, options);
    try {
      await server.start();
      return server;
    } catch (error) {
      await server.stop();
      if (attempt >= START_ATTEMPTS || !server.output.includes('Address already in use')) throw error;
    }
  }
}

class RunningRedis implements RedisServer {
  readonly url: string;
  #child: Child | undefined;
  #client: Redis | undefined;

  constructor(
    readonly port: number,
    readonly directory: string,
    private readonly options: RedisOptions,
  ) {
    this.url = options.tls === undefined ? `redis://127.0.0.1:${port}` : `rediss://localhost:${port}`;
  }

  get pid(): number {
    return this.#child?.pid ?? 0;
  }

  get isRunning(): boolean {
    return this.#child?.isRunning ?? false;
  }

  get output(): string {
    return this.#child?.output ?? '';
  }

  get client(): Redis {
    this.#client ??= connect(this.url, this.options);
    return this.#client;
  }

  /** Resolves once Redis answers and has loaded its data. */
  async start(): Promise<void> {
    const env = { ...process.env, ...this.options.env };
    this.#child = new Child(['redis-server', ...this.#arguments()], { cwd: this.directory, env });
    const ended = this.#child.ended.then(({ code, signal }) => {
      throw new Error(`redis-server ended with ${code ?? signal}:\n${this.output}`);
    });
    const client = connect(this.url, this.options);
    try {
      await eventually(PATIENCE_MS, this.url, () => Promise.race([ended, client.ping().catch(() => undefined)]));
    } finally {
      client.disconnect();
    }
  }

  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    await (signal === 'SIGKILL' ? this.#child?.kill() : this.#child?.stop(STOP_DEADLINE_MS, signal));
  }

  pause(): void {
    this.#child?.signal('SIGSTOP');
  }

  resume(): void {
    this.#child?.signal('SIGCONT');
  }

  async restart(options: { readonly empty?: boolean; readonly fromTemplate?: boolean } = {}): Promise<void> {
    await this.kill();
    this.#disconnect();
    if (options.fromTemplate) writeFileSync(join(this.directory, CONFIG_FILE), `${this.options.file?.join('\n')}\n`);
    if (options.empty === true) {
      await rm(join(this.directory, 'data'), { recursive: true, force: true });
      await rm(join(this.directory, 'dump.rdb'), { force: true });
      await rm(join(this.directory, 'appendonlydir'), { recursive: true, force: true });
    }
    await this.start();
  }

  async stop(): Promise<void> {
    this.#disconnect();
    await this.kill();
    await rm(this.directory, { recursive: true, force: true });
    directories.delete(this.directory);
  }

  #arguments(): string[] {
    const { file, isSentinel, tls } = this.options;
    const port = String(this.port);
    const directives: readonly (readonly string[])[] = [
      ...(tls === undefined ? [['port', port]] : [['port', '0'], ['tls-port', port], ...tls.directives]),
      ['bind', '127.0.0.1'],
      ['dir', this.directory],
      ['save', ''],
      ['appendonly', 'no'],
      ['daemonize', 'no'],
      ...(this.options.password === undefined ? [] : [['requirepass', this.options.password]]),
      ...(this.options.directives ?? []),
    ];
    const flags = directives.flatMap(([name = '', ...values]) => [`--${name}`, ...values]);
    return [...(file ? [join(this.directory, CONFIG_FILE)] : []), ...flags, ...(isSentinel ? ['--sentinel'] : [])];
  }

  #disconnect(): void {
    this.#client?.disconnect();
    this.#client = undefined;
  }
}

function connect(url: string, { password, tls }: RedisOptions): Redis {
  const client = new Redis(url, {
    ...(password === undefined ? {} : { password }),
    ...(tls === undefined ? {} : { tls: { ca: tls.ca, ...tls.client } }),
    retryStrategy: () => 20,
    maxRetriesPerRequest: 200,
    disableClientInfo: true,
  });
  // Errors are reported by the failing command.
  client.on('error', () => undefined);
  return client;
}
