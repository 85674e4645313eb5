import type { Holder } from '@holdfast/protocol';
import { type DeadlockWait, type HolderInfo, UnavailableError, WaitTimeoutError } from '../errors.js';
import type { QueueView } from '../session/request-state.js';

/**
 * Builds a `WaitTimeoutError` with the last known holder, hold time and queue position. `isOwn` tests whether the
 * holder is the requesting client. If the wait ended in an outage, the lock may be free, so that error is only the
 * cause of an `UnavailableError`.
 */
export function waitTimeout(
  name: string,
  waitMs: number,
  view: QueueView,
  nowMs: number,
  isOwn: (holder: HolderInfo) => boolean,
  permitsOf?: number,
  weight = 1,
): WaitTimeoutError | UnavailableError {
  // `view` is the server's last report on the queue. Its position is 0 if unknown.
  const holder = view.holder === undefined ? undefined : holderInfo(view.holder, nowMs - view.receivedAtMs);
  const position = view.position > 0 ? view.position : undefined;
  const isHeld = holder !== undefined || waitMs === 0;
  const what = waitMs > 0 ? `was not ${isHeld ? 'free' : 'granted'} within ${waitMs} ms` : 'is not free';
  const causes = [
    holder && describe(holder, isOwn(holder), permitsOf),
    view.storeProblem && `store unavailable: ${view.storeProblem}`,
  ].filter(Boolean);
  const who = causes.length === 0 ? unnamed(waitMs) : `: ${causes.join('; ')}`;
  const where = position === undefined ? '' : `; you were ${ordinal(position)} in line`;
  const cycle = view.suspectedDeadlock ?? [];
  const why = cycle.length === 0 ? '' : `; it looks like a deadlock: ${cycleText(cycle)}`;
  const wanted =
    permitsOf === undefined ? name : `a ${weight === 1 ? 'permit' : `set of ${weight} permits`} for ${name}`;
  const details = { resource: name, reason: view.storeProblem ? 'STORE_UNAVAILABLE' : undefined };
  const cause = new WaitTimeoutError(`${wanted} ${what}${who}${where}${why}`, holder, position, details, cycle);
  return view.storeProblem ? new UnavailableError(cause.message, { ...details, cause }) : cause;
}

/** Whether a request waited for all of its `waitMs`, either behind a holder or in an outage. */
export function hasWaitedOut(error: unknown): boolean {
  return (error instanceof UnavailableError ? error.cause : error) instanceof WaitTimeoutError;
}

function cycleText(cycle: readonly DeadlockWait[]): string {
  const waits = cycle.map(({ client, waitsFor, heldBy }, index) => {
    const who = index === 0 ? 'this request' : JSON.stringify(client);
    return `${who} waits for ${waitsFor}, held by ${JSON.stringify(heldBy)}`;
  });
  return waits.join('; ');
}

/** Converts a holder that the server reported `sinceMs` ago, adjusting its durations to now. */
export function holderInfo(
  { clientName, detachedMs, freeWithinMs = 0n, heldMs, leaseId, value }: Holder,
  sinceMs: number,
): HolderInfo {
  return {
    leaseId,
    clientName: clientName === '' ? undefined : clientName,
    heldMs: heldMs === 0n ? undefined : Math.round(Number(heldMs) + sinceMs),
    ...(detachedMs !== undefined && {
      detachedMs: Math.round(Number(detachedMs) + sinceMs),
      freeWithinMs: Math.max(0, Math.round(Number(freeWithinMs) - sinceMs)),
    }),
    ...(value && { value }),
  };
}

/** Explains a timeout without a holder: a store knows no name for the locks of other libraries and SQL sessions. */
function unnamed(waitMs: number): string {
  return waitMs > 0 ? ': the server named no holder; another program may have the lock' : '';
}

function describe(
  { clientName, detachedMs, freeWithinMs = 0, heldMs }: HolderInfo,
  own: boolean,
  permitsOf: number | undefined,
): string {
  const other = clientName === undefined ? 'a client of another server' : JSON.stringify(clientName);
  const who = own ? 'this client' : other;
  const since = heldMs === undefined ? '' : ` for ${duration(heldMs)}`;
  // Give no expiry for a semaphore, because another permit may be free sooner.
  if (permitsOf !== undefined) return `${permitsOf === 1 ? 'it' : `one of ${permitsOf}`} is held by ${who}${since}`;
  if (detachedMs === undefined) return `held by ${who}${since}${own ? ' (see the join option)' : ''}`;
  const free = `free in ${Math.ceil(freeWithinMs / 1_000)} s at the latest`;
  return `held by ${who}${since}, whose connection ended ${duration(detachedMs)} ago: ${free}`;
}

function duration(ms: number): string {
  if (ms < 1_000) return `${ms} ms`;
  const seconds = Math.floor(ms / 1_000);
  if (seconds < 120) return `${seconds} s`;
  const minutes = Math.floor(seconds / 60);
  return minutes < 120 ? `${minutes} min` : `${Math.floor(minutes / 60)} h`;
}

function ordinal(position: number): string {
  const teens = position % 100 >= 11 && position % 100 <= 13;
  const suffix = teens ? 'th' : (['th', 'st', 'nd', 'rd'][position % 10] ?? 'th');
  return `${position}${suffix}`;
}
