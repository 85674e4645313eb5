import {
  type LeaseInfo,
  LeaseInfo_SessionState,
  type ListLeasesRequest,
  type ListLeasesResponse,
  LockMode,
} from '@holdfast/protocol';
import { type DeadlockWait, UnavailableError } from '../../errors.js';
import { type AdminCall, AdminClient, type Destination } from '../../transport/admin-client.js';
import type { OnUnanswered } from './server-listing.js';

/** Which leases to list. */
export interface LeaseListQuery {
  /** Empty for all. */
  readonly namespace: string;
  /** Empty for all. */
  readonly prefix: string;
  /** How long the server may take for one page. The default allows for a scan of a large Redis database. */
  readonly pageMs?: number | undefined;
}

/** One lease as a server sees it. */
export interface ListedLease {
  readonly namespace: string;
  readonly name: string;
  readonly leaseId: string;
  readonly token: bigint;
  readonly clientName: string;
  /** The holder's authenticated identity; empty without authentication. */
  readonly identity: string;
  readonly sessionId: string;
  /**
   * `detached`: the holder is disconnected; `unclaimed`: not resumed since the server started; `kept`: released, but
   * within its minimum hold time; `unknown`: no server reported the session.
   */
  readonly sessionState: 'attached' | 'detached' | 'unclaimed' | 'kept' | 'unknown';
  /** When it was granted, by the server's wall clock, in milliseconds since 1970; 0 if unknown. */
  readonly grantedAtWallMs: number;
  readonly ttlMs: number;
  readonly remainingMs: number;
  /** The length of the resource's queue. */
  readonly waiters: number;
  /** The suspected deadlock cycle that includes this lease; empty if there is none. */
  readonly suspectedDeadlock: readonly DeadlockWait[];
  /** The value that the holder published, if any. */
  readonly value?: string;
  /** Set for a read lock. */
  readonly mode?: 'shared';
  /** The semaphore slot, starting at 0, and the semaphore's limit. */
  readonly permit?: { readonly slot: number; readonly of: number };
}

const SESSION_STATES: ReadonlyMap<LeaseInfo_SessionState, ListedLease['sessionState']> = new Map([
  [LeaseInfo_SessionState.SESSION_STATE_ATTACHED, 'attached'],
  [LeaseInfo_SessionState.SESSION_STATE_DETACHED, 'detached'],
  [LeaseInfo_SessionState.SESSION_STATE_UNCLAIMED, 'unclaimed'],
  [LeaseInfo_SessionState.SESSION_STATE_KEPT, 'kept'],
  [LeaseInfo_SessionState.SESSION_STATE_UNKNOWN, 'unknown'],
]);
const PAGE_SIZE = 1_000;
const PAGE_TRIES = 3;
/** On Redis, the first page waits for a scan of all keys. */
const PAGE_MS = 60_000;
const MS_PER_S = 1_000;
const NS_PER_MS = 1_000_000;

/**
 * Lists the store's leases, page by page. `pageDeadline` returns the wall-clock deadline for connecting.
 *
 * @throws HoldfastError; an `UnavailableError` on timeout.
 */
export async function* listLeases(
  server: Destination,
  { namespace, prefix: namePrefix, pageMs = PAGE_MS }: LeaseListQuery,
  pageDeadline: () => number,
  onUnanswered?: OnUnanswered,
): AsyncGenerator<readonly ListedLease[], void, undefined> {
  const client = await AdminClient.open(server);
  let count = 0;
  try {
    let pageToken = '';
    do {
      const request = { namespace, namePrefix, pageSize: PAGE_SIZE, pageToken };
      const page = await readPage(client, request, pageDeadline, pageMs);
      onUnanswered?.(page.unansweredServers);
      yield page.leases.map(listed);
      count += page.leases.length;
      pageToken = page.nextPageToken;
    } while (pageToken !== '');
  } catch (error) {
    if (count === 0 || !(error instanceof UnavailableError)) throw error;
    throw new UnavailableError(`listing interrupted after ${count} leases: ${error.message}`, { cause: error });
  } finally {
    client.close();
  }
}

/** Retries if the server cannot read its store: behind a balancer, the next call may reach a healthy replica. */
async function readPage(
  client: AdminClient,
  request: ListLeasesRequest,
  deadline: () => number,
  pageMs: number,
): Promise<ListLeasesResponse> {
  for (let tries = 1; ; tries += 1) {
    try {
      const list: AdminCall<ListLeasesResponse> = (service, ...rest) => service.listLeases(request, ...rest);
      return await client.query(deadline(), list, pageMs);
    } catch (error) {
      const isStoreDown = error instanceof UnavailableError && error.reason === 'STORE_UNAVAILABLE';
      if (!isStoreDown || tries === PAGE_TRIES) throw error;
    }
  }
}

/** Converts a protobuf timestamp to milliseconds since 1970; 0 if it is absent. */
export function wallMsOf(time: LeaseInfo['grantedAt']): number {
  return time === undefined ? 0 : Number(time.seconds) * MS_PER_S + time.nanos / NS_PER_MS;
}

/** Converts a lease from its protocol form. */
export function listed(lease: LeaseInfo): ListedLease {
  const { grantedAt, mode, permit, sessionState, value } = lease;
  return {
    namespace: lease.namespace,
    name: lease.name,
    leaseId: lease.leaseId,
    token: lease.token,
    clientName: lease.clientName,
    sessionId: lease.sessionId,
    ttlMs: lease.ttlMs,
    remainingMs: lease.remainingMs,
    waiters: lease.waiters,
    identity: lease.identity,
    suspectedDeadlock: lease.suspectedDeadlock,
    sessionState: SESSION_STATES.get(sessionState) ?? 'unclaimed',
    grantedAtWallMs: wallMsOf(grantedAt),
    ...(value && { value }),
    ...(mode === LockMode.LOCK_MODE_SHARED && { mode: 'shared' }),
    ...(permit && { permit: { slot: permit.slot ?? 0, of: permit.of } }),
  };
}
