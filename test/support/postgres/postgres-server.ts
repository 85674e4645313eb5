import { execFile, execFileSync, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { chownSync, existsSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { mkdir, mkdtemp, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import pg from 'pg';
import { freePort } from '../free-port.js';
import { ROOT } from '../project-root.js';
import { postgresPrograms } from './provide-postgres.js';

const run = promisify(execFile);
/** Generous: a loaded machine starts several at once. */
const START_SECONDS = 60;

/** Disables durability, for tests that do not simulate power loss. */
const FAST = ['fsync=off', 'full_page_writes=off'];
const FOR_TESTS = [
  'max_connections=60',
  'shared_buffers=32MB',
  'autovacuum_naptime=10s',
  'max_wal_size=128MB',
  'min_wal_size=32MB',
  'logging_collector=off',
];

export const ISOLATION_LEVELS = ['read committed', 'repeatable read', 'serializable'] as const;

export interface PostgresOptions {
  /** Settings such as `synchronous_commit=off`; later ones win. */
  readonly settings?: readonly string[];
  /** Files beside the data directory, for settings such as `hba_file=../hba`. */
  readonly files?: Readonly<Record<string, string>>;
  /** Parent of the server's directory. Default: the system temporary directory. */
  readonly parent?: string;
  /** Flushes writes before acknowledging them, as in production. */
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

  /** Starts PostgreSQL, installing it if needed and possible. */
  static async start(options: PostgresOptions = {}): Promise<PostgresServer> {
    const server = await PostgresServer.#prepare(options);
    await server.#createCluster();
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

  /** Starts a streaming standby of this server. */
  async startStandby(): Promise<PostgresServer> {
    // The settings already say whether this server flushes.
    const standby = await PostgresServer.#prepare({ settings: this.settings, durable: true });
    await standby.#program('pg_basebackup', '-R', '-c', 'fast', '-d', this.url());
    await standby.start();
    return standby;
  }

  /** Promotes a standby to primary. */
  async promote(): Promise<void> {
    await this.#program('pg_ctl', 'promote', '-w');
  }

  get pid(): number {
    return Number(readFileSync(join(this.directory, 'data/postmaster.pid'), 'utf8').split('\n', 1)[0]);
  }

  /** Process ids of the postmaster and its children. */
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

  /** Creates an empty database with a test client, which the database's `stop` closes. */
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
    // The failing query reports the error.
    client.on('error', () => undefined);
    await client.connect();
    return client;
  }

  /** Suspends all processes. Connections stay open but get no response. */
  pause(): void {
    // The postmaster goes first, so that it neither starts nor reaps a child after they are listed.
    process.kill(this.pid, 'SIGSTOP');
    for (const pid of this.pids) process.kill(pid, 'SIGSTOP');
  }

  resume(): void {
    // The postmaster goes last, because it reaps children that have exited, which could then not be signalled.
    for (const pid of [...this.pids].reverse()) process.kill(pid, 'SIGCONT');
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

  /** Stops the server. `immediate` simulates a crash and flushes nothing. */
  async halt(mode: 'fast' | 'immediate' = 'immediate'): Promise<void> {
    await this.#program('pg_ctl', 'stop', '-w', '-m', mode);
  }

  async stop(): Promise<void> {
    living.delete(this);
    await this.halt().catch(() => undefined);
    await rm(this.directory, { recursive: true, force: true });
  }

  /** Stops the server synchronously, for exit handlers. */
  endNow(): void {
    const data = join(this.directory, 'data');
    spawnSync(join(postgresPrograms(), 'pg_ctl'), ['stop', '-W', '-m', 'immediate', '-D', data], this.#identity());
    rmSync(this.directory, { recursive: true, force: true });
  }

  /** Copies the result of the checkout's first `initdb`, which is much cheaper than running it again. */
  async #createCluster(): Promise<void> {
    const data = join(this.directory, 'data');
    const { ino, mtimeMs } = statSync(join(postgresPrograms(), 'postgres'));
    const template = join(ROOT, `build/initdb/${process.getuid?.()}-${ino}-${mtimeMs}`);
    if (existsSync(template)) {
      await run('cp', ['-a', template, data]);
      // Servers tell clusters apart by the system identifier at the start of this file. The reset corrects the checksum.
      writeFileSync(join(data, 'global/pg_control'), randomBytes(6), { flag: 'r+' });
      return this.#program('pg_resetwal', '--force');
    }
    await this.#program('initdb', '-U', 'postgres', '-A', 'trust', '-E', 'UTF8', '--locale=C', '--no-sync');
    const partial = `${template}.${this.port}`;
    await mkdir(dirname(partial), { recursive: true });
    await rm(partial, { recursive: true, force: true });
    await run('cp', ['-a', data, partial]);
    // Another process may have been faster.
    await rename(partial, template).catch(() => rm(partial, { recursive: true }));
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
    /** The role that servers log in as. */
    readonly user: string,
  ) {
    this.url = server.url(name, user);
  }

  /** Reconnects the test client after an outage. */
  async reconnect(): Promise<void> {
    await this.client.end().catch(() => undefined);
    this.client = await this.server.client(this.name);
  }

  /** Moves all leases `ms` closer to expiry. */
  async age(ms: number): Promise<void> {
    const age = `- ${Math.round(ms)} * interval '1 ms'`;
    await this.client.query(
      `update holdfast.leases set expires_at = expires_at ${age}, granted_at = granted_at ${age};
       update holdfast.shares set expires_at = expires_at ${age}`,
    );
  }

  /** Deletes all leases and any grant pause. */
  async clear(): Promise<void> {
    const resumed = `update holdfast.state set identity = holdfast.identity(), resumes_at = '-infinity', longest_ms = 0`;
    await this.client.query(
      `truncate holdfast.leases, holdfast.shares, holdfast.floors, holdfast.wants, holdfast.released_keys; ${resumed}`,
    );
  }

  async stop(): Promise<void> {
    await this.client.end();
    const admin = await this.server.client();
    await admin.query(`drop database ${this.name} with (force)`);
    await admin.end();
  }
}

let shared: Promise<PostgresServer> | undefined;

/**
 * Returns the server shared by the whole run, started on first use and stopped at exit. Do not inject faults into it.
 */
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

/**
 * Closes a pool fully. `pool.end` resolves before its connections close, so dropping the database would raise pool
 * errors.
 */
export function endPool(pool: pg.Pool): Promise<void> {
  return pool.on('error', () => undefined).end();
}
