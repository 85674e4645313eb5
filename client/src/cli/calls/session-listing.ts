import type { ListSessionsResponse, SessionInfo } from '@holdfast/protocol';
import { AdminClient, type Destination } from '../../transport/admin-client.js';
import type { OnUnanswered } from './server-listing.js';

/** One session as a server sees it. Durations in milliseconds. */
export interface ListedSession {
  readonly sessionId: string;
  readonly clientName: string;
  readonly identity: string;
  readonly namespace: string;
  /** The time since the client disconnected; `undefined` while it is connected. */
  readonly detachedMs: number | undefined;
  /** The time since the client's last message. */
  readonly silentMs: number | undefined;
  readonly leases: number;
  readonly waiters: number;
  /** The server that has the session. */
  readonly server?: string;
}

const PAGE_SIZE = 1_000;

/**
 * Lists the sessions of all servers. `deadline` is by the wall clock, in milliseconds.
 *
 * @throws HoldfastError; an `UnavailableError` on timeout.
 */
export async function listSessions(
  server: Destination,
  deadline: () => number,
  onUnanswered?: OnUnanswered,
): Promise<readonly ListedSession[]> {
  const client = await AdminClient.open(server);
  const sessions: ListedSession[] = [];
  try {
    let pageToken = '';
    do {
      const request = { pageSize: PAGE_SIZE, pageToken };
      const page = await client.query<ListSessionsResponse>(deadline(), (service, metadata, options, done) =>
        service.listSessions(request, metadata, options, done),
      );
      onUnanswered?.(page.unansweredServers);
      sessions.push(...page.sessions.map(listed));
      pageToken = page.nextPageToken;
    } while (pageToken !== '');
    return sessions;
  } finally {
    client.close();
  }
}

function listed({ detachedMs, silentMs, ...session }: SessionInfo): ListedSession {
  return {
    ...session,
    detachedMs: detachedMs === undefined ? undefined : Number(detachedMs),
    silentMs: silentMs === undefined ? undefined : Number(silentMs),
  };
}
