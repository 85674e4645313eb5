import { DEFAULT_ATTEMPT_TIMEOUT_MS } from '../connect.js';
import { type Client, connect, UnavailableError } from '../index.js';
import type { ServerRecords } from '../once/server-records.js';
import type { ServerOptions } from './args/command-options.js';
import { NoServerError } from './errors.js';

/** Connects a client to the first available server. Rejects with `NoServerError` if there is none. */
export async function openSession(
  options: ServerOptions & { readonly clientName?: string | undefined },
): Promise<Client> {
  const { access, clientName: name, namespace, servers } = options;
  // A silent server uses up one attempt. The last server must still get its time if all others are silent.
  const connectTimeoutMs = options.connectTimeoutMs + (servers.length - 1) * DEFAULT_ATTEMPT_TIMEOUT_MS;
  try {
    return await connect(servers, { ...access, name, namespace, connectTimeoutMs });
  } catch (error) {
    throw error instanceof UnavailableError ? new NoServerError(servers, error) : error;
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
