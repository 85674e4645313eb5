import { connectionError } from '../connection/connection-error.js';
import { ConnectionPool, type ConnectionPoolOptions } from '../connection/connection-pool.js';
import type { SqlCall } from '../sql-call.js';
import { IDENTIFY_PRIMARY, type Primary, primaryOf } from './lineage.js';

/** A standby refuses serializable transactions, which may be the default. The setting ends with the message. */
const PROBE: SqlCall = { text: `set transaction isolation level read committed; ${IDENTIFY_PRIMARY.text}`, values: [] };

/** Asks one PostgreSQL host whether it is a writable primary, for `PrimaryMonitor`. Uses its own connection. */
export class HostProbe {
  /** Why the last check got no answer. */
  problem: string | undefined = 'it does not answer';
  /** Whether a check has ended, with an answer or without. */
  hasResult = false;
  readonly #database: ConnectionPool;
  #pending: Promise<void> | undefined;
  #changed: (() => void) | undefined;

  constructor(
    options: Pick<ConnectionPoolOptions, 'address' | 'deadlineMs' | 'clock' | 'random'>,
    /** Receives every result: `undefined` if the host is read-only or unreachable. */
    private readonly onResult: (primary: Primary | undefined) => void,
  ) {
    const verify = async () => ({ version: '' });
    this.#database = new ConnectionPool({ ...options, connections: 1, verify, changed: () => this.#changed?.() });
  }

  /** Resolves after a check that started no earlier than this call. Never rejects. */
  async check(): Promise<void> {
    await this.#pending;
    this.#pending ??= this.#check().finally(() => {
      this.#pending = undefined;
    });
    await this.#pending;
  }

  close(): Promise<void> {
    return this.#database.close();
  }

  async #check(): Promise<void> {
    const wasConnected = this.#database.isConnected;
    let primary = await this.#identify();
    // A broken connection says nothing about the host, so try once more on a new connection.
    if (wasConnected && !this.#database.isConnected) primary = await this.#identify();
    this.onResult(primary);
    this.hasResult = true;
  }

  async #identify(): Promise<Primary | undefined> {
    if (!this.#database.isConnected) {
      await new Promise<void>((resolve) => {
        this.#changed = resolve;
        this.#database.connectNow();
      });
    }
    const connection = this.#database.take();
    this.problem = this.#database.fault?.message;
    if (connection === undefined) return undefined;
    try {
      const [row] = await connection.ask(PROBE);
      return row && primaryOf(row);
    } catch (error) {
      this.problem = connectionError(error).message;
      return undefined;
    } finally {
      this.#database.release(connection);
    }
  }
}
