import type { CoreContext } from '../core-context.js';
import type { Session } from '../model/lease-request.js';
import type { Attachment } from '../model/session.js';
import type { StoreNodes, Timer } from '../ports/index.js';

/** A push that answers no heartbeat and extends nothing. */
const EMPTY_PUSH = { kind: 'extended', id: 0, anchor: 0, groups: [], heartbeatIntervalMs: 0 } as const;
/** A client with an unanswered request leaves a server that stays silent for 1.5 s after a heartbeat. */
const SIGN_OF_LIFE_MS = 1_000;

interface DueLeases {
  readonly needsRenewal: boolean;
  /** Whether one of them is in the last third of its TTL. */
  readonly isAtRisk: boolean;
}

/**
 * Plans a sign of life for a client whose heartbeat waits for the store, so that the client does not take this server
 * for frozen. A client that only holds leases needs none, because it waits for as long as its leases allow.
 */
export function planSignOfLife(ctx: CoreContext, session: Session, attachment: Attachment): Timer {
  return ctx.clock.after(SIGN_OF_LIFE_MS, () => {
    if (session.attachment !== attachment) return;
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
  attachment: Attachment,
  { needsRenewal, isAtRisk }: DueLeases,
): void {
  const { capabilities, nodes } = ctx.ports.store;
  if (!capabilities.severalServers) return;
  const nowMs = ctx.nowMs();
  const dueSinceMs = attachment.renewalDueSinceMs ?? nowMs;
  // The wait for a renewal starts again whenever the store answers. Its own slow calls count only while leases are safe.
  const slowAnswerAtMs = ctx.storeAvailable && !isAtRisk ? nodes?.slowAnswerAtMs : undefined;
  const answeredAtMs = Math.max(ctx.storeAnsweredAtMs, slowAnswerAtMs ?? Number.NEGATIVE_INFINITY);
  if (needsRenewal) attachment.renewalDueSinceMs = answeredAtMs >= dueSinceMs ? nowMs : dueSinceMs;
  else attachment.renewalDueSinceMs = undefined;
  const isOverdue = nowMs - (attachment.renewalDueSinceMs ?? nowMs) > attachment.sentIntervalMs / 2;
  // Busy nodes miss a deadline now and then.
  const isSilent = nowMs - ctx.storeAnsweredAtMs > attachment.sentIntervalMs / 4;
  // Without `resumeAfterRestart`, as for advisory locks, leases cannot move, and had better wait for a slow store.
  if ((isOverdue && capabilities.resumeAfterRestart) || (isSilent && isUnreachable(nodes))) {
    attachment.port.send({ ...EMPTY_PUSH, storeUnavailable: true });
  }
}

/**
 * Whether too few nodes are connected. A quarantined node, which may not vote yet, counts as connected: that affects
 * every server alike.
 */
export function isUnreachable(nodes: StoreNodes | undefined): boolean {
  if (nodes?.blockingReason() === undefined) return false;
  return nodes.report().filter(({ state }) => state !== 'unavailable').length < nodes.quorum;
}
