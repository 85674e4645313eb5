// Reports acquires and leases by the family of locks (group) that they belong to, for `--metric-groups`.
import type { LeaseRequest } from '../model/lease-request.js';
import { isPending } from '../model/request-state.js';
import type { GroupSizes, LeaseEnd, LockGroup } from '../ports/index.js';

/** Reports the end of a lease to its group, unless another server will do so. */
export function reportGroupEnd({ group, owner }: LeaseRequest, end: LeaseEnd, heldMs: number): void {
  // A unary lock has `moved` if it was released through another server, which keeps no record of it.
  if (end !== 'moved' || owner.rules.isUnary) group?.leaseEnded(end, heldMs);
}

/**
 * Counts the holders and waiters of each group. Counting the requests at each scrape cannot drift, as a running total
 * could. Requests whose client has moved are left to the new server, so that the servers' counts add up.
 */
export function groupSizes(requests: Iterable<LeaseRequest>): ReadonlyMap<LockGroup, GroupSizes> {
  const sizes = new Map<LockGroup, { holders: number; waiters: number }>();
  for (const request of requests) {
    const { group, state } = request;
    if (group === undefined || isElsewhere(request)) continue;
    const size = sizes.getOrInsertComputed(group, () => ({ holders: 0, waiters: 0 }));
    if (isPending(request)) size.waiters += 1;
    else if (state === 'held' || state === 'adopting' || state === 'unadopted') size.holders += 1;
  }
  return sizes;
}

/** Whether the request's session has moved to another server, and has not been heard here since. */
function isElsewhere(request: LeaseRequest): boolean {
  const { owner } = request;
  if (owner.rules.isUnary || !request.hasMoved) return false;
  return (owner.recipient?.anchor.receivedAtMs ?? Number.NEGATIVE_INFINITY) <= owner.movedAtMs;
}
