import { defaults } from '#support/postgres/postgres-stores.js';
import {
  type Contents,
  type Database,
  keptUntilMs,
  pausedUntilMs,
  READERS,
  timeOf,
} from '#support/postgres/virtual/contents.js';
import type { SqlEngine, SqlResult, Transaction } from '#support/postgres/virtual/sql-engine.js';
import type { SimProcess } from '#support/sim-process.js';
import { isPermit, keyParts, type ResourceKey, slotOf } from '../../../server/src/core/names.js';
import type { LeaseStore } from '../../../server/src/core/ports/index.js';
import type { IntentStore } from '../../../server/src/idempotency/intent-store.js';
import { openAdvisoryStore } from '../../../server/src/store/postgres/advisory/open-advisory-store.js';
import type { PostgresAddress } from '../../../server/src/store/postgres/connection/address.js';
import { Connection, type ConnectionOptions } from '../../../server/src/store/postgres/connection/connection.js';
import { ConnectionError } from '../../../server/src/store/postgres/connection/connection-error.js';
import { openPostgresIntents } from '../../../server/src/store/postgres/intents/open-postgres-intents.js';
import {
  type OpenPostgresStoreOptions,
  openPostgresStore,
} from '../../../server/src/store/postgres/open-postgres-store.js';
import type { SqlCall } from '../../../server/src/store/postgres/sql-call.js';
import { Memo } from './memo.js';
import type { Reliance } from './oracle.js';
import { type Peer, ScheduledConnection } from './postgres-connection.js';
import { type Fault, ignore, RETRY_MS, type Run } from './run.js';
import { type Backend, type Host, isAlive, type Servers } from './servers.js';

/** For how long after a promotion a server may still use the old primary, if the guarantees' assumptions hold. */
const DETECTION_MS = 2_700;
/** For how long a new primary extends nothing. Its pause lasts for a TTL more. */
const FAILOVER_MS = 3_000;
const HEARTBEAT_MS = 1_000;
/** The delay on a slow path, as a share of the TTL: 2.4 s by default. */
const LAG_SHARE = 0.08;
const REFUSED = new ConnectionError('the connection was refused', undefined);

const transactions = new Memo<Transaction>();

export interface PostgresSetup {
  /** Servers receive no notifications from each other. */
  readonly isDeaf?: boolean;
  readonly isAdvisory?: boolean;
  readonly hasStandby?: boolean;
  /** The pause of a promotion has ended before the run, and the old primary still accepts writes. */
  readonly isPromoted?: boolean;
  /** The `--postgres-deadline`. */
  readonly deadlineMs?: number;
}

interface Machine extends Database {
  readonly name: string;
  readonly clock: SimProcess;
  isUp: boolean;
  readonly connections: Set<ScheduledConnection>;
}

/** The real PostgreSQL store, with its pools, heartbeat and checks of hosts. Replaces `Connection.open`. */
export class PostgresBackend implements Backend {
  readonly #first: Machine;
  readonly #second: Machine;
  readonly #deadlineMs: number;
  readonly #servers = new Map<unknown, Host>();
  /** The token that a late call has put in place of a permit's own, by the slot's name and the old token. */
  readonly #replacedTokens = new Map<string, bigint>();
  #primary: Machine;
  #promotedMs = 0;
  #connections = 0;
  /** Advisory locks end with their connection, which is a documented limit of that scope. */
  #locksLostMs = -Infinity;
  #setBackMs = 0;
  /** The recorded end of the pause when the clock last jumped ahead. It changes once a server has noticed. */
  #pauseAtJumpMs: number | undefined;
  /** The servers whose last heartbeat saw another primary, or the clock before its jump. */
  #unaware = new Set<Host>();
  readonly #started = new Set<Host>();
  #standbyFaults: readonly Fault[] = ['slow'];

  constructor(
    private readonly run: Run,
    private readonly engine: SqlEngine,
    private readonly setup: PostgresSetup,
  ) {
    const machine = (name: string, timeline: number): Machine => {
      const clock = run.newProcess(name);
      return { name, clock, contents: engine.initial, timeline, isUp: true, connections: new Set() };
    };
    this.#first = machine('db1', 1);
    this.#second = machine('db2', 0);
    this.#primary = this.#first;
    this.#deadlineMs = setup.deadlineMs ?? 1_000;
    Connection.open = (options, onClosed) => this.#connect(options, onClosed) as unknown as Promise<Connection>;
    run.events.set('purge', () => this.#administer(this.#primary, `select holdfast.purge('', '', 100)`));
    run.events.set('reboot', () => {
      run.allowOutage(RETRY_MS);
      this.#disconnect(this.#primary);
    });
    for (const way of ['calls', 'answers'] as const) run.events.set(`lag-${way}`, () => this.#slowDown(way));
    if (setup.hasStandby) this.#addFailovers();
    else {
      run.events.set('clock-back', () => this.#setClockBack(run.ttlMs));
      run.events.set('clock-ahead', () => this.#setClockAhead(4 * run.ttlMs));
    }
  }

  async prepare(servers: Servers): Promise<void> {
    if (!this.setup.isPromoted) return;
    // A new server waits for a host until the deadline.
    this.#standbyFaults = ['slow', 'hold'];
    this.#promote(this.#first.contents);
    servers.at(1);
    await this.run.sleep(RETRY_MS);
    servers.kill(1);
    await this.run.sleep(HEARTBEAT_MS + FAILOVER_MS + this.run.ttlMs);
  }

  #slowDown(way: 'calls' | 'answers'): void {
    const { run } = this;
    run.slowDown(LAG_SHARE * run.ttlMs, way);
    // A call can time out until the path recovers. No other server can deliver a grant that has an advisory lock.
    if (this.setup.isAdvisory) run.pauses.allow(run.disturbedMs - run.world.nowMs + run.ttlMs);
  }

  #setClockAhead(byMs: number): void {
    const { run } = this;
    // The guarantees do not cover a server that starts before a jump has been noticed.
    if ([...this.#servers.values()].some((server) => isAlive(server) && !this.#started.has(server))) return;
    for (const event of run.events.keys()) if (/restart|lower-max-ttl/.test(event)) run.events.delete(event);
    this.#unaware = new Set(this.#started);
    this.#first.clock.stepWall(byMs);
    this.#pauseAtJumpMs = pausedUntilMs(this.#first);
    run.losses.allow();
    run.pauses.allow(HEARTBEAT_MS + run.ttlMs);
    run.events.set('clock-corrected', () => this.#setClockBack(byMs));
  }

  /** A stored lease lasts that much longer, and a pause at most starts again. */
  #setClockBack(byMs: number): void {
    const { clock, contents } = this.#first;
    clock.stepWall(-byMs);
    const hasLease = contents.rows('leases').some((row) => timeOf(row['expires_at']) > clock.wallMs() + this.run.ttlMs);
    this.#setBackMs += byMs;
    this.run.pauses.allow(this.run.ttlMs + Math.max(HEARTBEAT_MS + FAILOVER_MS, hasLease ? this.#setBackMs : 0));
  }

  #addFailovers(): void {
    const { run } = this;
    run.events.set('standby-behind', () => this.#skewStandby(-1_000));
    run.events.set('standby-ahead', () => this.#skewStandby(run.ttlMs / 2));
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

  #skewStandby(offsetMs: number): void {
    const { clock, timeline } = this.#second;
    if (timeline === 0) clock.stepWall(this.#first.clock.wallMs() + offsetMs - clock.wallMs());
  }

  #optionsOf({ id: serverId, clock, random, maxTtlMs }: Host): OpenPostgresStoreOptions {
    const hosts = (this.setup.hasStandby ? ['db1', 'db2'] : ['db1']).map((host) => ({ host, port: 5432 }));
    const address = { hosts } as unknown as PostgresAddress;
    const timing = { clock, sinceBootMs: () => this.run.world.nowMs, callDeadlineMs: this.#deadlineMs, maxTtlMs };
    return { ...defaults(''), ...timing, serverId, random, address };
  }

  openRecords(server: Host, keepMs: number, leases: LeaseStore): IntentStore {
    const { primaries } = leases as ReturnType<typeof openPostgresStore>;
    return openPostgresIntents({ ...this.#optionsOf(server), keepMs, primaries });
  }

  open(server: Host): LeaseStore {
    const options = this.#optionsOf(server);
    this.#servers.set(server.clock, server);
    if (!this.setup.isAdvisory) return openPostgresStore(options);
    return openAdvisoryStore({ ...options, scope: 'advisory/hashtext', lockKeys: 'hashtext' });
  }

  keptMs(resource: ResourceKey, lease: Reliance): number {
    // Servers grant nothing by a clock that they do not expect. Only a rival can check that.
    if (this.#pauseAtJumpMs === pausedUntilMs(this.#first)) return Infinity;
    const [nowMs, { name }] = [this.#first.clock.wallMs(), keyParts(resource)];
    const token = this.#replacedTokens.get(`${name} ${lease.token}`) ?? lease.token;
    const keptMs = keptUntilMs(this.#primary, name, token, lease.isShared) - this.#primary.clock.wallMs();
    const lacksLocks = this.setup.isAdvisory && this.#primary.contents.rows('advisory').length < lease.resources.length;
    if (lacksLocks) return Math.min(keptMs, this.#locksLostMs + this.run.ttlMs - this.run.world.nowMs);
    if (this.#primary === this.#first || !this.#first.isUp) return keptMs;
    // The old primary can grant the name while it may be in use, and a return to it would revive a rival's lease.
    const row = this.#first.contents.rows('leases').find((each) => each['name'] === name);
    const isOwn = lease.isShared ? row?.['hash'] === READERS : Number(row?.['token']) === Number(lease.token);
    if (!isOwn && timeOf(row?.['expires_at']) > nowMs) return 0;
    const freeMs = Math.max(nowMs, keptUntilMs(this.#first, name, lease.token, lease.isShared));
    return Math.min(keptMs, freeMs < this.#promotedMs + DETECTION_MS ? freeMs - nowMs : Infinity);
  }

  #promote(replicated: Contents): void {
    const { run } = this;
    if (this.#second.timeline > 0) return;
    run.note('db2 is promoted');
    this.#unaware = new Set(this.#started);
    this.#primary = Object.assign(this.#second, { contents: this.engine.replicate(replicated), timeline: 2 });
    this.#promotedMs = this.#first.clock.wallMs();
    run.allowOutage(HEARTBEAT_MS + FAILOVER_MS);
    // A clock that is ahead ends leases early.
    if (this.#second.clock.wallMs() > this.#promotedMs + 1) run.losses.allow();
    run.events.delete('promote');
    run.events.delete('lossy-failover');
    run.events.set('return', () => {
      run.allowOutage(HEARTBEAT_MS + FAILOVER_MS);
      run.losses.allow();
      this.#unaware = new Set(this.#started);
      this.#stop(this.#second);
      this.#primary = Object.assign(this.#first, { isUp: true });
      this.#administer(this.#first, 'select holdfast.accept_restore()');
    });
  }

  #stop(machine: Machine): void {
    machine.isUp = false;
    this.#disconnect(machine);
  }

  #disconnect(machine: Machine): void {
    for (const connection of machine.connections)
      connection.server.clock.take(undefined, () => connection.drop('the database has stopped'));
    machine.connections.clear();
    if (this.setup.isAdvisory) this.#freeLocks('%');
  }

  /** Ends the advisory locks of the sessions that match a pattern. */
  #freeLocks(sessions: string): void {
    this.#locksLostMs = this.run.world.nowMs;
    this.run.losses.allow(RETRY_MS);
    this.#administer(this.#primary, 'delete from holdfast.advisory where session like $1', sessions);
  }

  #administer(machine: Machine, text: string, ...values: readonly string[]): void {
    this.#transact(machine, { text, values }, machine.clock.wallMs(), '', ignore);
  }

  async #connect(options: ConnectionOptions, onClosed: (error: ConnectionError) => void): Promise<ScheduledConnection> {
    const machine = options.host.host === 'db1' ? this.#first : this.#second;
    if (!machine.isUp) throw REFUSED;
    const [id, server] = [String(++this.#connections), this.#servers.get(options.clock) as Host];
    const peer: Peer = {
      name: machine.name,
      lags: machine === this.#first,
      chooseBackground: (label, faults) => {
        if (machine === this.#first) return this.run.chooseBackground(label, faults);
        // The guarantees assume that a new primary answers within a second, so only one of its messages is late.
        const fault = this.run.chooseBackground(label, this.#standbyFaults);
        if (fault !== undefined) this.#standbyFaults = [];
        return fault;
      },
      execute: (call, done) => {
        if (!machine.connections.has(connection)) return;
        if (call.plan?.startsWith('heartbeat')) this.#noteHeartbeat(server, machine);
        // Only a lease that has reached the new primary survives. A move need not have reached it.
        if (machine !== this.#primary && /^(acquire|hand_off)/.test(call.plan ?? ''))
          this.run.losses.allow(DETECTION_MS);
        const before = machine.contents;
        this.#execute(machine, call, id, (result) => {
          const isLateGrant = connection.isOver && call.plan?.startsWith('acquire_together');
          if (isLateGrant && machine === this.#primary) this.#noteReplacedSlots(before);
          done(result);
        });
      },
      notify: (payloads) =>
        this.run.send(() => {
          for (const other of machine.connections) {
            if (other.isOver || (this.setup.isDeaf && other.server !== server)) continue;
            for (const payload of payloads) other.server.clock.take(other, () => other.onNotification?.(payload));
          }
        }),
      closed: () => {
        machine.connections.delete(connection);
        if (machine.contents.rows('advisory').some((lock) => lock['session'] === id)) this.#freeLocks(id);
      },
    };
    const connection: ScheduledConnection = new ScheduledConnection(this.run, id, server, peer, options, onClosed);
    machine.connections.add(connection);
    await connection.logIn();
    return connection;
  }

  /**
   * A late call that takes a free slot gives its other slots a new token, which costs its own request the permit. They
   * must stay taken. A unary permit also has a key that is no slot, and gets no such allowance.
   */
  #noteReplacedSlots(before: Contents): void {
    const { clock, contents } = this.#primary;
    const granted = contents.rows('leases').flatMap((row) => {
      const old = before.rows('leases').find(({ name }) => name === row['name']);
      const wasFree = timeOf(old?.['expires_at']) <= clock.wallMs();
      return old?.['token'] === row['token']
        ? []
        : [{ row, key: row['name'] as ResourceKey, old: wasFree ? undefined : old }];
    });
    if (granted.some(({ key }) => !isPermit(key) || Number.isNaN(slotOf(key))) || granted.every(({ old }) => old))
      return;
    for (const { key, old, row } of granted) {
      if (old === undefined || old['hash'] !== row['hash']) continue;
      this.#replacedTokens.set(`${key} ${old['token']}`, BigInt(row['token'] ?? 0));
      this.run.losses.allow();
    }
  }

  /** The pause starts again for a server that another fault has delayed. */
  #noteHeartbeat(server: Host, machine: Machine): void {
    const { pauses, schedule, ttlMs } = this.run;
    this.#started.add(server);
    if (machine !== this.#primary) this.#unaware.add(server);
    else if (this.#unaware.delete(server) && schedule.size > 1) pauses.allow(FAILOVER_MS + ttlMs);
  }

  /** Leaves out what a call does not depend on, so that more calls are equal. One without values only reads. */
  #execute(machine: Machine, call: SqlCall, session: string, done: (result: SqlResult) => void): void {
    if (call.values.length > 0) {
      this.#transact(machine, call, machine.clock.wallMs(), call.text.includes('advisory') ? session : '', done);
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
