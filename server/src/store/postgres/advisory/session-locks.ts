import type { ResourceKey } from '../../../core/names.js';
import type { Timer } from '../../../core/ports/index.js';
import type { Connection } from '../connection/connection.js';
import { ConnectionError, connectionError } from '../connection/connection-error.js';
import { ConnectionPool, type ConnectionPoolOptions } from '../connection/connection-pool.js';
import { resourceColumns } from '../operations/claimed-resources.js';
import { numbersIn, plainArray } from '../sql-call.js';
import { keyExpression, type LockKeyKind } from './lock-key.js';

/** Maximum share of PostgreSQL's lock table to use. Filling it would make other applications' statements fail. */
const SHARE = 1 / 4;
const CAPACITY = `select current_setting('max_locks_per_transaction')::int * current_setting('max_connections')::int`;
/** Releases locks other than $1, which a failed call may have left behind. `pg_locks` splits a key into two halves. */
const UNLOCK_OTHERS = `select pg_advisory_unlock(l.key) from (
  select (classid::bigint << 32) | objid::bigint as key from pg_locks
  where pid = pg_backend_pid() and locktype = 'advisory' and objsubid = 1 and mode = 'ExclusiveLock'
) l where l.key <> all ($1::bigint[])`;

/** Keeps the connection from looking idle to PostgreSQL, poolers and load balancers. */
const PING_MS = 1_000;
const MAX_TIMEOUT_MS = 2 ** 31 - 1;
/**
 * A call that misses its deadline ends the connection, and with it every lock. Calls therefore wait only briefly for a
 * lock, and the registration of a new name does not wait for a standby.
 */
const LIMIT_WAITS = `select set_config('idle_session_timeout', $1, false), set_config('lock_timeout', '50ms', false),
  set_config('synchronous_commit', 'local', false)`;

/** Size of the cache of lock keys by resource. */
const MAX_CACHED_KEYS = 50_000;

const UNLOCK = 'select count(pg_advisory_unlock(k)) from unnest($1::bigint[]) k';

/**
 * Unlocks the keys $2, then tries to lock the keys $1. The always-true test of `unlocked` enforces that order, and
 * `offset 0` keeps the planner from merging the subquery. Returns the 1-based indexes of the keys that were locked.
 */
const LOCK = `select string_agg(k.at::text, ' ') from (
  select n.at, n.key
  from (select count(pg_advisory_unlock(u)) as unlocked from unnest($2::bigint[]) u) first,
    unnest($1::bigint[]) with ordinality n(key, at)
  where first.unlocked >= 0 offset 0
) k where pg_try_advisory_lock(k.key)`;

/** Like `LOCK`, but takes names and also returns their keys. */
const lockByName = (kind: LockKeyKind): string => `select k.key, pg_try_advisory_lock(k.key) from (
  select n.at, ${keyExpression(kind)} as key
  from (select count(pg_advisory_unlock(u)) as unlocked from unnest($3::bigint[]) u) first,
    unnest($1::text[], $2::text[]) with ordinality n(namespace, name, at)
  where first.unlocked >= 0 offset 0
) k order by k.at`;

export interface SessionLocksOptions extends Omit<ConnectionPoolOptions, 'connections' | 'changed'> {
  readonly keys: LockKeyKind;
  /** The longest that a lease can last. */
  readonly longestMs: number;
  /** Reports the locks that were lost with the connection. Called before reconnecting. */
  readonly lost: (resources: readonly ResourceKey[]) => void;
}

/** `locked` if all locks were acquired, `taken` if another session holds one of them, or an error. */
export type LockResult = 'locked' | 'taken' | { readonly message: string };

interface LockRequest {
  readonly resources: readonly ResourceKey[];
  readonly onResult: (taken: LockResult) => void;
}

/**
 * Holds all of `AdvisoryStore`'s session-level advisory locks on one dedicated connection. Requests are batched and
 * processed in order. If the connection ends, PostgreSQL frees every lock, and `options.lost` reports them.
 */
export class SessionLocks {
  readonly #database: ConnectionPool;
  /** The lock keys of the resources that are currently locked. */
  readonly #locked = new Map<ResourceKey, string>();
  /** Cached lock keys, valid for the current connection. */
  readonly #keys = new Map<ResourceKey, string>();
  readonly #requests: LockRequest[] = [];
  /** The lock keys that the next call will release. */
  #unlocking: string[] = [];
  #capacity = 0;
  #busy = false;
  /** Whether `#pumpSoon` has already scheduled a call. */
  #isDue = false;
  #ping: Timer | undefined;

  constructor(private readonly options: SessionLocksOptions) {
    const verify = async (connection: Connection) => {
      const facts = await options.verify(connection);
      // The idle timeout frees the locks of a frozen server, but only after all its leases have expired.
      const idleMs = Math.min(Math.ceil(options.longestMs + options.deadlineMs + 2 * PING_MS), MAX_TIMEOUT_MS);
      await connection.ask({ text: LIMIT_WAITS, values: [String(idleMs)] });
      const [[capacity] = []] = await connection.ask({ text: CAPACITY, values: [] });
      this.#capacity = Math.floor(Number(capacity) * SHARE);
      // The new connection may lead to another database, with other keys.
      this.#keys.clear();
      return facts;
    };
    const down = (error: ConnectionError): void => {
      this.#end();
      options.down?.(error);
    };
    this.#database = new ConnectionPool({ ...options, connections: 1, verify, down, changed: () => this.#pump() });
    this.#pingLater();
  }

  /** The connection error that prevents locking, if any. */
  get fault(): ConnectionError | undefined {
    return this.#database.fault;
  }

  get isConnected(): boolean {
    return this.#database.isConnected;
  }

  has(resource: ResourceKey): boolean {
    return this.#locked.has(resource);
  }

  /** Locks all resources or none. Locks that are already held are kept. */
  take(resources: readonly ResourceKey[], onResult: (taken: LockResult) => void): void {
    this.#requests.push({ resources, onResult });
    this.#pumpSoon();
  }

  /** Releases the locks of these resources. */
  drop(resources: readonly ResourceKey[]): void {
    for (const resource of resources) {
      const key = this.#locked.get(resource);
      if (key === undefined) continue;
      this.#locked.delete(resource);
      this.#unlocking.push(key);
    }
    this.#pumpSoon();
  }

  async close(): Promise<void> {
    this.#ping?.cancel();
    await this.#database.close();
    this.#locked.clear();
    this.#pump();
  }

  /** Defers sending to the end of the event loop turn, so that requests are batched. */
  #pumpSoon(): void {
    if (this.#isDue) return;
    this.#isDue = true;
    this.options.clock.atTurnEnd(() => {
      this.#isDue = false;
      this.#pump();
    });
  }

  #pingLater(): void {
    this.#ping = this.options.clock.after(PING_MS, () => {
      this.#pingLater();
      this.#pump(true);
    });
  }

  /** Sends the waiting locks and unlocks as one call, unless a call is running. A ping sends even an empty call. */
  #pump(evenIfIdle = false): void {
    if (this.#busy) return;
    const { fault } = this.#database;
    if (fault !== undefined) {
      this.#unlocking = [];
      for (const { onResult } of this.#requests.splice(0)) onResult({ message: fault.message });
      return;
    }
    if (!evenIfIdle && this.#requests.length === 0 && this.#unlocking.length === 0) return;
    const connection = this.#database.take();
    if (connection === undefined) return;
    this.#busy = true;
    void this.#work(connection).finally(() => {
      this.#busy = false;
      this.#database.release(connection);
      this.#pump();
    });
  }

  async #work(connection: Connection): Promise<void> {
    const keys = this.#unlocking.splice(0);
    const requests = this.#requests.splice(0);
    const wanted = [...new Set(requests.flatMap(({ resources }) => resources))].filter(
      (each) => !this.#locked.has(each),
    );
    const hasCapacity = this.#locked.size + wanted.length <= this.#capacity;
    try {
      const locked = await this.#change(connection, keys, hasCapacity ? wanted : []);
      // The answer and the end of the session can arrive together. Nothing would report the loss of these locks.
      if (connection.isOver) throw new ConnectionError('the connection was closed', undefined);
      if (hasCapacity) this.#serve(requests, locked);
      else this.#refuse(requests);
    } catch (error) {
      const { message } = connectionError(error);
      if (!connection.isOver) await this.#unlockUntracked(connection);
      for (const { onResult } of requests) onResult({ message });
    }
  }

  /** Unlocks before locking, because a batch may do both to one resource. Returns the new locks with their keys. */
  async #change(
    connection: Connection,
    unlocking: readonly string[],
    wanted: readonly ResourceKey[],
  ): Promise<Map<ResourceKey, string>> {
    const locked = new Map<ResourceKey, string>();
    if (wanted.length === 0) {
      await connection.ask({ text: UNLOCK, values: [plainArray(unlocking)], plan: 'unlock' });
      return locked;
    }
    const known = wanted.map((resource) => this.#keys.get(resource));
    if (!known.includes(undefined)) {
      const values = [plainArray(known), plainArray(unlocking)];
      const [row] = await connection.ask({ text: LOCK, values, plan: 'lock' });
      for (const at of numbersIn(row?.[0] ?? '')) {
        const resource = wanted[at - 1];
        if (resource !== undefined) locked.set(resource, known[at - 1] ?? '');
      }
      return locked;
    }
    const values = [...resourceColumns(wanted), plainArray(unlocking)];
    const rows = await connection.ask({ text: lockByName(this.options.keys), values, plan: 'lock by name' });
    for (const [index, [key, isLocked]] of rows.entries()) {
      const resource = wanted[index];
      if (resource === undefined || key == null) continue;
      this.#remember(resource, key);
      if (isLocked === 't') locked.set(resource, key);
    }
    return locked;
  }

  #remember(resource: ResourceKey, key: string): void {
    // Clear the whole cache: finding a Map's oldest entry has to skip all deleted entries.
    if (this.#keys.size >= MAX_CACHED_KEYS) this.#keys.clear();
    this.#keys.set(resource, key);
  }

  #refuse(requests: readonly LockRequest[]): void {
    const message = `${this.#locked.size} locks are held, which is this server's share of PostgreSQL's lock table: raise its max_locks_per_transaction`;
    for (const { onResult } of requests) onResult({ message });
  }

  /** Grants the requests that got all their locks, and releases the remaining new locks. */
  #serve(requests: readonly LockRequest[], fresh: Map<ResourceKey, string>): void {
    const isLocked = (resource: ResourceKey): boolean => this.#locked.has(resource) || fresh.has(resource);
    const served = new Set(requests.filter(({ resources }) => resources.every(isLocked)));
    for (const { resources } of served) {
      for (const resource of resources) {
        const key = fresh.get(resource);
        if (key !== undefined) this.#locked.set(resource, key);
        fresh.delete(resource);
      }
    }
    this.#unlocking.push(...fresh.values());
    for (const request of requests) request.onResult(served.has(request) ? 'locked' : 'taken');
  }

  /** Releases any locks that a failed call took. Drops the connection if that fails too. */
  async #unlockUntracked(connection: Connection): Promise<void> {
    const values = [plainArray([...this.#locked.values()])];
    await connection.ask({ text: UNLOCK_OTHERS, values }).catch(() => connection.drop('advisory lock state unknown'));
  }

  #end(): void {
    const lost = [...this.#locked.keys()];
    this.#locked.clear();
    this.#unlocking = [];
    if (lost.length > 0) this.options.lost(lost);
  }
}
