/**
 * Stops what a pg pool or client is waiting for. pg has no call for either, so this file reads some of its fields. With
 * a library that lacks them, the caller still stops waiting, but PostgreSQL waits until its own timeout.
 */
import { connect, type Socket } from 'node:net';
import { unlessAborted } from '../runtime/abort-watch.js';
import { SystemClock } from '../runtime/system-clock.js';

interface PgPool<Client> {
  connect(): Promise<Client>;
  readonly _pendingQueue?: { callback(error: Error): void }[];
}

interface PgClient {
  query(text: string): PromiseLike<unknown>;
  readonly host?: string;
  readonly port?: number;
  readonly processID?: number;
  readonly secretKey?: number;
  readonly connection?: { readonly stream?: Partial<Socket> };
}

/** A statement that ends within this time needs no cancel request, which would cost its connection. */
const GRACE_MS = 50;
/** The wait after each cancel request. PostgreSQL ignores one that arrives before the statement has started. */
const CANCEL_WAITS_MS = [100, 200, 500];
const ROLLBACK_WAIT_MS = 800;
const CANCEL_SOCKET_MS = 10_000;
const CANCEL_REQUEST_CODE = 80_877_102;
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
 * Stops the running statement of a transaction, because a backend that waits for a lock does not notice a closed
 * connection. Resolves within a second: to true after a rollback, or to false if the connection must be closed. That is
 * so after any cancel request, which could otherwise hit the connection's next user.
 */
export async function interrupt(client: PgClient): Promise<boolean> {
  // This is answered after the running statement. Unlike a rollback, it keeps a pooler from reassigning the backend.
  const idle = Promise.allSettled([client.query('select 1')]);
  if (await succeedsWithin(GRACE_MS, idle)) return await succeedsWithin(ROLLBACK_WAIT_MS, client.query('rollback'));
  const requests: Promise<void>[] = [];
  for (const waitMs of CANCEL_WAITS_MS) {
    requests.push(requestCancel(client));
    // PgBouncer forwards a request only while the connection that it names is open.
    if (await succeedsWithin(waitMs, Promise.allSettled([idle, ...requests]))) break;
  }
  return false;
}

function succeedsWithin(limitMs: number, pending: PromiseLike<unknown>): Promise<boolean> {
  return new Promise((resolve) => {
    // After a stall of this process, the timer runs before the answer is read.
    const timer = CLOCK.after(limitMs, () => CLOCK.atTurnEnd(() => resolve(false)));
    void Promise.allSettled([pending]).then(([{ status }]) => {
      timer.cancel();
      resolve(status === 'fulfilled');
    });
  });
}

/** Sends a CancelRequest, and waits until the server closes the socket. It needs no TLS: its key is never used again. */
async function requestCancel({ connection, host, port, processID, secretKey }: PgClient): Promise<void> {
  // The host name may also stand for other servers.
  const { remoteAddress, remotePort } = connection?.stream ?? {};
  const tcp = remoteAddress && remotePort ? { host: remoteAddress, port: remotePort } : undefined;
  const address = host?.startsWith('/') ? { path: `${host}/.s.PGSQL.${port}` } : tcp;
  if (address === undefined || typeof processID !== 'number' || typeof secretKey !== 'number') return;
  const message = Buffer.alloc(16);
  for (const [index, word] of [message.length, CANCEL_REQUEST_CODE, processID, secretKey].entries()) {
    message.writeInt32BE(word, 4 * index);
  }
  const socket = connect(address).unref().resume();
  socket.on('error', () => undefined).setTimeout(CANCEL_SOCKET_MS, () => socket.destroy());
  socket.write(message);
  await new Promise((resolve) => socket.once('close', resolve));
}
