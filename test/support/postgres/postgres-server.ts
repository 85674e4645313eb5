import { execFile, execFileSync, spawnSync } from 'node:child_process';
import { chownSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import pg from 'pg';
import { freePort } from '../../bench/systems/free-port.js';
import { postgresPrograms } from './provide-postgres.js';

const run = promisify(execFile);
/** Generous: a loaded machine starts several at once. */
const START_SECONDS = 60;

/** Nothing reaches the disk in time, and nobody is told: for tests that lose no machine. */
const FAST = ['fsync=off', 'full_page_writes=off'];
const FOR_TESTS = [
  'max_connections=60',
  'shared_buffers=32MB',
  'autovacuum_naptime=10s',
  'max_wal_size=128MB',
  'min_wal_size=32MB',
  'logging_collector=off',
];

export interface PostgresOptions {
  /** Settings such as `synchronous_commit=off`; later ones win. */
  readonly settings?: readonly string[];
  /** Files beside the data directory, for settings such as `hba_file=../hba`. */
  readonly files?: Readonly<Record<string, string>>;
  /** Where its own folder is made. Default: where temporary files are. */
  readonly parent?: string;
  /** Writes reach the disk before they are acknowledged, as they must in life. */
  readonly durable?: boolean;
}

const living = new Set<PostgresServer>();
process.on('exit', () => {
  for (const server of living) server.endNow();
});

/** A private PostgreSQL on a free port of loopback, with a superuser `postgres` who needs no password. */
export class PostgresServer {
  #databases = 0;

  private constructor(
    readonly directory: string,
    readonly port: number,
    private readonly owner: Owner,
    private readonly settings: readonly string[],
  ) {}

  /** Installs PostgreSQL where it is missing and that is possible. */
  static async start(options: PostgresOptions = {}): Promise<PostgresServer> {
    const server = await PostgresServer.#prepare(options);
    await server.#program('initdb', '-U', 'postgres', '-A', 'trust', '-E', 'UTF8', '--locale=C', '--no-sync');
    await server.start();
    return server;
  }

  static async #prepare({
    settings = [],
    files = {},
    parent = tmpdir(),
    durable = false,
  }: PostgresOptions): Promise<PostgresServer> {
    const owner = ownerOfClusters();
    const directory = await mkdtemp(join(parent, 'holdfast-postgres-'));
    for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text, { mode: 0o600 });
    for (const name of ['.', ...Object.keys(files)]) {
      if (owner.uid !== undefined) chownSync(join(directory, name), owner.uid, owner.gid ?? 0);
    }
    const all = [...FOR_TESTS, ...(durable ? [] : FAST), ...settings];
    const server = new PostgresServer(directory, await freePort(), owner, all);
    living.add(server);
    return server;
  }

  /** A standby of this one, which follows it from now on. */
  async startStandby(): Promise<PostgresServer> {
    const standby = await PostgresServer.#prepare({ settings: this.settings });
    await standby.#program('pg_basebackup', '-R', '-c', 'fast', '-d', this.url());
    await standby.start();
    return standby;
  }

  /** Makes a primary of a standby. */
  async promote(): Promise<void> {
    await this.#program('pg_ctl', 'promote', '-w');
  }

  get pid(): number {
    return Number(readFileSync(join(this.directory, 'data/postmaster.pid'), 'utf8').split('\n', 1)[0]);
  }

  /** Its own and those of the processes it has started. */
  get pids(): readonly number[] {
    const { pid } = this;
    const children = execFileSync('ps', ['-o', 'pid=', '--ppid', String(pid)], { encoding: 'utf8' });
    return [pid, ...(children.match(/\d+/g) ?? []).map(Number)];
  }

  get log(): string {
    const path = join(this.directory, 'log');
    return existsSync(path) ? readFileSync(path, 'utf8') : '';
  }

  url(database = 'postgres', user = 'postgres'): string {
    return `postgres://${user}@127.0.0.1:${this.port}/${database}`;
  }

  /** An empty database, with a client for the test itself, which its `stop` ends. */
  async newDatabase(): Promise<TestDatabase> {
    this.#databases += 1;
    const name = `test_${this.#databases}`;
    const admin = await this.client();
    await admin.query(`create database ${name}`);
    await admin.end();
    return new TestDatabase(this, name, await this.client(name), 'postgres');
  }

  async client(database = 'postgres'): Promise<pg.Client> {
    const client = new pg.Client({ connectionString: this.url(database) });
    // What fails is told by the query that fails.
    client.on('error', () => undefined);
    await client.connect();
    return client;
  }

  /** All its processes stand still: connections stay open and nothing answers. */
  pause(): void {
    for (const pid of this.pids) process.kill(pid, 'SIGSTOP');
  }

  resume(): void {
    for (const pid of this.pids) process.kill(pid, 'SIGCONT');
  }

  async start(): Promise<void> {
    const log = join(this.directory, 'log');
    const settings = [`port=${this.port}`, 'listen_addresses=127.0.0.1', `unix_socket_directories=${this.directory}`];
    const options = [...settings, ...this.settings].map((setting) => `-c ${setting}`).join(' ');
    await this.#program('pg_ctl', 'start', '-w', '-t', String(START_SECONDS), '-l', log, '-o', options).catch(
      (error: Error) => {
        throw new Error(`${error.message}\n${this.log}`);
      },
    );
  }

  /** `immediate` is what a crash is: nothing is written that was not. */
  async halt(mode: 'fast' | 'immediate' = 'immediate'): Promise<void> {
    await this.#program('pg_ctl', 'stop', '-w', '-m', mode);
  }

  async stop(): Promise<void> {
    living.delete(this);
    await this.halt().catch(() => undefined);
    await rm(this.directory, { recursive: true, force: true });
  }

  /** For the end of the process, which waits for nothing. */
  endNow(): void {
    const data = join(this.directory, 'data');
    spawnSync(join(postgresPrograms(), 'pg_ctl'), ['stop', '-W', '-m', 'immediate', '-D', data], this.#identity());
    rmSync(this.directory, { recursive: true, force: true });
  }

  async #program(name: string, ...args: readonly string[]): Promise<void> {
    await run(join(postgresPrograms(), name), [...args, '-D', join(this.directory, 'data')], this.#identity());
  }

  #identity() {
    return { cwd: this.directory, ...this.owner };
  }
}

/** One database of a server, for one suite or test. */
export class TestDatabase {
  readonly url: string;

  constructor(
    readonly server: PostgresServer,
    readonly name: string,
    public client: pg.Client,
    /** Who servers log in as. */
    readonly user: string,
  ) {
    this.url = server.url(name, user);
  }

  /** Makes a new client for the test, after the server was away. */
  async reconnect(): Promise<void> {
    await this.client.end().catch(() => undefined);
    this.client = await this.server.client(this.name);
  }

  /** Lets leases come so much closer to their end. */
  async age(ms: number): Promise<void> {
    const age = `- ${Math.round(ms)} * interval '1 ms'`;
    await this.client.query(
      `update holdfast.leases set expires_at = expires_at ${age}, granted_at = granted_at ${age};
       update holdfast.shares set expires_at = expires_at ${age}`,
    );
  }

  /** Forgets every lease, and whatever kept it from granting. */
  async clear(): Promise<void> {
    const resumed = `update holdfast.state set identity = holdfast.identity(), resumes_at = '-infinity', longest_ms = 0`;
    await this.client.query(`truncate holdfast.leases, holdfast.shares, holdfast.floors, holdfast.wants; ${resumed}`);
  }

  async stop(): Promise<void> {
    await this.client.end();
    const admin = await this.server.client();
    await admin.query(`drop database ${this.name} with (force)`);
    await admin.end();
  }
}

let shared: Promise<PostgresServer> | undefined;

/** One for the whole run: it is started when the first test asks, and ends with the process. Not to be harmed. */
export function sharedPostgres(): Promise<PostgresServer> {
  shared ??= PostgresServer.start();
  return shared;
}

interface Owner {
  readonly uid?: number;
  readonly gid?: number;
}

/** PostgreSQL refuses to run as root. */
export function ownerOfClusters(): Owner {
  if (process.getuid?.() !== 0) return {};
  const id = (flag: string, user: string): number => Number(execFileSync('id', [flag, user], { encoding: 'utf8' }));
  const user = spawnSync('id', ['postgres']).status === 0 ? 'postgres' : 'nobody';
  return { uid: id('-u', user), gid: id('-g', user) };
}

/** `end` resolves before the connections have closed. A database that is dropped then cuts them, which the pool would report. */
export function endPool(pool: pg.Pool): Promise<void> {
  return pool.on('error', () => undefined).end();
}
