import {
  type ExplainResourceResponse,
  type LeaseHistory,
  LockMode,
  NodeLock_State,
  type WaiterInfo,
} from '@holdfast/protocol';
import type { Destination } from '../../transport/admin-client.js';
import { type ListedLease, listed, wallMsOf } from './lease-listing.js';
import { queryServer } from './query-server.js';

/** What `holdfast explain` shows of a resource: its holders, waiters and store state. Durations are in milliseconds. */
export interface ResourceExplanation {
  /** The oldest lease on it. */
  readonly lease: ListedLease | undefined;
  /** The other readers or permit holders. */
  readonly alsoHeldBy?: readonly ListedLease[];
  /** Counts holders beyond those listed too. */
  readonly holderCount?: number;
  /** The servers whose waiters are missing. */
  readonly unansweredServers?: readonly string[];
  /** The time since the holder disconnected; `undefined` while it is connected. */
  readonly detachedMs: number | undefined;
  /** The time until the resource is free if the holder is dead. */
  readonly freeWithinMs: number | undefined;
  /** The time since the holder's last message. */
  readonly silentMs: number | undefined;
  /** Whether an operator has revoked the lease. */
  readonly revoked: boolean;
  /** The first waiters, in queue order. */
  readonly waiters: readonly ListedWaiter[];
  readonly waiterCount: number;
  /** Why the store could not be read; empty on success. */
  readonly storeProblem: string;
  /** The lock on each store node; empty for a store without nodes. */
  readonly nodeLocks: readonly NodeLock[];
  /** What keeps the resource from being granted, other than its holders. */
  readonly obstacles?: readonly string[];
  /** The other namespaces in which the same name is in use. */
  readonly otherNamespaces?: readonly string[];
  /** The last holders. */
  readonly history?: ResourceHistory | undefined;
}

/** The last leases of a resource that ended at the running servers. */
export interface ResourceHistory {
  /** The last to end first. */
  readonly leases: readonly EndedLease[];
  /** Leases that ended before this time may be missing. */
  readonly sinceWallMs: number;
  /** The servers whose history is missing. */
  readonly unansweredServers: readonly string[];
}

export interface EndedLease {
  readonly clientName: string;
  readonly identity: string;
  readonly sessionId: string;
  readonly token: bigint;
  readonly kind: 'exclusive' | 'shared' | 'permit';
  readonly grantedAtWallMs: number;
  readonly heldMs: number;
  /** How the lease ended; see `EndedLease.end` in admin_service.proto. */
  readonly end: string;
}

/** The state of a resource on one store node. */
export interface NodeLock {
  readonly node: string;
  readonly state: 'held' | 'free' | 'unheard';
  /** The lease's fencing token; `undefined` if the entry is not a Holdfast lease. */
  readonly token: bigint | undefined;
  /** `undefined` if the entry never expires. */
  readonly endsInMs: number | undefined;
}

/** A queued request. */
export interface ListedWaiter {
  readonly clientName: string;
  readonly identity: string;
  readonly sessionId: string;
  readonly waitedMs: number;
  readonly waitLeftMs: number;
  /** Absent for an exclusive request. */
  readonly mode?: 'shared';
  /** For a semaphore: how many permits the request wants, and its limit. */
  readonly permits?: number | undefined;
  readonly permitsOf?: number | undefined;
  /** Whether the waiter is skipped because its client is unreachable. */
  readonly passedOver: boolean;
  /** The request's other resources that are currently held. */
  readonly alsoWaitsFor: readonly string[];
}

const STATES: ReadonlyMap<NodeLock_State, NodeLock['state']> = new Map([
  [NodeLock_State.STATE_HELD, 'held'],
  [NodeLock_State.STATE_FREE, 'free'],
]);

/**
 * Asks a server why a resource is not free. `deadline` is by the wall clock, in milliseconds.
 *
 * @throws HoldfastError; an `UnavailableError` on timeout.
 */
export async function explainResource(
  server: Destination,
  namespace: string,
  name: string,
  deadline: number,
): Promise<ResourceExplanation> {
  const answer = await queryServer<ExplainResourceResponse>(server, deadline, (service, metadata, options, done) =>
    service.explainResource({ namespace, name }, metadata, options, done),
  );
  return explained(answer);
}

function explained(answer: ExplainResourceResponse): ResourceExplanation {
  const { alsoHeldBy, lease, detachedMs, freeWithinMs, silentMs, waiters, nodeLocks, history, ...rest } = answer;
  return {
    ...rest,
    lease: lease && listed(lease),
    alsoHeldBy: alsoHeldBy.map(listed),
    detachedMs: ifKnown(detachedMs),
    freeWithinMs: ifKnown(freeWithinMs),
    silentMs: ifKnown(silentMs),
    waiters: waiters.map(waiter),
    history: history && historyOf(history),
    nodeLocks: nodeLocks.map(({ nodeId: node, state, token, endsInMs }) => ({
      node,
      state: STATES.get(state) ?? 'unheard',
      token,
      endsInMs: ifKnown(endsInMs),
    })),
  };
}

function historyOf({ leases, since, unansweredServers }: LeaseHistory): ResourceHistory {
  return {
    leases: leases.map(({ grantedAt, heldMs, mode, permit, ...lease }) => ({
      ...lease,
      kind: permit ? 'permit' : mode === LockMode.LOCK_MODE_SHARED ? 'shared' : 'exclusive',
      grantedAtWallMs: wallMsOf(grantedAt),
      heldMs: Number(heldMs),
    })),
    sinceWallMs: wallMsOf(since),
    unansweredServers,
  };
}

function waiter({ waitedMs, waitLeftMs, mode, ...info }: WaiterInfo): ListedWaiter {
  return {
    ...info,
    waitedMs: Number(waitedMs),
    waitLeftMs: Number(waitLeftMs),
    ...(mode === LockMode.LOCK_MODE_SHARED && { mode: 'shared' }),
  };
}

function ifKnown(ms: bigint | undefined): number | undefined {
  return ms === undefined ? undefined : Number(ms);
}
