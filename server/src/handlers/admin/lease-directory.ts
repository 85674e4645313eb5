import { LeaseInfo, ListLeasesResponse, LockMode, LeaseInfo_SessionState as State } from '@holdfast/protocol';
import { NO_SESSION } from '../../core/leases/minimum-hold.js';
import { type LeaseId, permitsKey, type ResourceKey, resourceKey, resourceParts, slotKey } from '../../core/names.js';
import type { HolderRecord, UnknownHolders } from '../../core/ports/index.js';
import type { ListedLease, ServerCoreApi } from '../../core/session-api.js';
import { uint32 } from '../wire-integers.js';
import type { Gather, Replicas } from './replicas.js';

/**
 * The holder is connected (`attached`), disconnected (`detached`), or not back since the server restarted
 * (`unclaimed`). A `kept` lease has ended, but its minimum hold time still keeps the name taken.
 */
const STATES: Readonly<Record<ListedLease['sessionState'], State>> = {
  attached: State.SESSION_STATE_ATTACHED,
  detached: State.SESSION_STATE_DETACHED,
  unclaimed: State.SESSION_STATE_UNCLAIMED,
  kept: State.SESSION_STATE_KEPT,
};

/** Whether the caller may inspect a name. */
export type MayInspect = (resource: { readonly namespace: string; readonly name: string }) => boolean;

export interface NamedHolders {
  readonly kind: 'known';
  /** Ordered by token. */
  readonly holders: readonly HolderRecord[];
}

/**
 * Describes leases for the admin API. The store says who holds a name. Only the servers (replicas) know the state of
 * the holder's session, the waiters and suspected deadlocks, so all of them are asked and their reports are merged.
 */
export class LeaseDirectory {
  readonly #gather: Gather<ListLeasesResponse, ListLeasesResponse>;

  constructor(
    private readonly core: Pick<ServerCoreApi, 'describeLeases' | 'inspection' | 'peers'>,
    replicas: Replicas,
  ) {
    this.#gather = replicas.query('leases', ListLeasesResponse, ListLeasesResponse, ({ leases }) => ({
      ...ListLeasesResponse.create(),
      leases: this.#describeLocally(leases),
    }));
  }

  /** Returns the holders of the lock on a name or, if that is free, of the semaphore with that name. */
  async holdersOf(key: ResourceKey): Promise<NamedHolders | UnknownHolders> {
    for (const answer of await this.core.inspection.holders([key, permitsKey(key)])) {
      if (answer.kind === 'unknown') return answer;
      const holders = answer.holders.toSorted((one, other) => Number((one.token ?? 0n) - (other.token ?? 0n)));
      if (holders.length > 0) return { kind: 'known', holders };
    }
    return { kind: 'known', holders: [] };
  }

  /** Returns one description per record, and the replicas that did not contribute. */
  async describe(records: readonly HolderRecord[]): Promise<{ leases: LeaseInfo[]; unanswered: string[] }> {
    if (records.length === 0) return { leases: [], unanswered: [] };
    // The state of a lease that no server reports. If other servers can exist, the holder's server may be unreachable.
    const unreported = this.core.peers.isShared ? State.SESSION_STATE_UNKNOWN : State.SESSION_STATE_UNCLAIMED;
    const stored = records.map((record) => storedLeaseInfo(record, unreported));
    const wanted = stored.map(({ namespace, name, permit, token, leaseId }) => ({
      namespace,
      name,
      permit,
      token,
      leaseId,
    }));
    const { replies, unanswered } = await this.#gather(ListLeasesResponse.create({ leases: wanted }));
    // Each reply has one entry per requested lease, in the order of the request.
    const leases = stored.map((lease, index) =>
      merge(
        lease,
        replies.flatMap((reply) => reply.leases[index] ?? []),
      ),
    );
    return { leases, unanswered };
  }

  #describeLocally(leases: readonly LeaseInfo[]): LeaseInfo[] {
    const references = leases.map(({ namespace, name, permit, token, leaseId }) => {
      const key = resourceKey(namespace, name);
      return {
        resource: permit ? slotKey(permitsKey(key), permit.slot ?? 0) : key,
        token,
        leaseId: leaseId as LeaseId,
      };
    });
    return this.core.describeLeases(references).map(({ lease, waiters, suspectedDeadlock }) => {
      const info = lease === undefined ? LeaseInfo.create() : leaseInfo(lease);
      info.waiters = waiters;
      info.suspectedDeadlock = [...suspectedDeadlock];
      return info;
    });
  }
}

/**
 * Combines a stored lease with the replicas' reports. A replica that the holder has left may still report the lease, so
 * the most current report wins. If the store shows the lease as kept (ended, but with its minimum hold still running),
 * only reports that agree count.
 */
function merge(stored: LeaseInfo, reports: readonly LeaseInfo[]): LeaseInfo {
  const isKept = ({ sessionState }: LeaseInfo): boolean => sessionState === State.SESSION_STATE_KEPT;
  const [current = stored] = reports
    .filter((report) => report.token === stored.token && (isKept(report) || !isKept(stored)))
    .sort(mostCurrentFirst);
  return {
    ...current,
    mode: current.mode ?? stored.mode,
    permit: current.permit ?? stored.permit,
    waiters: uint32(reports.reduce((sum, { waiters }) => sum + waiters, 0)),
    suspectedDeadlock: reports.find((report) => report.suspectedDeadlock.length > 0)?.suspectedDeadlock ?? [],
  };
}

/** Orders reports of one lease: a connected holder before a disconnected one, then the most recently extended. */
export function mostCurrentFirst(one: LeaseInfo, other: LeaseInfo): number {
  // The protobuf enum gives the connected state the lowest number.
  return one.sessionState - other.sessionState || other.remainingMs - one.remainingMs;
}

/** Returns the name, or a placeholder if the caller may not inspect it. */
export function redactName(namespace: string, name: string, mayInspect: MayInspect): string {
  return mayInspect({ namespace, name }) ? name : '(hidden)';
}

/** Hides the forbidden names in a lease's suspected deadlock. */
export function redactLease(lease: LeaseInfo, mayInspect: MayInspect): LeaseInfo {
  const suspectedDeadlock = lease.suspectedDeadlock.map((wait) => ({
    ...wait,
    waitsFor: redactName(lease.namespace, wait.waitsFor, mayInspect),
  }));
  return { ...lease, suspectedDeadlock };
}

function storedLeaseInfo({ resource, mode, slot, token, remainingMs, details }: HolderRecord, state: State): LeaseInfo {
  const { namespace, name } = resourceParts(resource);
  return LeaseInfo.create({
    namespace,
    name,
    token: token ?? 0n,
    leaseId: details?.leaseId ?? '',
    clientName: details?.clientName ?? '',
    value: details?.value,
    sessionId: details?.sessionId ?? '',
    sessionState: details?.sessionId === NO_SESSION ? State.SESSION_STATE_KEPT : state,
    grantedAt: details?.grantedAtWallMs === undefined ? undefined : timestamp(details.grantedAtWallMs),
    mode: lockMode(mode),
    // The record has the permit's number (`slot`), but not the size of the semaphore (`of`).
    permit: slot === undefined ? undefined : { of: 0, slot },
    ttlMs: uint32(details?.ttlMs ?? 0),
    remainingMs: uint32(remainingMs ?? Infinity),
  });
}

/** Names each field, because copying by spread would take most of a listing's time. */
export function leaseInfo(lease: ListedLease): LeaseInfo {
  const { use, slot, namespace, name, leaseId, token, clientName, identity, sessionId, waiters, value } = lease;
  return {
    namespace,
    name,
    leaseId,
    token,
    clientName,
    identity,
    sessionId,
    waiters,
    value,
    unary: lease.unary,
    sessionState: STATES[lease.sessionState],
    grantedAt: timestamp(lease.grantedAtWallMs),
    mode: use && lockMode(use.mode),
    permit: slot === undefined ? undefined : { of: use?.of ?? 0, slot },
    ttlMs: uint32(lease.ttlMs),
    remainingMs: uint32(lease.remainingMs),
    suspectedDeadlock: [...lease.suspectedDeadlock],
  };
}

export function lockMode(mode: HolderRecord['mode']): LockMode {
  return mode === 'shared' ? LockMode.LOCK_MODE_SHARED : LockMode.LOCK_MODE_EXCLUSIVE;
}

export function timestamp(wallMs: number): LeaseInfo['grantedAt'] {
  return { seconds: BigInt(Math.floor(wallMs / 1_000)), nanos: Math.floor(wallMs % 1_000) * 1_000_000 };
}

/** Returns the wall-clock time of a protobuf timestamp; 0 if it is absent. */
export function wallMsOf(time: LeaseInfo['grantedAt']): number {
  return Number(time?.seconds ?? 0) * 1_000 + (time?.nanos ?? 0) / 1_000_000;
}
