import { LeaseInfo, LockMode, LeaseInfo_SessionState as State } from '@holdfast/protocol';
import { NO_SESSION } from '../../core/leases/minimum-hold.js';
import { resourceParts } from '../../core/names.js';
import type { HolderRecord } from '../../core/ports/index.js';
import type { ListedLease } from '../../core/session-api.js';
import { uint32 } from '../wire-integers.js';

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

export function storedLeaseInfo(
  { resource, mode, slot, token, remainingMs, details }: HolderRecord,
  state: State,
): LeaseInfo {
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
    revoked: lease.revoked,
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
