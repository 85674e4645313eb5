import { type EndedLease, ExplainResourceRequest, LeaseHistory, type LeaseInfo } from '@holdfast/protocol';
import { HISTORY_PER_NAME, type PastLease } from '../../../core/diagnostics/lease-history.js';
import { resourceKey } from '../../../core/names.js';
import type { ServerCoreApi } from '../../../core/session-api.js';
import { uint64 } from '../../wire-integers.js';
import { lockMode, timestamp, wallMsOf } from '../lease-info.js';
import type { Gather, Gathered, Replicas } from '../replicas.js';

/**
 * A lease that used several servers ends at each of them. A server that its holder left without notice sees it expire
 * or vanish, so the ends are ordered by how well their server knew, best first.
 */
const ENDS: readonly string[] = ['revoked', 'released', 'closed', 'expired', 'displaced', 'moved'];

/** Registers this server's history of a name, and returns the function that asks all servers for theirs. */
export function historyQuery(
  core: Pick<ServerCoreApi, 'history'>,
  replicas: Replicas,
): Gather<ExplainResourceRequest, LeaseHistory> {
  const answer = ({ name, namespace }: ExplainResourceRequest): LeaseHistory => {
    const { leases, sinceWallMs } = core.history(resourceKey(namespace, name));
    return { leases: leases.map(toWire), since: timestamp(sinceWallMs), unansweredServers: [] };
  };
  return replicas.query('history', ExplainResourceRequest, LeaseHistory, answer);
}

/** Merges the servers' histories. Lists each lease once, and omits those that live on as current `holders`. */
export function mergeHistories(
  { replies, unanswered }: Gathered<LeaseHistory>,
  holders: readonly LeaseInfo[],
): LeaseHistory {
  const held = new Set(holders.map(identify));
  // Each server lists its oldest lease first. Reversing keeps leases that ended in one millisecond in order.
  const reported = replies.flatMap(({ leases }) => leases.toReversed()).filter((lease) => !held.has(identify(lease)));
  const best = new Map<string, EndedLease>();
  for (const lease of reported) {
    const other = best.get(identify(lease));
    if (other === undefined || ENDS.indexOf(lease.end) < ENDS.indexOf(other.end)) best.set(identify(lease), lease);
  }
  const all = [...best.values()].sort((one, other) => endedAtMs(other) - endedAtMs(one));
  const omittedAtMs = all.slice(HISTORY_PER_NAME).map(endedAtMs);
  const sinceMs = Math.max(...replies.map(({ since }) => wallMsOf(since)), ...omittedAtMs);
  return { leases: all.slice(0, HISTORY_PER_NAME), since: timestamp(sinceMs), unansweredServers: unanswered };
}

/** Two permits can have the same token. The lease's id would not do, because Redis may not have it. */
function identify({ permit, token }: EndedLease | LeaseInfo): string {
  return `${token} ${permit?.slot}`;
}

function endedAtMs({ grantedAt, heldMs }: EndedLease): number {
  return wallMsOf(grantedAt) + Number(heldMs);
}

function toWire({ grantedAtWallMs, heldMs, slot, use, ...lease }: PastLease): EndedLease {
  return {
    ...lease,
    grantedAt: timestamp(grantedAtWallMs),
    heldMs: uint64(heldMs),
    mode: lockMode(use.mode),
    permit: slot === undefined ? undefined : { of: use.of, slot },
  };
}
