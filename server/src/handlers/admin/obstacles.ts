// Describes the obstacles that `holdfast explain` shows: the reasons, other than a holder, why requests wait.
import { type LeaseInfo, LockMode, type WaiterInfo } from '@holdfast/protocol';
import { canGrant } from '../../core/diagnostics/grant-problem.js';
import type { NodeLock, StoreBlocker, StoreNodes } from '../../core/ports/nodes.js';

const UNEXPLAINED =
  'no lasting obstacle was found: a grant is under way, or it is kept for an older waiter that is about to return; if this stays, run holdfast doctor';

/** What is known about a resource that nobody holds. */
export interface FreeResource {
  /** Why this server, or a server with waiters, grants nothing. */
  readonly outage: string | undefined;
  /** The error of a failed store call; empty if there was none. */
  readonly storeProblem: string;
  /**
   * Things in the store, other than leases, that prevent a grant. An uncertain one may concern other resources only.
   */
  readonly blockers: readonly StoreBlocker[];
  /** Each store node's record of the resource. */
  readonly locks: readonly NodeLock[];
  readonly waiters: readonly WaiterInfo[];
}

/** Returns the reasons why a resource that nobody holds is not granted. With waiters, there is at least one. */
export function obstaclesTo(resource: FreeResource, nodes: StoreNodes | undefined): string[] {
  const { blockers, locks, outage, storeProblem, waiters } = resource;
  const found = [
    ...[outage ?? leftovers(locks, nodes) ?? []].flat(),
    ...blockers.filter(({ isCertain }) => isCertain).map(({ description }) => description),
    // In an outage no waiter has a turn, and clients reconnect in search of a server that works.
    ...(outage === undefined ? queueObstacles(waiters) : []),
  ];
  if (found.length > 0 || (waiters.length === 0 && storeProblem === '')) return found;
  if (blockers.length > 0) return blockers.map(({ description }) => description);
  return [storeProblem === '' ? UNEXPLAINED : `the store failed: ${storeProblem}`];
}

/** Returns what keeps the waiters of a held resource waiting, besides its holders. */
export function obstaclesBeside(
  holders: readonly LeaseInfo[],
  waiters: readonly WaiterInfo[],
  outage: string | undefined,
): string[] {
  return [
    ...(outage === undefined ? [] : [outage]),
    ...blockedReaders(holders, waiters),
    ...idlePermits(holders, waiters),
  ];
}

/** Reports a writer that waits for readers. Later readers must not overtake it, so it keeps them out. */
function blockedReaders([holder]: readonly LeaseInfo[], waiters: readonly WaiterInfo[]): string[] {
  const isReader = ({ mode }: LeaseInfo | WaiterInfo): boolean => mode === LockMode.LOCK_MODE_SHARED;
  // A waiter is `passedOver` while its client is disconnected or silent, and then blocks nobody.
  const writer = waiters.find((waiter) => !isReader(waiter) && !waiter.passedOver);
  if (holder === undefined || !isReader(holder) || writer === undefined) return [];
  const behind = waiters.slice(waiters.indexOf(writer)).filter(isReader).length;
  const readers = behind === 0 ? 'new readers' : `new readers (${behind} now)`;
  return [
    `the writer ${JSON.stringify(writer.clientName)} waits for the current readers, and ${readers} wait behind it`,
  ];
}

/** Reports free permits that nobody gets, because the first waiter needs more and must not be overtaken. */
function idlePermits(holders: readonly LeaseInfo[], waiters: readonly WaiterInfo[]): string[] {
  const { clientName, permits = 0, permitsOf = 0 } = waiters.find(({ passedOver }) => !passedOver) ?? {};
  // The waiter wants `permits` out of `permitsOf`. Only holders of a slot below that total take one of those permits.
  const free = permitsOf - holders.filter(({ permit }) => (permit?.slot ?? permitsOf) < permitsOf).length;
  if (free <= 0 || free >= permits) return [];
  const idle = free === 1 ? '1 free permit stays idle' : `${free} free permits stay idle`;
  return [`${idle}, because ${JSON.stringify(clientName)} is first in the queue and wants ${permits} at once`];
}

/**
 * Reports Redis keys that remain on a minority of the nodes. They are not a lease, but they prevent a grant if the
 * other available nodes are too few for a quorum.
 */
function leftovers(locks: readonly NodeLock[], nodes: StoreNodes | undefined): string | undefined {
  const taken = locks.filter(({ state }) => state === 'held').map(({ id }) => id);
  if (nodes === undefined || locks.length < 2 || taken.length === 0) return undefined;
  const able = nodes.report().filter((node) => canGrant(node) && !taken.includes(node.id)).length;
  if (able >= nodes.quorum) return undefined;
  return `a key is left at ${taken.join(', ')}, so only ${able} of the ${nodes.quorum} nodes needed can agree`;
}

/** Reports obstacles in the wait queue. A waiter is `passedOver` while its client is disconnected or silent. */
function queueObstacles(waiters: readonly WaiterInfo[]): readonly string[] {
  if (waiters.length === 0) return [];
  const first = waiters.find(({ passedOver }) => !passedOver);
  if (first === undefined) return ['every waiter is disconnected or silent, and is skipped until it is back'];
  const { alsoWaitsFor, clientName } = first;
  if (alsoWaitsFor.length === 0) return [];
  return [`${JSON.stringify(clientName)} wants it together with names that are held: ${alsoWaitsFor.join(', ')}`];
}
