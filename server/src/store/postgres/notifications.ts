import type { ResourceKey } from '../../core/names.js';
import type { Clock, Random, Timer } from '../../core/ports/index.js';
import type { PostgresAddress } from './connection/address.js';
import type { Connection } from './connection/connection.js';
import { ConnectionError, connectionError } from './connection/connection-error.js';
import { ConnectionPool } from './connection/connection-pool.js';
import { isPooled } from './connection/pooler-probe.js';
import { type SqlCall, textArray } from './sql-call.js';

const CHANNEL = 'holdfast';
/** A NOTIFY payload must be shorter than 8,000 bytes. */
const MAX_BYTES = 7_900;
const TEST_EVERY_MS = 5_000;
/** Timeout for the test notification that the server sends to itself. */
const SELF_TEST_MS = 2_000;
/** The timeout after a failed call, which may still have notified: the warning of a half-full queue fails a call. */
const AFTER_FAILURE_MS = 250;
/** Separators that cannot occur in names. */
const BETWEEN_NAMES = '\n';
const AFTER_NAMESPACE = '\t';
/** Marks a peer message. It has the form of a release in the empty namespace, which cannot exist. */
const BEFORE_MESSAGE = AFTER_NAMESPACE;

export interface NotificationsOptions {
  readonly address: PostgresAddress;
  readonly serverId: string;
  readonly deadlineMs: number;
  readonly clock: Clock;
  readonly random: Pick<Random, 'unit'>;
  /** Runs a call on the lease connection pool. */
  readonly ask: (call: SqlCall) => Promise<unknown>;
  /** Ties the connection to the current primary. */
  readonly admit: (connection: Connection) => Promise<void>;
  readonly onReleased: (resource: ResourceKey) => void;
  readonly onMessage: (message: string) => void;
}

/**
 * Receives releases and messages from other servers through LISTEN on a dedicated connection. Delivery can stop without
 * an error, so the server regularly notifies itself and reconnects if nothing arrives.
 */
export class Notifications {
  readonly #database: ConnectionPool;
  #nextTest: Timer | undefined;
  #tests = 0;
  /** Receives the text of each notification that this server has sent to itself. */
  #passed: ((test: string) => void) | undefined;

  constructor(private readonly options: NotificationsOptions) {
    const { address, deadlineMs, clock, random } = options;
    const verify = async (connection: Connection) => {
      await this.#subscribe(connection);
      await options.admit(connection);
      return { version: '' };
    };
    this.#database = new ConnectionPool({
      address,
      connections: 1,
      deadlineMs,
      clock,
      random,
      verify,
      changed: () => undefined,
    });
    this.#testLater();
  }

  /** Why notifications do not arrive. */
  get fault(): string | undefined {
    return this.#database.isConnected ? undefined : (this.#database.fault?.message ?? 'not listening yet');
  }

  async close(): Promise<void> {
    this.#nextTest?.cancel();
    await this.#database.close();
  }

  async #subscribe(connection: Connection): Promise<void> {
    // Check before LISTEN, or the pooler would pass the listening backend on to its other clients.
    if (await isPooled(connection)) {
      throw new ConnectionError('a pooler is in between: notifications need --postgres-direct-url', undefined);
    }
    connection.onNotification = (payload) => this.#receive(payload);
    // A backend that cannot deliver to a frozen server keeps its snapshot, which holds back vacuum.
    await connection.ask({ text: `set tcp_user_timeout = '30s'; listen ${CHANNEL}`, values: [] });
    await this.#selfTest();
  }

  /** Sends a notification as any other is sent, and rejects unless it arrives. */
  async #selfTest(): Promise<void> {
    const { ask, clock, serverId } = this.options;
    this.#tests += 1;
    const test = `test ${this.#tests}`;
    const arrival = new Promise<true>((resolve) => {
      this.#passed = (arrived) => void (arrived === test && resolve(true));
    });
    const failure = await ask(notifyCall([`${serverId}${BETWEEN_NAMES}${test}`])).then(
      () => undefined,
      (error: unknown) => connectionError(error).message,
    );
    const hasArrived = await new Promise<boolean>((resolve) => {
      const overdue = clock.after(failure === undefined ? SELF_TEST_MS : AFTER_FAILURE_MS, () => resolve(false));
      void arrival.then(resolve).then(() => overdue.cancel());
    });
    if (hasArrived) return;
    throw new ConnectionError(`LISTEN self-test failed: ${failure ?? 'the notification did not arrive'}`, undefined);
  }

  /** Handles a payload: the sender's server id, then one release or message per line. */
  #receive(payload: string): void {
    const [serverId = '', ...entries] = payload.split(BETWEEN_NAMES);
    if (serverId === this.options.serverId) {
      this.#passed?.(entries.join());
      return;
    }
    for (const entry of entries) {
      if (entry.startsWith(BEFORE_MESSAGE)) this.options.onMessage(entry.slice(BEFORE_MESSAGE.length));
      else this.options.onReleased(entry.replace(AFTER_NAMESPACE, '\u0000') as ResourceKey);
    }
  }

  /** Repeats the self-test, and replaces a connection that fails it. */
  #testLater(): void {
    this.#nextTest = this.options.clock.after(TEST_EVERY_MS, () => {
      this.#testLater();
      const connection = this.#database.take();
      // The query keeps PostgreSQL and proxies from closing the connection as idle.
      void connection
        ?.ask({ text: 'select 1', values: [] })
        .then(() => this.#selfTest())
        .then(
          () => this.#database.release(connection),
          (error: unknown) => connection.drop(connectionError(error).message),
        );
    });
  }
}

/**
 * Encodes the announcement of a release. It is sent in a separate transaction: inside the lease's transaction, all
 * notifying transactions would wait for its WAL flush, and a full notification queue would fail the release.
 */
export function releaseText(resource: ResourceKey): string {
  // A resource key separates namespace and name with a zero byte, which PostgreSQL text cannot contain.
  return resource.replace('\u0000', AFTER_NAMESPACE);
}

/** Encodes a message to other servers. */
export function messageText(message: string): string {
  return `${BEFORE_MESSAGE}${message}`;
}

/** Builds the call that publishes these texts, in order. */
export function publishCall(serverId: string, texts: readonly string[]): SqlCall {
  const payloads: string[] = [];
  let payload = serverId;
  for (const text of texts) {
    const entry = `${BETWEEN_NAMES}${text}`;
    if (Buffer.byteLength(payload) + Buffer.byteLength(entry) > MAX_BYTES) {
      payloads.push(payload);
      payload = serverId;
    }
    payload += entry;
  }
  return notifyCall([...payloads, payload]);
}

function notifyCall(payloads: readonly string[]): SqlCall {
  return { text: `select pg_notify('${CHANNEL}', m) from unnest($1::text[]) m`, values: [textArray(payloads)] };
}
