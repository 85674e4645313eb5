import { DEFAULT_ATTEMPT_TIMEOUT_MS } from '../connect.js';
import { type Client, connect, UnavailableError } from '../index.js';
import type { ServerRecords } from '../once/server-records.js';
import { SystemClock } from '../runtime/system-clock.js';
import type { ServerOptions } from './args/global-flags.js';
import { roughDuration } from './duration.js';
import { NoServerError } from './errors.js';
import type { Logger } from './output/logger.js';

/** The longest timeout that `connect` accepts: almost 25 days. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;

type SessionOptions = ServerOptions & { readonly clientName?: string | undefined };
/** The options of a command that waits. */
export type WaitingOptions = SessionOptions & { readonly waitMs: number };

/** A connected client, and what connecting has left of the command's wait. */
export interface OpenedSession {
  readonly client: Client;
  readonly waitMs: number;
}

/** Connects a client to the first available server. Rejects with `NoServerError` if there is none. */
export async function openSession(
  options: SessionOptions,
  // A silent server uses up one attempt. The last server must still get its time if all others are silent.
  connectTimeoutMs = options.connectTimeoutMs + (options.servers.length - 1) * DEFAULT_ATTEMPT_TIMEOUT_MS,
): Promise<Client> {
  const { access, clientName: name, namespace, servers } = options;
  try {
    return await connect(servers, { ...access, name, namespace, connectTimeoutMs });
  } catch (error) {
    throw error instanceof UnavailableError ? new NoServerError(servers, error) : error;
  }
}

/** Like `openSession`, but reports an outage and keeps connecting until the command's wait is over. */
export async function awaitSession(options: WaitingOptions, logger: Logger): Promise<OpenedSession> {
  const clock = new SystemClock();
  const untilMs = clock.nowMs() + options.waitMs;
  const leftMs = (): number => Math.max(0, Math.floor(untilMs - clock.nowMs()));
  try {
    return { client: await openSession(options), waitMs: options.waitMs };
  } catch (error) {
    const timeoutMs = Math.min(leftMs(), MAX_TIMEOUT_MS);
    if (!(error instanceof NoServerError) || timeoutMs === 0) throw error;
    logger.log('connecting', `${error.message}; trying for another ${roughDuration(timeoutMs)}`);
    return { client: await openSession(options, timeoutMs), waitMs: leftMs() };
  }
}

/** Runs a function with a server's idempotency records, and then closes the session. */
export async function withRecords<Answer>(
  options: ServerOptions,
  ask: (client: Client, records: ServerRecords) => Promise<Answer>,
): Promise<Answer> {
  const client = await openSession(options);
  try {
    if (client.serverRecords === undefined) throw new Error('assertion failed: a connected client has no records');
    return await ask(client, client.serverRecords);
  } finally {
    await client.close();
  }
}
