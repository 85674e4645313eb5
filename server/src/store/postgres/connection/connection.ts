import type pg from 'pg';
import type { Clock } from '../../../core/ports/index.js';
import type { Row, SqlCall } from '../sql-call.js';
import type { PostgresAddress, PostgresHost } from './address.js';
import { CANCEL_TIMEOUT_MS, requestCancel } from './cancel-request.js';
import { ConnectionError, connectionError } from './connection-error.js';
import { type Login, withLogin } from './login.js';
import { RawQuery } from './raw-query.js';

/** SQLSTATE prefixes of a server that is going away, is no longer the primary, or has lost part of the schema. */
const ENDS_CONNECTION = /^(08|57P|25006|3F000|42P01|42883)/;

/** SQLSTATEs that say nothing about a commit: plain notices, and a migration's warning of a skipped view. */
const HARMLESS_NOTICE = /^(00|01H01)/;
/**
 * The functions of PostgreSQL that warn of wraparound. Their SQLSTATE is also that of a commit that has missed its
 * standby, and their text may be translated.
 */
const WARNS_OF_WRAPAROUND = /^GetNew(Transaction|MultiXact)Id$/;

export interface ConnectionOptions {
  readonly address: PostgresAddress;
  readonly host: PostgresHost;
  /** Timeout for logging in and for each call. */
  readonly deadlineMs: number;
  readonly clock: Pick<Clock, 'after'>;
}

/**
 * SQLSTATEs of a prepared statement that is missing or duplicated (a pooler is in between after all), or whose result
 * type has changed. The call has had no effect.
 */
const STALE_STATEMENT = /^(26000|42P05|0A000)$/;

/**
 * One connection to a PostgreSQL server, never reconnected. It runs one call at a time, and a call that misses its
 * deadline ends the connection.
 */
export class Connection {
  /** Receives the payloads of NOTIFY. */
  onNotification: ((payload: string) => void) | undefined;
  /** Whether one backend answers all calls, so that prepared statements work. */
  usesPreparedStatements = false;
  /** Statements that override the session's defaults for the transaction of each call with parameters. */
  preamble: readonly string[] = [];
  /** Set when a call was dropped. Resolves when the socket is closed. */
  cancellation: Promise<void> | undefined;
  /** The call that PostgreSQL has not answered. */
  #unanswered: RawQuery | undefined;
  /** Why the connection has ended, once it has. */
  #over: ConnectionError | undefined;
  /** A warning that PostgreSQL sent during the current call. */
  #warning: string | undefined;

  private constructor(
    private readonly client: pg.Client,
    readonly options: ConnectionOptions,
    private readonly onClosed: (error: ConnectionError) => void,
  ) {
    client.on('error', (error) => this.#end(connectionError(error)));
    client.on('end', () => this.#end(new ConnectionError('the connection was closed', undefined)));
    client.on('notification', ({ payload }) => this.onNotification?.(payload ?? ''));
    client.on('notice', ({ code = '', routine = '', message }) => {
      if (!HARMLESS_NOTICE.test(code) && !WARNS_OF_WRAPAROUND.test(routine)) this.#warning = message ?? 'a warning';
    });
  }

  /** Rejects with a `ConnectionError`. */
  static async open(options: ConnectionOptions, onClosed: (error: ConnectionError) => void): Promise<Connection> {
    return await withLogin(options.address, options.host, (login) => Connection.#connect(options, login, onClosed));
  }

  static async #connect(
    options: ConnectionOptions,
    { client, connect }: Login,
    onClosed: (error: ConnectionError) => void,
  ): Promise<Connection> {
    const connection = new Connection(client, options, onClosed);
    const overdue = options.clock.after(options.deadlineMs, () => connection.drop('it does not answer'));
    try {
      await connect();
      return connection;
    } catch (error) {
      const fault = connection.#over ?? connectionError(error);
      connection.#over = fault;
      client.connection.stream.destroy();
      throw fault;
    } finally {
      overdue.cancel();
    }
  }

  /** Whether the backend may still be working on a call, even if the connection is over. */
  get mayBeRunning(): boolean {
    return this.#unanswered !== undefined;
  }

  get isOver(): boolean {
    return this.#over !== undefined;
  }

  /**
   * Runs a call and resolves when it has committed. After a rejection the call may still have committed, unless the
   * error has a SQLSTATE from the statement itself.
   */
  async ask(call: SqlCall): Promise<readonly Row[]> {
    try {
      return await this.#ask(call);
    } catch (error) {
      if (!this.usesPreparedStatements || !STALE_STATEMENT.test(connectionError(error).code ?? '')) throw error;
      this.usesPreparedStatements = false;
      return await this.#ask(call);
    }
  }

  async #ask(call: SqlCall): Promise<readonly Row[]> {
    if (this.#over !== undefined) throw this.#over;
    this.#warning = undefined;
    const overdue = this.options.clock.after(this.options.deadlineMs, () => this.drop('it does not answer'));
    try {
      this.#unanswered = new RawQuery(call, this.usesPreparedStatements, this.preamble);
      const rows = await this.client.query(this.#unanswered).answer;
      this.#unanswered = undefined;
      // Our SQL functions never warn. PostgreSQL warns when a commit is durable locally but may not be replicated.
      if (this.#warning !== undefined) throw new ConnectionError(`the commit is in doubt: ${this.#warning}`, undefined);
      return rows;
    } catch (error) {
      const fault = this.#over ?? connectionError(error);
      // On a live connection the error came from PostgreSQL, so the call has ended. Otherwise it may still be running.
      if (this.#over === undefined) this.#unanswered = undefined;
      if (fault.code !== undefined && ENDS_CONNECTION.test(fault.code)) this.drop(fault.message);
      throw fault;
    } finally {
      overdue.cancel();
    }
  }

  /** Whether `id` is the backend process id that was reported at login. Poolers and some proxies make one up. */
  isProcess(id: string | null | undefined): boolean {
    const client: pg.Client & { readonly processID?: number | null } = this.client;
    return id === String(client.processID);
  }

  /** Ends the connection at once. A call under way rejects, and is cancelled in the database. */
  drop(why: string): void {
    const error = new ConnectionError(why, undefined);
    if (this.mayBeRunning && !this.isOver) this.cancellation = this.#cancel();
    if (this.cancellation === undefined) this.client.connection.stream.destroy();
    this.#unanswered?.handleError(error);
    this.#end(error);
  }

  /** Keeps the socket open until the call has ended: a pooler forwards a cancel request only for a connected client. */
  async #cancel(): Promise<void> {
    const timeout = new AbortController();
    const timer = this.options.clock.after(CANCEL_TIMEOUT_MS, () => timeout.abort());
    const ended = new Promise<void>((resolve) => {
      timeout.signal.addEventListener('abort', () => resolve());
      this.client.connection.once('readyForQuery', () => {
        this.#unanswered = undefined;
        resolve();
      });
    });
    await Promise.all([ended, requestCancel(this.client, timeout.signal)]);
    timer.cancel();
    this.client.connection.stream.destroy();
  }

  /** Closes the connection gracefully. */
  async close(): Promise<void> {
    if (this.#over !== undefined) return;
    this.#over = new ConnectionError('the store is closed', undefined);
    if (this.mayBeRunning) return await this.#cancel();
    // A frozen host never acknowledges the end.
    const overdue = this.options.clock.after(CANCEL_TIMEOUT_MS, () => this.client.connection.stream.destroy());
    await this.client.end().catch(() => undefined);
    overdue.cancel();
  }

  #end(error: ConnectionError): void {
    if (this.#over !== undefined) return;
    this.#over = error;
    this.onClosed(error);
  }
}
