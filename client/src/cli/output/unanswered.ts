import type { OnUnanswered } from '../calls/server-listing.js';
import { escaped } from './escape.js';
import type { Logger } from './logger.js';

/**
 * Returns a warning line for a listing to which some servers did not contribute, or no line if all did. The name `*`
 * means that the answering server hears from no other server.
 */
export function unansweredLines(servers: readonly string[] = []): readonly string[] {
  if (servers.length === 0) return [];
  const cause = servers.includes('*')
    ? 'this server receives no messages from other servers'
    : `no reply from ${servers.map(escaped).join(', ')}`;
  return [`incomplete answer: ${cause}; waiters and sessions may be missing`];
}

/** Warns on stderr once per server, however many pages a listing has. */
export function warnUnanswered(logger: Logger): OnUnanswered {
  const reported = new Set<string>();
  return (unanswered) => {
    const servers = unanswered.filter((server) => !reported.has(server));
    for (const server of servers) reported.add(server);
    for (const line of unansweredLines(servers)) logger.log('incomplete', line, { servers: servers.join() });
  };
}
