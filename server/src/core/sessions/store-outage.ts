import type { CoreContext } from '../core-context.js';
import type { Session } from '../model/lease-request.js';
import type { Attachment } from '../model/session.js';
import type { StoreNodes, Timer } from '../ports/index.js';

/** A push that answers no heartbeat and extends nothing. */
const EMPTY_PUSH = { kind: 'extended', id: 0, anchor: 0, groups: [], heartbeatIntervalMs: 0 } as const;
/** A client with an unanswered request leaves a server that stays silent for 1.5 s after a heartbeat. */
const SIGN_OF_LIFE_MS = 1_000;
/** A session that is still here after advice to move may have no other server. */
const REPEAT_ADVICE_MS = 60_000;

interface DueLeases {
  readonly needsRenewal: boolean;
  /** Whether one of them is in the last third of its TTL. */
  readonly isAtRisk: boolean;
}

/**
 * Plans a sign of life for a client whose heartbeat waits for the store, so that the client does not take this server
 * for frozen. A client that only holds leases needs none, because it waits for as long as its leases allow. If
 * another server is faster, this one stays silent, so that a client with several addresses leaves.
 */
export function planSignOfLife(ctx: CoreContext, session: Session, attachment: Attachment): Timer {
  const sinceMs = ctx.nowMs();
  return ctx.clock.after(SIGN_OF_LIFE_MS, () => {
    if (session.attachment !== attachment || hasFasterServer(ctx, session, sinceMs)) return;
    if (session.requests.values().some(({ state }) => state !== 'held')) attachment.port.send(EMPTY_PUSH);
  });
}

/**
 * Runs at each heartbeat on a client's stream (`attachment`), and advises the client to try another server if this one
 * cannot reach the store. That is assumed in two cases, measured in heartbeat intervals (`sentIntervalMs`):
 * - A renewal has been due for half an interval without any answer from the store, as on a hung connection.
 * - The store has not answered for a quarter of an interval, and too few of its nodes are connected.
 *
 * A store that has answered meanwhile is only busy or slow, and moving would add the load of resuming every lease.
 */
export function reportStoreOutage(
  ctx: CoreContext,
  session: Session,
  attachment: Attachment,
  { needsRenewal, isAtRisk }: DueLeases,
): void {
  const { capabilities, nodes } = ctx.ports.store;
  if (!capabilities.severalServers) return;
  const nowMs = ctx.nowMs();
  const dueSinceMs = attachment.renewalDueSinceMs ?? nowMs;
  // The wait for a renewal starts again whenever the store answers. Its own slow calls count only while leases are safe,
  // and no other server is faster.
  const isWorthWaiting = ctx.storeAvailable && !isAtRisk && !hasFasterServer(ctx, session, dueSinceMs);
  const slowAnswerAtMs = isWorthWaiting ? nodes?.slowAnswerAtMs : undefined;
  const answeredAtMs = Math.max(ctx.storeAnsweredAtMs, slowAnswerAtMs ?? Number.NEGATIVE_INFINITY);
  if (needsRenewal) attachment.renewalDueSinceMs = answeredAtMs >= dueSinceMs ? nowMs : dueSinceMs;
  else attachment.renewalDueSinceMs = undefined;
  const isOverdue = nowMs - (attachment.renewalDueSinceMs ?? nowMs) > attachment.sentIntervalMs / 2;
  // Busy nodes miss a deadline now and then.
  const isSilent = nowMs - ctx.storeAnsweredAtMs > attachment.sentIntervalMs / 4;
  if (isOverdue || (isSilent && isUnreachable(nodes))) adviseMove(ctx, session, attachment);
}

/**
 * Runs when the store has extended `renewed` leases for a heartbeat, and advises a move if another server is faster. The
 * client may reach a slow server again, so every lease must have time for a slow resume.
 */
export function adviseFasterServer(
  ctx: CoreContext,
  session: Session,
  attachment: Attachment,
  renewed: number,
  sinceMs: number,
): void {
  if (!hasFasterServer(ctx, session, sinceMs) || ctx.nowMs() - session.advisedAtMs < REPEAT_ADVICE_MS) return;
  const tookMs = ctx.nowMs() - sinceMs;
  const hasTime = renewed === session.renewals.size && tookMs < attachment.sentIntervalMs;
  if (tookMs > SIGN_OF_LIFE_MS && hasTime) adviseMove(ctx, session, attachment);
}

/** A client with one address may return to this server, and would only have discarded its pending extensions. */
function hasFasterServer(ctx: CoreContext, session: Session, waitingSinceMs: number): boolean {
  return session.knowsOtherServers && ctx.storeSpeed.hasFasterPeer(waitingSinceMs);
}

/** Advises a move, unless it would end the session's leases: advisory locks belong to this server's connection. */
function adviseMove(ctx: CoreContext, session: Session, attachment: Attachment): void {
  const isPinned =
    !ctx.ports.store.capabilities.resumeAfterRestart &&
    session.requests.values().some(({ state }) => state === 'held' || state === 'adopting' || state === 'unadopted');
  if (isPinned) return;
  session.advisedAtMs = ctx.nowMs();
  attachment.port.send({ ...EMPTY_PUSH, storeUnavailable: true });
}

/**
 * Whether too few nodes are connected. A quarantined node, which may not vote yet, counts as connected: that affects
 * every server alike.
 */
export function isUnreachable(nodes: StoreNodes | undefined): boolean {
  if (nodes?.blockingReason() === undefined) return false;
  return nodes.report().filter(({ state }) => state !== 'unavailable').length < nodes.quorum;
}
