/**
 * Stops what a pg pool or client is waiting for. pg has no call for either, so this file reads some of its fields. With
 * a library that lacks them, the caller still stops waiting, and closing the connection is left to the pool.
 */
import type { Duplex } from 'node:stream';
import { unlessAborted } from '../runtime/abort-watch.js';
import { SystemClock } from '../runtime/system-clock.js';

interface PgPool<Client> {
  connect(): Promise<Client>;
  readonly _pendingQueue?: { callback(error: Error): void }[];
}

interface PgClient {
  query(text: string): PromiseLike<unknown>;
  readonly connection?: { readonly stream?: Duplex };
}

/** A transaction that rolls back within this time keeps its connection. */
const GRACE_MS = 50;
/** Long enough for a backend to notice the closed socket; see `connection-check.ts`. */
const CLOSE_WAIT_MS = 800;
const CLOCK = new SystemClock();

/** Takes a connection from a pool, or leaves the pool's queue when the signal aborts. */
export async function connectUnlessAborted<Client extends { release(): void }>(
  pool: PgPool<Client>,
  signal: AbortSignal | undefined,
): Promise<Client> {
  const queue = pool?._pendingQueue ?? [];
  const position = queue.length;
  const connecting = pool?.connect?.();
  const entry = queue[position];
  try {
    return await unlessAborted(connecting, signal);
  } catch (error) {
    // A connection that was already being opened still arrives.
    connecting.then((client) => client.release()).catch(() => undefined);
    if (entry !== undefined && queue.includes(entry)) {
      queue.splice(queue.indexOf(entry), 1);
      entry.callback(new Error('wait for a connection cancelled'));
    }
    throw error;
  }
}

/**
 * Ends a transaction that may be running a statement. Resolves within a second: to true after a rollback, or to false
 * after closing the socket.
 */
export async function interrupt(client: PgClient): Promise<boolean> {
  if (await succeedsWithin(GRACE_MS, client.query('rollback'))) return true;
  const socket = client.connection?.stream;
  if (socket === undefined || socket.destroyed) return false;
  // The connection keeps its place in the pool until the backend has closed its side too. Otherwise a rush of
  // cancelled calls would start backends faster than they end.
  const closed = new Promise((resolve) => socket.once('close', resolve));
  socket.end();
  await succeedsWithin(CLOSE_WAIT_MS, closed);
  socket.destroy();
  return false;
}

/** Waits for at most `limitMs`, and never rejects. */
export function succeedsWithin(limitMs: number, pending: PromiseLike<unknown>): Promise<boolean> {
  return new Promise((resolve) => {
    // After a stall of this process, the timer runs before the answer is read.
    const timer = CLOCK.after(limitMs, () => CLOCK.atTurnEnd(() => resolve(false)));
    void Promise.allSettled([pending]).then(([{ status }]) => {
      timer.cancel();
      resolve(status === 'fulfilled');
    });
  });
}
