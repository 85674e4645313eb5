import type { PostgresAddress } from '../../../../server/src/store/postgres/connection/address.js';
import { Connection } from '../../../../server/src/store/postgres/connection/connection.js';
import { ConnectionError } from '../../../../server/src/store/postgres/connection/connection-error.js';
import { openPostgresStore } from '../../../../server/src/store/postgres/open-postgres-store.js';
import type { PostgresStore } from '../../../../server/src/store/postgres/postgres-store.js';
import type { SqlCall } from '../../../../server/src/store/postgres/sql-call.js';
import { SimProcess } from '../../sim-process.js';
import type { World } from '../../world.js';
import { defaults, type StoreChanges } from '../postgres-stores.js';
import { notificationsOf } from './connection-statements.js';
import { type Contents, type Database, keptUntilMs, pausedUntilMs, timeOf } from './contents.js';
import type { SqlEngine, SqlResult } from './sql-engine.js';
import { type DatabaseLink, VirtualConnection } from './virtual-connection.js';

const ADDRESS = { hosts: [{ host: 'db', port: 5432 }] } as unknown as PostgresAddress;
const { open } = Connection;

/** Runs the real store and its SQL in a world's time. Replaces `Connection.open` until `close`. */
export class VirtualDatabase {
  isUp = true;
  /** Connections outlast a crash or failover, as they do behind a pooler. */
  keepsConnections = false;
  readonly #host: Database;
  readonly #clock: SimProcess;
  /** The contents before each commit, which a crash or failover may bring back. */
  readonly #commits: { readonly atMs: number; readonly before: Contents }[] = [];
  /** The number of commits on disk. */
  #flushed = 0;
  readonly #links = new Map<unknown, DatabaseLink>();
  readonly #connections = new Set<VirtualConnection>();

  constructor(
    private readonly world: World,
    private readonly engine: SqlEngine,
  ) {
    this.#host = { contents: engine.initial, timeline: 1 };
    this.#clock = new SimProcess(world, 'database', { rate: 1, startMs: 0 });
    Connection.open = async (options, onClosed) => {
      if (!this.isUp) throw new ConnectionError('the connection was refused', undefined);
      const connection: VirtualConnection = new VirtualConnection(
        this.#links.get(options.clock) as DatabaseLink,
        options,
        (call, done) => this.#execute(connection, call, done),
        onClosed,
      );
      this.#connections.add(connection);
      return connection as unknown as Connection;
    };
  }

  close(): void {
    Connection.open = open;
  }

  openStore(link: DatabaseLink, changes: StoreChanges): PostgresStore {
    const { process: clock } = link;
    this.#links.set(clock, link);
    const own = { address: ADDRESS, clock, serverId: clock.runId, sinceBootMs: () => this.world.nowMs };
    return openPostgresStore({ ...defaults(''), ...own, ...changes });
  }

  get isPaused(): boolean {
    return pausedUntilMs(this.#host) > this.#clock.wallMs();
  }

  /** The names that have an unexpired lease. */
  get held(): readonly string[] {
    const rows = this.#host.contents.rows('leases').filter((row) => timeOf(row['expires_at']) > this.#clock.wallMs());
    return rows.map((row) => String(row['name']));
  }

  /** For how long the database keeps a lease, or grants nothing. */
  keptMs(name: string, token: bigint, isShared: boolean): number {
    return keptUntilMs(this.#host, name, token, isShared) - this.#clock.wallMs();
  }

  /** Loses the commits after the last one whose SQL asked for a flush. */
  crash(): void {
    this.#restartWith(this.#flushed);
  }

  /** Replaces the primary with a standby that lacks the commits after that time. */
  failOver(replicatedMs: number): void {
    this.#host.timeline += 1;
    this.#restartWith(this.#commits.findLastIndex(({ atMs }) => atMs <= replicatedMs) + 1);
  }

  #restartWith(commits: number): void {
    const [firstLost] = this.#commits.splice(commits);
    this.#host.contents = this.engine.replicate(firstLost?.before ?? this.#host.contents);
    this.#flushed = commits;
    if (this.keepsConnections) return;
    for (const connection of this.#connections) reset(connection);
    this.#connections.clear();
  }

  #execute(connection: VirtualConnection, call: SqlCall, done: (result: SqlResult) => void): void {
    const payloads = notificationsOf(call);
    if (!this.isUp || !this.#connections.has(connection)) reset(connection);
    else if (payloads === undefined) this.world.block(this.#commit(call).then(done));
    else {
      for (const other of this.#connections) {
        const kind = other.link === connection.link ? 'answer' : 'hint';
        if (other.onNotification) for (const text of payloads) other.deliver(kind, () => other.onNotification?.(text));
      }
      done([]);
    }
  }

  async #commit(call: SqlCall): Promise<SqlResult> {
    const before = this.#host.contents;
    const { result, contents, isFlushed } = await this.engine.execute(this.#host, call, this.#clock.wallMs());
    this.#host.contents = contents;
    if (contents !== before) this.#commits.push({ atMs: this.world.nowMs, before });
    if (isFlushed) this.#flushed = this.#commits.length;
    if (this.world.isReplay && call.plan !== undefined) {
      const answer = result instanceof Error ? result.message : result.toSorted().join('; ');
      this.world.note('database', `${call.plan.split(' ', 1)}(${call.values}): ${answer}`, '');
    }
    return result;
  }
}

function reset(connection: VirtualConnection): void {
  connection.isReset = true;
  connection.deliver('answer', () => connection.drop('the connection was reset'));
}
