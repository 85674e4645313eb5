import { type ExplainResourceResponse, type LeaseInfo, LeaseInfo_SessionState, LockMode } from '@holdfast/protocol';
import { wallMsOf } from './lease-directory.js';

const HOLDER_STATES: Readonly<Partial<Record<LeaseInfo_SessionState, string>>> = {
  [LeaseInfo_SessionState.SESSION_STATE_ATTACHED]: 'which is active and keeps extending it',
  [LeaseInfo_SessionState.SESSION_STATE_DETACHED]: 'whose connection has ended',
  [LeaseInfo_SessionState.SESSION_STATE_UNCLAIMED]: 'which has not reconnected since the server started',
  [LeaseInfo_SessionState.SESSION_STATE_KEPT]: 'whose minimum hold keeps it taken',
};
/** Longer times are given in minutes. */
const MAX_SECONDS = 120;
/** A holder stands out when it has held a name this many times as long as any of the name's last holders. */
const UNUSUAL_HOLD = 5;

export const SELF_WAIT = 'the client waits for a lock that it holds itself: look for a nested acquire of the same name';
const STUCK_HOLDER = 'a client that holds a lock for longer than its work takes is stuck, or forgot to release it';
const SMALL_SEMAPHORE = 'the semaphore is too small for the demand: raise its limit, or let the clients wait longer';
const BUSY_LOCK = 'the lock changes hands, but too slowly for the demand: shorten the holds, or lock single items';

/** Whether an explanation shows anything that makes a request wait. */
export function isExplained({ lease, obstacles }: ExplainResourceResponse): boolean {
  return lease !== undefined || obstacles.length > 0;
}

/** Sums up an `ExplainResource` response in one sentence, which `holdfast doctor` gives as the cause of timeouts. */
export function waitReason(name: string, explanation: ExplainResourceResponse, wallMs: number): string {
  const { holderCount, lease, obstacles, waiterCount } = explanation;
  if (lease === undefined) return `${name} is not granted: ${obstacles.join('; ')}`;
  const who = lease.clientName === '' ? 'an unknown client' : JSON.stringify(lease.clientName);
  const state = explanation.revoked ? 'whose lease was revoked' : HOLDER_STATES[lease.sessionState];
  const what = lease.permit === undefined ? name : `a permit of ${name}`;
  const how = lease.mode === LockMode.LOCK_MODE_SHARED ? ' as a read lock' : '';
  return [
    `${what} has been held${how}${heldFor(lease, wallMs)} by ${who}${state === undefined ? '' : `, ${state}`}`,
    ...(holderCount > 1 ? [`it has ${holderCount} holders`] : []),
    ...(waiterCount > 1 ? [`${waiterCount} requests are waiting`] : []),
    ...(lease.suspectedDeadlock.length > 0 ? ['the holder is in a suspected deadlock'] : []),
    ...obstacles,
  ].join('; ');
}

/** Returns the likely cause of timeouts behind an active holder, by comparing that holder with the earlier ones. */
export function waitAdvice({ history, lease, obstacles }: ExplainResourceResponse, wallMs: number): string | undefined {
  if (lease?.sessionState !== LeaseInfo_SessionState.SESSION_STATE_ATTACHED || obstacles.length > 0) return undefined;
  const holds = (history?.leases ?? []).filter(({ end }) => end === 'released').map(({ heldMs }) => Number(heldMs));
  const isPermit = lease.permit !== undefined;
  if (holds.length === 0) return isPermit ? `${SMALL_SEMAPHORE}, unless its holders are stuck` : STUCK_HOLDER;
  if (wallMs - wallMsOf(lease.grantedAt) > UNUSUAL_HOLD * Math.max(...holds)) return STUCK_HOLDER;
  return isPermit ? SMALL_SEMAPHORE : BUSY_LOCK;
}

function heldFor({ grantedAt }: LeaseInfo, wallMs: number): string {
  if (grantedAt === undefined) return '';
  const seconds = Math.max(0, Math.round((wallMs - wallMsOf(grantedAt)) / 1_000));
  return seconds > MAX_SECONDS ? ` for ${Math.round(seconds / 60)} min` : ` for ${seconds} s`;
}
