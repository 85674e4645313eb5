import type { Clock, Random, Timer } from '../../../core/ports/index.js';
import { reconnectDelayMs } from '../../../core/time/backoff.js';
import { AbandonedBackends } from './abandoned-backends.js';
import type { PostgresAddress, PostgresHost } from './address.js';
import { Connection } from './connection.js';
import { ConnectionError, connectionError } from './connection-error.js';

const LONGEST_RETRY_MS = 2_000;

/** What a PostgreSQL server reports about itself. */
export interface ServerFacts {
  readonly version: string;
}

export interface ConnectionPoolOptions {
  readonly address: PostgresAddress;
  /** Orders the hosts, so that one that hangs does not delay the connection to a known primary. */
  readonly primaries?: { rank(hosts: readonly PostgresHost[]): readonly PostgresHost[] };
  /** Maximum pool size. */
  readonly connections: number;
  /**
   * Opens all connections without waiting for demand. Demand rises when the database is slow, which is also when the
   * round trips of a login take too long.
   */
  readonly staysFull?: boolean;
  readonly deadlineMs: number;
  readonly clock: Clock;
  readonly random: Pick<Random, 'unit'>;
  /** Checks a new connection, and rejects if it must not be used. */
  readonly verify: (connection: Connection) => Promise<ServerFacts>;
  /** Called once per outage, when the pool has no connection. */
  readonly down?: (error: ConnectionError) => void;
  /** A connection has become free, has ended, or could not be opened. */
  readonly changed: () => void;
}

/**
 * A small connection pool that grows on demand. When it has no connection, it reconnects with backoff. The pool
 * queues no callers: if `take` returns nothing, the owner tries again after its own `release` or on `options.changed`.
 * pg's pool would queue them in their order of arrival, but the dispatcher must choose the most urgent call at the
 * moment when a connection becomes free.
 */
export class ConnectionPool {
  readonly #idle: Connection[] = [];
  readonly #open = new Set<Connection>();
  readonly #abandoned = new AbandonedBackends();
  #opening = 0;
  #failures = 0;
  #retry: Timer | undefined;
  #fault: ConnectionError | undefined;
  #facts: ServerFacts | undefined;
  #closed = false;

  constructor(private readonly options: ConnectionPoolOptions) {
    this.#grow();
  }

  /** Why there is no connection; `undefined` while there is one, or the first one is being made. */
  get fault(): ConnectionError | undefined {
    return this.#open.size > 0 ? undefined : this.#fault;
  }

  /** Describes the most recently connected server. */
  get facts(): ServerFacts | undefined {
    return this.#facts;
  }

  get isConnected(): boolean {
    return this.#open.size > 0;
  }

  /** Checks out an idle connection. If there is none, returns `undefined` and may start opening one. */
  take(): Connection | undefined {
    const connection = this.#idle.pop();
    if (connection === undefined && this.#open.size > 0) this.#grow();
    return connection;
  }

  release(connection: Connection): void {
    if (connection.isOver) return;
    this.#idle.push(connection);
  }

  /** Skips the backoff before the next connection attempt. */
  connectNow(): void {
    this.#retry?.cancel();
    this.#retry = undefined;
    this.#grow();
  }

  async close(): Promise<void> {
    this.#retry?.cancel();
    this.#closed = true;
    this.#fault = new ConnectionError('the store is closed', undefined);
    await Promise.all([...this.#open].map((connection) => connection.close()));
    this.#open.clear();
    this.#idle.length = 0;
    await this.#abandoned.cancelled();
  }

  #refill(): void {
    if (this.#open.size === 0 || this.options.staysFull) this.#grow();
  }

  /** Opens one more connection, unless the pool is full, is already connecting, or is waiting to retry. */
  #grow(): void {
    if (this.#closed || this.#retry || this.#opening > 0 || this.#open.size >= this.options.connections) return;
    this.#opening += 1;
    void this.#connect().then(
      (connection) => {
        this.#opening -= 1;
        this.#onConnected(connection);
      },
      (error: unknown) => {
        this.#opening -= 1;
        this.#failed(connectionError(error));
      },
    );
  }

  #onConnected(connection: Connection): void {
    if (this.#closed) {
      void connection.close();
      return;
    }
    if (connection.isOver) {
      this.#failed(new ConnectionError('the connection was closed', undefined));
      return;
    }
    this.#failures = 0;
    this.#fault = undefined;
    this.#open.add(connection);
    this.#idle.push(connection);
    this.#refill();
    this.options.changed();
  }

  #failed(error: ConnectionError): void {
    this.#markDown(error);
    this.#failures += 1;
    const pauseMs = reconnectDelayMs(this.#failures, this.options.random, LONGEST_RETRY_MS);
    this.#retry = this.options.clock.after(pauseMs, () => {
      this.#retry = undefined;
      this.#refill();
    });
    this.options.changed();
  }

  #ended(connection: Connection, error: ConnectionError): void {
    if (!this.#open.delete(connection)) return;
    const at = this.#idle.indexOf(connection);
    if (at >= 0) this.#idle.splice(at, 1);
    this.#markDown(error);
    this.#refill();
    this.options.changed();
  }

  #markDown(error: ConnectionError): void {
    if (this.#open.size > 0 || this.#closed) return;
    if (this.#fault === undefined) this.options.down?.(error);
    this.#fault = error;
  }

  async #verify(connection: Connection): Promise<ServerFacts> {
    // A backend (PostgreSQL process) can keep running a call after this pool has dropped its connection. `sweep` tries
    // to terminate such backends and counts them. They count against the pool size, or a stalled database would lose
    // one more connection slot with every reconnection.
    const stalled = await this.#abandoned.sweep(connection);
    if (this.#open.size + stalled >= this.options.connections) {
      throw new ConnectionError(`database stalled: ${stalled} cancelled calls are still running there`, undefined);
    }
    return this.options.verify(connection);
  }

  /** Connects to the first usable host. A rejection has the code of a failed login, if there was one. */
  async #connect(): Promise<Connection> {
    const { address, deadlineMs, clock } = this.options;
    await this.#abandoned.cancelled();
    const faults: string[] = [];
    const codes: (string | undefined)[] = [];
    for (const host of this.options.primaries?.rank(address.hosts) ?? address.hosts) {
      const where = `${host.host}:${host.port}`;
      let opened: Connection | undefined;
      try {
        const connection = await Connection.open({ address, host, deadlineMs, clock }, (error) => {
          // A failure while connecting is reported by the rejected promise.
          if (opened !== undefined) this.#ended(opened, error);
        });
        opened = connection;
        this.#facts = await this.#verify(connection).catch((error: unknown) => {
          connection.drop('it cannot be used');
          throw error;
        });
        return connection;
      } catch (error) {
        faults.push(`${where}: ${connectionError(error).message}`);
        if (opened === undefined) codes.push(connectionError(error).code);
      }
    }
    // A host that cannot be reached may be an old primary, so its code counts only if no host has accepted the login.
    const sqlState = codes.find((code) => /^\d/.test(code ?? ''));
    throw new ConnectionError(faults.join('; '), sqlState ?? (codes.length === faults.length ? codes[0] : undefined));
  }
}
