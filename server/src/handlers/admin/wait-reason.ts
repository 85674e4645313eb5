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

function heldFor({ grantedAt }: LeaseInfo, wallMs: number): string {
  if (grantedAt === undefined) return '';
  const seconds = Math.max(0, Math.round((wallMs - wallMsOf(grantedAt)) / 1_000));
  return seconds > MAX_SECONDS ? ` for ${Math.round(seconds / 60)} min` : ` for ${seconds} s`;
}
