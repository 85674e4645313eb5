import type { CoreContext } from '../core-context.js';
import type { Session } from '../model/lease-request.js';
import type { Attachment } from '../model/session.js';
import type { SessionId } from '../names.js';
import { isString } from '../peers/shapes.js';
import { jsonTopic, type Topic } from '../peers/topic.js';
import { SESSION_MOVED, type SessionMove } from '../peers/topics.js';

const MOVE_HEARD: Topic<SessionId> = { ...jsonTopic('move-heard', isString<SessionId>), isThrottled: true };

/** Listens for moves of this server's sessions. */
export function onSessionMoved(ctx: CoreContext, listener: (session: Session, move: SessionMove) => void): void {
  ctx.peers.on(SESSION_MOVED, (move) => {
    const session = ctx.sessionWith(move.session, move.secretHash);
    if (session !== undefined) listener(session, move);
  });
}

/**
 * Answers the announcement of a move. This server will then not count the session's leases as lost, so the new server
 * must, even if the store never lets it adopt them.
 */
export function acknowledgeMoves(ctx: CoreContext): void {
  onSessionMoved(ctx, ({ credentials, renewals }) => {
    if (renewals.shortestTtlMs !== undefined) ctx.peers.send(MOVE_HEARD, credentials.id);
  });
  ctx.peers.on(MOVE_HEARD, (id) => {
    const session = ctx.sessions.get(id);
    if (session !== undefined) session.moveAcknowledgedAtMs = ctx.nowMs();
  });
}

/** Tells the other servers that a session has resumed here, because its previous server may not know that it left. */
export function announceMove(ctx: CoreContext, { credentials }: Session, { openId }: Attachment): void {
  ctx.peers.send(SESSION_MOVED, { session: credentials.id, openId, secretHash: credentials.secretHash });
}

/**
 * Tells the other servers again that a session has moved here. Without that message, its previous server would log the
 * leases as lost. Runs at each heartbeat of a resumed session with leases. Clients often move during an outage of the
 * store, which also carries the message, so a repetition counts only if the store has answered since the last one.
 */
export function repeatMoveAnnouncement(ctx: CoreContext, session: Session, attachment: Attachment): void {
  // A session without leases has no shortest TTL.
  if (attachment.announcementsLeft === 0 || session.renewals.shortestTtlMs === undefined) return;
  // Another server has reported the session, so this heartbeat may be a late one on a stream that the client has left.
  if (attachment.seenElsewhereAtMs > Number.NEGATIVE_INFINITY) return;
  // Without an answer from the store, repeat only while resumed leases await its confirmation (`unadopted`).
  if (ctx.storeAnsweredAtMs > attachment.announcedAtMs) attachment.announcementsLeft -= 1;
  else if (session.unadopted.size === 0) return;
  attachment.announcedAtMs = ctx.nowMs();
  announceMove(ctx, session, attachment);
}
