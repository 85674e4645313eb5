// The scheduler's times. Servers that share a store announce their waiters to each other, so that the oldest goes
// first. The times depend on each other and on the guarantees L1 (prompt grants) and L2 (fairness); see the
// inequalities in test/unit/server/core/time/timing.test.ts. Servers of different releases must agree on the first two.

/** How often a server repeats its announcements. One may be lost without ending the announcement. */
export const ANNOUNCE_EVERY_MS = 150;
/** A server's announcements end when it has sent none for this long, so a dead server blocks a name only briefly. */
export const SILENCE_MS = 350;
/**
 * A waiter is announced after one to two times this, unless another server is known to want the resource. Most waits
 * for a fast lock end sooner, and so cost no message.
 */
export const YOUNG_MS = 20;
/**
 * How long the announcement of an empty queue is valid. A refused server leaves a marker in the store for a second. If
 * the marker outlasted the announcement, other servers would yield to a waiter that no longer exists.
 */
export const EMPTY_VALID_MS = 1_100;
/** A server whose store call takes longer than this withdraws its announcement, so that it blocks no other server. */
export const STUCK_MS = 500;

/**
 * How much younger than a waiter at another server a request may be, and still be served first. This lets a fast lock
 * pass between local waiters. The rest of the 100 ms in L2 is left for the delay of messages.
 */
export const SLACK_MS = 50;
/** Requests that are closer than this in age all try, and the store decides. Estimates of ages are no more exact. */
export const TIE_MS = 5;
/** How long a non-waiting request waits to see whether an older waiter takes a free resource, or its server is dead. */
export const UNDECIDED_MS = SILENCE_MS + 50;
/** The pause between two reads of a free resource for such a request. */
export const REREAD_MS = 25;

/** The back-off after the first refusal. Most locks are held briefly. */
export const FIRST_BACK_OFF_MS = 5;
/** The longest back-off, and so the longest time for which a lost release hint leaves a resource idle (L1). */
export const MAX_BACK_OFF_MS = 200;
/** While a unary lock that this server granted may still be held, the store is first asked after this time. */
export const FIRST_POLL_MS = 100;
/** The pause after a store failure, plus up to as much again at random. A failing store gets fewer calls. */
export const STORE_RETRY_MS = 250;

/** How long a server passes a lock among its own waiters (its turn) while a competitor without announcements waits. */
export const TURN_MS = 250;
/** How long the server then leaves the lock to others at most. Covers the competitor's longest back-off. */
export const YIELD_MS = 200;

/** How long a free resource is kept for a unary caller that was told to repeat its call. Covers a round trip. */
export const EXPECTED_MS = 250;
