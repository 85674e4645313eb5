import type { CoreContext } from '../core-context.js';
import type { Attachment } from '../model/session.js';
import type { StoreNodes } from '../ports/index.js';

/**
 * Runs at each heartbeat on a client's stream (`attachment`), and advises the client to try another server if this one
 * cannot reach the store. That is assumed in two cases, measured in heartbeat intervals (`sentIntervalMs`):
 * - A renewal has been due for half an interval without any answer from the store, as on a hung connection.
 * - The store has not answered for a quarter of an interval, and too few of its nodes are connected.
 *
 * A store that has answered any session meanwhile is only busy, and moving would add the load of resuming every lease.
 */
export function reportStoreOutage(ctx: CoreContext, attachment: Attachment, needsRenewal: boolean): void {
  const { capabilities, nodes } = ctx.ports.store;
  if (!capabilities.severalServers) return;
  const nowMs = ctx.nowMs();
  const dueSinceMs = attachment.renewalDueSinceMs ?? nowMs;
  // The wait for a renewal starts again whenever the store has answered anything.
  if (needsRenewal) attachment.renewalDueSinceMs = ctx.storeAnsweredAtMs >= dueSinceMs ? nowMs : dueSinceMs;
  else attachment.renewalDueSinceMs = undefined;
  const isOverdue = nowMs - (attachment.renewalDueSinceMs ?? nowMs) > attachment.sentIntervalMs / 2;
  // Busy nodes miss a deadline now and then.
  const isSilent = nowMs - ctx.storeAnsweredAtMs > attachment.sentIntervalMs / 4;
  // Without `resumeAfterRestart`, as for advisory locks, leases cannot move, and had better wait for a slow store.
  if ((isOverdue && capabilities.resumeAfterRestart) || (isSilent && isUnreachable(nodes))) {
    // The advice travels in an `Extended` frame that answers no heartbeat and extends nothing.
    attachment.port.send({
      kind: 'extended',
      id: 0,
      anchor: 0,
      groups: [],
      heartbeatIntervalMs: 0,
      storeUnavailable: true,
    });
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
