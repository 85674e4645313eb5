import { LeaseInfo, ListLeasesResponse, LeaseInfo_SessionState as State } from '@holdfast/protocol';
import { type LeaseId, permitsKey, resourceKey, slotKey } from '../../core/names.js';
import type { LeaseDescription, LeaseReference, ServerCoreApi } from '../../core/session-api.js';
import { leaseInfo } from './lease-info.js';
import type { Codec, Replicas } from './replicas.js';

/** The fields that identify a stored lease to the replicas. */
type LeaseSelector = Pick<LeaseInfo, 'namespace' | 'name' | 'permit' | 'token' | 'leaseId'>;

/** What one replica knows about a stored lease. It can have waiters for a lease that it does not have. */
export interface LeaseReport extends Pick<LeaseInfo, 'waiters' | 'suspectedDeadlock'> {
  /** `undefined` unless the replica has the lease. */
  readonly lease: LeaseInfo | undefined;
}

/** A stored lease with the report of each replica that replied. */
export interface ReportedLease {
  readonly stored: LeaseInfo;
  readonly reports: readonly LeaseReport[];
}

export type LeaseQuery = (leases: readonly LeaseInfo[]) => Promise<{ reported: ReportedLease[]; unanswered: string[] }>;

/** Both the request and the reply travel as the leases of a `ListLeasesResponse`. */
function listCodec<Item>(
  toWire: (item: Item) => LeaseInfo,
  fromWire: (info: LeaseInfo) => Item,
): Codec<readonly Item[]> {
  return {
    encode: (items) => ListLeasesResponse.encode({ ...ListLeasesResponse.create(), leases: items.map(toWire) }),
    decode: (bytes) => ListLeasesResponse.decode(bytes).leases.map(fromWire),
  };
}

const REQUEST = listCodec<LeaseSelector>(
  ({ namespace, name, permit, token, leaseId }) => LeaseInfo.create({ namespace, name, permit, token, leaseId }),
  (info) => info,
);
const REPLY = listCodec<LeaseReport>(
  ({ lease = LeaseInfo.create(), waiters, suspectedDeadlock }) => ({ ...lease, waiters, suspectedDeadlock }),
  (info) => ({
    lease: info.sessionState === State.SESSION_STATE_UNSPECIFIED ? undefined : info,
    waiters: info.waiters,
    suspectedDeadlock: info.suspectedDeadlock,
  }),
);

/** Registers this server's answer, and returns the function that asks all replicas about stored leases. */
export function leaseQuery(core: Pick<ServerCoreApi, 'describeLeases'>, replicas: Pick<Replicas, 'query'>): LeaseQuery {
  const gather = replicas.query('leases', REQUEST, REPLY, (selectors) =>
    core.describeLeases(selectors.map(toReference)).map(toReport),
  );
  return async (leases) => {
    const { replies, unanswered } = await gather(leases);
    // A report without a lease has no name or id, so only its position in the reply says which lease it is about.
    const reported = leases.map((stored, at) => ({ stored, reports: replies.flatMap((reply) => reply[at] ?? []) }));
    return { reported, unanswered };
  };
}

function toReference({ namespace, name, permit, token, leaseId }: LeaseSelector): LeaseReference {
  const key = resourceKey(namespace, name);
  return { resource: permit ? slotKey(permitsKey(key), permit.slot ?? 0) : key, token, leaseId: leaseId as LeaseId };
}

function toReport({ lease, waiters, suspectedDeadlock }: LeaseDescription): LeaseReport {
  return { lease: lease && leaseInfo(lease), waiters, suspectedDeadlock: [...suspectedDeadlock] };
}
