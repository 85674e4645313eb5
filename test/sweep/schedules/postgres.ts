import { defaults } from '#support/postgres/postgres-stores.js';
import { type Contents, type Database, keptUntilMs, READERS, timeOf } from '#support/postgres/virtual/contents.js';
import type { SqlEngine, SqlResult, Transaction } from '#support/postgres/virtual/sql-engine.js';
import type { SimProcess } from '#support/sim-process.js';
import { keyParts, type ResourceKey } from '../../../server/src/core/names.js';
import type { LeaseStore } from '../../../server/src/core/ports/index.js';
import { openAdvisoryStore } from '../../../server/src/store/postgres/advisory/open-advisory-store.js';
import type { PostgresAddress } from '../../../server/src/store/postgres/connection/address.js';
import { Connection, type ConnectionOptions } from '../../../server/src/store/postgres/connection/connection.js';
import { ConnectionError } from '../../../server/src/store/postgres/connection/connection-error.js';
import { openPostgresStore } from '../../../server/src/store/postgres/open-postgres-store.js';
import type { SqlCall } from '../../../server/src/store/postgres/sql-call.js';
import { Memo } from './memo.js';
import type { Reliance } from './oracle.js';
import { type Peer, ScheduledConnection } from './postgres-connection.js';
import { ignore, type Run } from './run.js';
import type { Backend, Host } from './servers.js';

/** For how long after a promotion a server may still use the old primary, if the guarantees' assumptions hold. */
const DETECTION_MS = 2_700;
const REFUSED = new ConnectionError('the connection was refused', undefined);

const transactions = new Memo<Transaction>();

export interface PostgresSetup {
  /** Servers receive no notifications from each other. */
  readonly isDeaf?: boolean;
  readonly isAdvisory?: boolean;
  readonly hasStandby?: boolean;
}

interface Machine extends Database {
  readonly name: string;
  isUp: boolean;
  readonly connections: Set<ScheduledConnection>;
}

/** The real PostgreSQL store, with its pools, heartbeat and checks of hosts. Replaces `Connection.open`. */
export class PostgresBackend implements Backend {
  readonly #first: Machine;
  readonly #second: Machine;
  readonly #clock: SimProcess;
  readonly #servers = new Map<unknown, Host>();
  #primary: Machine;
  #promotedMs = 0;
  #connections = 0;
  /** Advisory locks end with their connection, which is a documented limit of that scope. */
  #hasLostLocks = false;

  constructor(
    private readonly run: Run,
    private readonly engine: SqlEngine,
    private readonly setup: PostgresSetup,
  ) {
    this.#first = { name: 'db1', contents: engine.initial, timeline: 1, isUp: true, connections: new Set() };
    this.#second = { name: 'db2', contents: engine.initial, timeline: 0, isUp: true, connections: new Set() };
    this.#primary = this.#first;
    this.#clock = run.newProcess('db');
    Connection.open = async (options, onClosed) => this.#connect(options, onClosed) as unknown as Connection;
    run.events.set('purge', () => this.#administer(this.#primary, `select holdfast.purge('', '', 100)`));
    if (setup.hasStandby) this.#addFailovers();
    else run.events.set('clock-back', () => this.#clock.stepWall(-run.ttlMs));
  }

  #addFailovers(): void {
    const { run } = this;
    run.events.set('promote', () => this.#promote(this.#first.contents));
    // Replication stops now, and the primary dies when a held message would arrive.
    run.events.set('lossy-failover', () => {
      const { contents } = this.#first;
      run.events.delete('promote');
      run.hold(() => {
        this.#promote(contents);
        this.#stop(this.#first);
      });
    });
  }

  open(server: Host): LeaseStore {
    const { id: serverId, clock, random, maxTtlMs } = server;
    const hosts = (this.setup.hasStandby ? ['db1', 'db2'] : ['db1']).map((host) => ({ host, port: 5432 }));
    const address = { hosts } as unknown as PostgresAddress;
    const timing = { clock, sinceBootMs: () => clock.nowMs(), callDeadlineMs: 1_000, maxTtlMs };
    const options = { ...defaults(''), ...timing, serverId, random, address };
    this.#servers.set(clock, server);
    if (!this.setup.isAdvisory) return openPostgresStore(options);
    return openAdvisoryStore({ ...options, scope: 'advisory/hashtext', lockKeys: 'hashtext' });
  }

  keptMs(resource: ResourceKey, lease: Reliance): number {
    const [nowMs, { name }] = [this.#clock.wallMs(), keyParts(resource)];
    const lacksLocks = this.setup.isAdvisory && this.#primary.contents.rows('advisory').length < lease.resources.length;
    if (lacksLocks && !this.#hasLostLocks) return 0;
    const untilMs = keptUntilMs(this.#primary, name, lease.token, lease.isShared);
    if (this.#primary === this.#first || !this.#first.isUp) return untilMs - nowMs;
    // The old primary can grant the name while it may be in use, and a return to it would revive a rival's lease.
    const row = this.#first.contents.rows('leases').find((each) => each['name'] === name);
    const isOwn = lease.isShared ? row?.['hash'] === READERS : Number(row?.['token']) === Number(lease.token);
    if (!isOwn && timeOf(row?.['expires_at']) > nowMs) return 0;
    const freeMs = Math.max(nowMs, keptUntilMs(this.#first, name, lease.token, lease.isShared));
    return Math.min(untilMs, freeMs < this.#promotedMs + DETECTION_MS ? freeMs : Infinity) - nowMs;
  }

  #promote(replicated: Contents): void {
    const { run } = this;
    if (this.#second.timeline > 0) return;
    run.note('db2 is promoted');
    this.#primary = Object.assign(this.#second, { contents: this.engine.replicate(replicated), timeline: 2 });
    this.#promotedMs = this.#clock.wallMs();
    run.events.delete('lossy-failover');
    run.events.set('return', () => {
      this.#stop(this.#second);
      this.#primary = Object.assign(this.#first, { isUp: true });
      this.#administer(this.#first, 'select holdfast.accept_restore()');
    });
  }

  #stop(machine: Machine): void {
    machine.isUp = false;
    for (const connection of machine.connections) connection.drop('the database has stopped');
    machine.connections.clear();
  }

  #administer(machine: Machine, text: string, ...values: readonly string[]): void {
    this.#transact(machine, { text, values }, this.#clock.wallMs(), '', ignore);
  }

  #connect(options: ConnectionOptions, onClosed: (error: ConnectionError) => void): ScheduledConnection {
    const machine = options.host.host === 'db1' ? this.#first : this.#second;
    if (!machine.isUp) throw REFUSED;
    const [id, server] = [String(++this.#connections), this.#servers.get(options.clock) as Host];
    const peer: Peer = {
      name: machine.name,
      execute: (call, done) => machine.connections.has(connection) && this.#execute(machine, call, id, done),
      notify: (payloads) =>
        this.run.send(() => {
          for (const other of machine.connections) {
            if (other.isOver || (this.setup.isDeaf && other.server !== server)) continue;
            for (const payload of payloads) other.onNotification?.(payload);
          }
        }),
      closed: () => {
        machine.connections.delete(connection);
        if (!machine.contents.rows('advisory').some((lock) => lock['session'] === id)) return;
        this.#hasLostLocks = true;
        this.#administer(machine, 'delete from holdfast.advisory where session = $1', id);
      },
    };
    const connection: ScheduledConnection = new ScheduledConnection(this.run, id, server, peer, options, onClosed);
    machine.connections.add(connection);
    return connection;
  }

  /** Leaves out what a call does not depend on, so that more calls are equal. One without values only reads. */
  #execute(machine: Machine, call: SqlCall, session: string, done: (result: SqlResult) => void): void {
    if (call.values.length > 0) {
      this.#transact(machine, call, this.#clock.wallMs(), call.text.includes('advisory') ? session : '', done);
    } else {
      const contents = call.text.includes('holdfast.leases') ? machine.contents : machine.contents.state;
      this.#transact({ contents, timeline: machine.timeline }, call, 0, '', done);
    }
  }

  #transact(on: Database, call: SqlCall, atMs: number, session: string, done: (result: SqlResult) => void): void {
    const key = `${on.contents.id} ${on.timeline} ${atMs} ${session} ${call.plan ?? call.text} ${call.values}`;
    const execute = (): Promise<Transaction> => this.engine.execute(on, call, atMs, session);
    transactions.get(this.run, key, execute, ({ contents, result }) => {
      on.contents = contents;
      done(result);
    });
  }
}
