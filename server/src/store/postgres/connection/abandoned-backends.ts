import { type Row, textArray } from '../sql-call.js';
import type { Connection } from './connection.js';

/** Identifies a backend (a PostgreSQL process). Unlike a process id alone, this never matches a later or remote one. */
const BACKEND = `pid || ' ' || extract(epoch from backend_start)`;
const FIND = `select pid, ${BACKEND}, pid = pg_backend_pid() from pg_stat_activity
  where pid = pg_backend_pid() or ${BACKEND} = any ($1::text[])`;
const TERMINATE = `select pg_terminate_backend(pid) from pg_stat_activity where ${BACKEND} = any ($1::text[])`;

/**
 * Tracks the backends of a pool whose connections ended during a call. A stalled backend does not notice a closed
 * socket, so replacing such connections unchecked would use up the database's connection slots.
 */
export class AbandonedBackends {
  /** Each connection's backend. `undefined` behind a pooler, where only a cancel request can stop a call. */
  readonly #backends = new Map<Connection, string | undefined>();

  /** Resolves when the cancel requests under way have worked or timed out. */
  async cancelled(): Promise<void> {
    await Promise.all([...this.#backends.keys()].map(({ cancellation }) => cancellation));
  }

  /** Tracks a new connection and uses it to terminate abandoned backends on its host. Returns how many it found. */
  async sweep(connection: Connection): Promise<number> {
    const ended = [...this.#backends].filter(([old]) => old.isOver && old.options.host === connection.options.host);
    const values = [textArray(ended.flatMap(([old, backend]) => (old.mayBeRunning ? (backend ?? []) : [])))];
    const rows = await askIfAllowed(connection, FIND, values);
    const found = rows.map(([pid, backend, own]) => ({ pid, backend, isOwn: own === 't' }));
    const running = found.filter(({ isOwn }) => !isOwn).map(({ backend }) => backend);
    for (const [old, backend] of ended) if (!running.includes(backend)) this.#backends.delete(old);
    // `isProcess` is false if the login reported another process id, as a pooler does.
    const own = found.find(({ pid, isOwn }) => isOwn && connection.isProcess(pid));
    this.#backends.set(connection, own?.backend ?? undefined);
    if (running.length > 0) await askIfAllowed(connection, TERMINATE, values);
    return running.length;
  }
}

/** Returns no rows if the query fails, because an administrator may have revoked the view or the function. */
async function askIfAllowed(connection: Connection, text: string, values: readonly string[]): Promise<readonly Row[]> {
  try {
    return await connection.ask({ text, values });
  } catch (error) {
    if (connection.isOver) throw error;
    return [];
  }
}
