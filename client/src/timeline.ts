/**
 * The times in a lease's life that follow from its TTL: when a client renews the lease, leaves a silent server, stops
 * a command and gives the lease up. They must keep that order, so that a client with one frozen and one healthy replica
 * loses no lease and stops no command. `docs/internals/clients.md` draws them and links to the limits of that rule.
 */

const MARGIN_SHARE = 0.05;
const MAX_MARGIN_MS = 500;
const KILL_AFTER_SHARE = 1 / 6;
const MAX_DEFAULT_KILL_AFTER_MS = 5_000;
/** The share of the TTL that is reserved for moving to another server and, if that fails, for stopping the work. */
const RESERVE_SHARE = 1 / 3;
/** The time for a move, which takes three round trips: connect, `Open` and `Resume`. */
const MOVE_SHARE = 0.1;
const MAX_MOVE_MS = 3_000;
const MAX_PATIENCE_MS = 3_000;

/** The shortest time that a lock handle allows for a call, or leaves between two extensions. */
export const MIN_CALL_MS = 100;
/** A stream counts as dead after this many unanswered heartbeats, even if TCP is still connected. */
export const MAX_UNANSWERED_HEARTBEATS = 3;

/** Returns how long a lock handle waits before its next extension. In a session, the server chooses that time. */
export function extensionDelayMs(remainingMs: number): number {
  return Math.max(MIN_CALL_MS, remainingMs / 3);
}

/**
 * Returns how long a lock handle waits for an extension before it also asks the next server. `expectedMs` is how long
 * answers take at present, so that servers that are all slow do not get each call twice.
 */
export function extensionPatienceMs(remainingMs: number, expectedMs: number): number {
  return Math.max(MIN_CALL_MS, Math.min(remainingMs / 4, MAX_PATIENCE_MS), Math.min(2 * expectedMs, remainingMs / 2));
}

/** Returns the longest heartbeat interval that suits a lease. Servers announce the same. */
export function heartbeatIntervalMs(ttlMs: number): number {
  return Math.floor(ttlMs / 6);
}

/** Returns the validity that a session's lease still has when the session must leave a silent server. */
export function reserveMs(ttlMs: number): number {
  return ttlMs * RESERVE_SHARE;
}

/**
 * Returns how long a holder waits for the answer to a heartbeat before it moves. `spareMs` is the time from that
 * heartbeat until a lease has only its reserve left. The lower bound gives the server a chance if the heartbeat was late.
 */
export function heartbeatPatienceMs(intervalMs: number, spareMs: number): number {
  return Math.min(Math.max(spareMs, intervalMs / 2), 2 * intervalMs);
}

/** Returns the longest time for stopping work, the abort margin plus any `--kill-after`, that lets a move finish first. */
export function maxStopMs(ttlMs: number): number {
  return reserveMs(ttlMs) - Math.min(ttlMs * MOVE_SHARE, MAX_MOVE_MS);
}

/** Returns the default time between the SIGTERM and the SIGKILL of a command. SIGKILL comes at the abort margin. */
export function defaultKillAfterMs(ttlMs: number): number {
  return Math.min(ttlMs * KILL_AFTER_SHARE, MAX_DEFAULT_KILL_AFTER_MS);
}

/** Returns how long before the end of its validity a lease counts as lost. */
export function abortMarginMs(ttlMs: number, optionMs?: number): number {
  return Math.min(optionMs ?? Math.min(ttlMs * MARGIN_SHARE, MAX_MARGIN_MS), ttlMs / 2);
}

/** How long finished work waits for its release without a server. This covers a move to another replica. */
export const OUTAGE_WAIT_MS = 2_000;
