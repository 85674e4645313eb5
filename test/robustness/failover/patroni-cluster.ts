import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, cpSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pg from 'pg';
import { parse } from 'yaml';
import { eventually } from '#support/deadline.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { ownerOfClusters } from '#support/postgres/postgres-server.js';
import { postgresPrograms } from '#support/postgres/provide-postgres.js';
import { ROOT } from '#support/project-root.js';

const PAGE = 'docs/operations/postgres-failover.md';
const FAILOVER_MS = 180_000;
const NAMES = ['db-1', 'db-2', 'db-3'];

interface Member {
  readonly name: string;
  readonly port: number;
  readonly apiPort: number;
  readonly patroni: ChildProcess;
}

let lastPort = 12_000;

/**
 * Returns a free port below those that the kernel assigns. A standby binds its port only many seconds later, and any
 * other socket could get an assigned port in the meantime.
 */
async function freePort(): Promise<number> {
  const port = ++lastPort;
  const probe = createServer().listen(port, '127.0.0.1');
  try {
    await once(probe, 'listening');
  } catch {
    return freePort();
  }
  await once(probe.close(), 'close');
  return port;
}

/** Returns the code block of the page that contains a word. */
function documented(word: string): string {
  const block = blocksOf('', pageText(PAGE)).find(({ text }) => text.includes(word));
  if (block === undefined) throw new Error(`${PAGE} has no block with ${word}`);
  return block.text;
}

/** Three Patroni members with etcd, behind HAProxy and PgBouncer. All are on loopback, with the page's settings. */
export class PatroniCluster {
  /** The flags of a Holdfast server on this cluster. */
  serverFlags: readonly string[] = [];
  readonly #owner = ownerOfClusters();
  readonly #folder = mkdtempSync(join(tmpdir(), 'holdfast-patroni-'));
  readonly #members: Member[] = [];
  readonly #processes: ChildProcess[] = [];
  #proxyPort = 0;

  async start(): Promise<void> {
    if (this.#owner.uid !== undefined) chownSync(this.#folder, this.#owner.uid, this.#owner.gid ?? 0);
    // The owner of the cluster may have no access to the checkout.
    cpSync(join(ROOT, 'build/patroni'), this.#path('python'), { recursive: true, verbatimSymlinks: true });
    const etcdPort = await this.#startEtcd();
    for (const name of NAMES) await this.#startMember(name, etcdPort);
    await this.#startProxies();
    await eventually(FAILOVER_MS, 'two streaming standbys, one of them synchronous', async () => {
      const states = await this.sql(`select sync_state from pg_stat_replication where state = 'streaming' order by 1`);
      return states?.map((row) => row.sync_state).join() === 'async,sync' || undefined;
    });
    await eventually(FAILOVER_MS, 'a synchronous member', () => this.#member('sync'));
    await this.sql('create role holdfast login');
    await this.sql('create database app owner holdfast');
  }

  /** Runs a query on the primary that HAProxy selects. Resolves with `undefined` if that fails. */
  async sql(text: string, database = 'postgres', port = this.#proxyPort) {
    const connectionString = `postgres://postgres@127.0.0.1:${port}/${database}`;
    const client = new pg.Client({ connectionString, connectionTimeoutMillis: 5_000 }).on('error', () => undefined);
    try {
      await client.connect();
      return (await client.query(text)).rows;
    } catch {
      return undefined;
    } finally {
      await client.end();
    }
  }

  /** Asks Patroni for a switchover. Resolves when the standby has been promoted. */
  async switchOver(): Promise<void> {
    const [leader, standby] = await this.#roles();
    const body = JSON.stringify({ leader: leader.name, candidate: standby.name });
    // Patroni answers only when it has seen the result. The promotion is the proof that it has accepted.
    fetch(`http://127.0.0.1:${leader.apiPort}/switchover`, { method: 'POST', body }).catch(() => undefined);
    await this.#promotion(standby);
  }

  /**
   * Freezes the primary and its Patroni, which then close no connection, like a machine that has lost power. Resolves
   * when the standby has been promoted.
   */
  async loseMachine(alsoOnMachine: () => void): Promise<void> {
    const [leader, standby] = await this.#roles();
    this.#freeze(leader);
    alsoOnMachine();
    await this.#promotion(standby);
  }

  /** Freezes the synchronous standby in the same way. Resolves when commits no longer wait for it. */
  async loseStandby(): Promise<void> {
    const [, standby] = await this.#roles();
    this.#freeze(standby);
    const successor = `select from pg_stat_replication where sync_state = 'sync' and application_name <> '${standby.name}'`;
    await eventually(FAILOVER_MS, 'another synchronous standby', async () => {
      await new Promise((resolve) => setTimeout(resolve, 200));
      return (await this.sql(successor))?.[0];
    });
  }

  async stop(): Promise<void> {
    const running = this.#processes.filter(({ exitCode, signalCode }) => exitCode === null && signalCode === null);
    const ended = running.map((child) => once(child, 'exit'));
    for (const child of running) child.kill('SIGKILL');
    await Promise.all(ended);
    for (const member of this.#members) this.#signalPostgres(member, 'SIGKILL');
    rmSync(this.#folder, { recursive: true, force: true, maxRetries: 5 });
  }

  /** The last lines that each program has logged. */
  logs(): string {
    const tail = (name: string): string => readFileSync(this.#path(`${name}.log`), 'utf8').slice(-2_000);
    return this.#members.map(({ name }) => `${name}:\n${tail(name)}`).join('\n');
  }

  #freeze(member: Member): void {
    member.patroni.kill('SIGSTOP');
    this.#signalPostgres(member, 'SIGSTOP');
  }

  async #promotion({ port }: Member): Promise<void> {
    const isPrimary = 'select where not pg_is_in_recovery()';
    await eventually(FAILOVER_MS, 'a promotion', async () => {
      await new Promise((resolve) => setTimeout(resolve, 200));
      return (await this.sql(isPrimary, 'postgres', port))?.[0];
    });
  }

  #roles(): Promise<[leader: Member, standby: Member]> {
    const find = (role: 'primary' | 'sync') => eventually(FAILOVER_MS, `the ${role} member`, () => this.#member(role));
    return Promise.all([find('primary'), find('sync')]);
  }

  async #member(role: 'primary' | 'sync'): Promise<Member | undefined> {
    for (const member of this.#members) {
      const response = await fetch(`http://127.0.0.1:${member.apiPort}/${role}`).catch(() => undefined);
      await response?.arrayBuffer();
      if (response?.ok) return member;
    }
    return undefined;
  }

  /** Patroni detaches PostgreSQL, so only its data directory names the postmaster. */
  #signalPostgres({ name }: Member, signal: NodeJS.Signals): void {
    let pids: readonly string[];
    try {
      const [pid = ''] = readFileSync(this.#path(`${name}/postmaster.pid`), 'utf8').split('\n', 1);
      process.kill(Number.parseInt(pid, 10), 'SIGSTOP');
      pids = [...(execFileSync('ps', ['-o', 'pid=', '--ppid', pid], { encoding: 'utf8' }).match(/\d+/g) ?? []), pid];
    } catch {
      // This PostgreSQL is not running.
      return;
    }
    for (const pid of pids) process.kill(Number(pid), signal);
  }

  async #startEtcd(): Promise<number> {
    const port = await freePort();
    const [client, peer] = [`http://127.0.0.1:${port}`, `http://127.0.0.1:${await freePort()}`];
    this.#spawn('etcd', 'etcd', [
      ...['--data-dir', this.#path('etcd'), '--listen-client-urls', client, '--advertise-client-urls', client],
      ...['--listen-peer-urls', peer, '--initial-advertise-peer-urls', peer, '--initial-cluster', `default=${peer}`],
    ]);
    return port;
  }

  async #startMember(name: string, etcdPort: number): Promise<void> {
    const [port, apiPort] = [await freePort(), await freePort()];
    const listenOn = (on: number) => ({ listen: `127.0.0.1:${on}`, connect_address: `127.0.0.1:${on}` });
    const settings = {
      scope: 'holdfast',
      name,
      restapi: listenOn(apiPort),
      etcd3: { host: `127.0.0.1:${etcdPort}` },
      watchdog: { mode: 'off' },
      bootstrap: { dcs: parse(documented('synchronous_mode')), initdb: [{ encoding: 'UTF8' }, { locale: 'C' }] },
      postgresql: {
        ...listenOn(port),
        data_dir: this.#path(name),
        bin_dir: postgresPrograms(),
        pgpass: this.#path(`${name}.pgpass`),
        authentication: { superuser: { username: 'postgres' }, replication: { username: 'replicator' } },
        parameters: { unix_socket_directories: this.#folder, shared_buffers: '32MB' },
        pg_hba: ['local all all trust', 'host all all 127.0.0.1/32 trust', 'host replication all 127.0.0.1/32 trust'],
        basebackup: { checkpoint: 'fast' },
      },
    };
    const file = this.#write(`${name}.yml`, JSON.stringify(settings));
    const patroni = this.#spawn(name, this.#path('python/bin/python'), ['-m', 'patroni', file]);
    this.#members.push({ name, port, apiPort, patroni });
  }

  async #startProxies(): Promise<void> {
    this.#proxyPort = await freePort();
    const poolerPort = await freePort();
    const proxy = this.#members.reduce(
      (text, { name, port, apiPort }) =>
        text.replace(`${name}:5432 check port 8008`, `127.0.0.1:${port} check port ${apiPort}`),
      documented('httpchk').replace('bind :5000', `bind 127.0.0.1:${this.#proxyPort}`),
    );
    if (/db-\d:|bind :/.test(proxy)) throw new Error(`the addresses of HAProxy in ${PAGE} have changed`);
    this.#spawn('haproxy', 'haproxy', ['-db', '-f', this.#write('haproxy.cfg', `${proxy}\n`)]);
    const pooler = [
      documented('[pgbouncer]').replace('host=haproxy port=5000', `host=127.0.0.1 port=${this.#proxyPort}`),
      ...['listen_addr = 127.0.0.1', `listen_port = ${poolerPort}`, 'unix_socket_dir =', 'auth_type = trust'],
      `auth_file = ${this.#write('users', '"holdfast" ""\n')}\n`,
    ].join('\n');
    if (pooler.includes('host=haproxy')) throw new Error(`the address in PgBouncer's settings in ${PAGE} has changed`);
    this.#spawn('pgbouncer', 'pgbouncer', [this.#write('pgbouncer.ini', pooler)]);
    const command = documented('holdfast-server')
      .replace('@pgbouncer:6432', `@127.0.0.1:${poolerPort}`)
      .replace('@haproxy:5000', `@127.0.0.1:${this.#proxyPort}`);
    if (/@[a-z]/.test(command)) throw new Error(`the addresses of the server's command in ${PAGE} have changed`);
    this.serverFlags = (command.match(/[^\s\\]+/g) ?? []).slice(1);
  }

  #spawn(name: string, program: string, args: readonly string[]): ChildProcess {
    const log = openSync(this.#path(`${name}.log`), 'a');
    const env = { PATH: process.env['PATH'], HOME: this.#folder };
    const child = spawn(program, args, { ...this.#owner, cwd: this.#folder, env, stdio: ['ignore', log, log] });
    this.#processes.push(child);
    return child;
  }

  #write(name: string, text: string): string {
    writeFileSync(this.#path(name), text);
    return this.#path(name);
  }

  #path(name: string): string {
    return join(this.#folder, name);
  }
}
