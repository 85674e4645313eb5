import type { ClusterConfiguration } from './nodes/redis-node.js';

export interface RedlockSettings {
  /** The maximum relative difference between any two clock rates (ρ). */
  readonly clockRateDrift: number;
  /** A safety margin added to every expiry (δ). */
  readonly clockMarginMs: number;
  /** How far a proposed fencing token, which is a time, may be from a Redis node's clock (w). */
  readonly windowMs: number;
  /** How long a node keeps an idle lock's ballot, the highest token that it has accepted for that lock. */
  readonly ballotMs: number;
  /** The TTL of the key that identifies a node's data. Polls renew it, so an early expiry indicates a clock jump. */
  readonly stampTtlMs: number;
  /** How long to wait for a vote. A short TTL in a batch lowers this for the whole batch. */
  readonly nodeDeadlineMs: number;
  /** The longest TTL of this server, or of another library that shares its keys. */
  readonly maxTtlMs: number;
  /** A lock's Redis key, such as `holdfast:{ns}:lock:{name}`. Without `{ns}`, other lock libraries share the keys. */
  readonly keyTemplate: string;
  /** Identifies the cluster to servers of release 0.1.0. */
  readonly configuration: ClusterConfiguration;
  /** Set if the only node is a group: a primary with replicas, which Sentinels fail over. */
  readonly group?: GroupSettings | undefined;
}

export interface GroupSettings {
  /** The ids of the Sentinels, sorted and joined by commas. */
  readonly sentinels: string;
  /** How long a Sentinel's answer counts (T). */
  readonly confirmedMs: number;
  /** How far a new primary's clock may be behind the old one's. At most the second that every quarantine adds. */
  readonly clockLagMs: number;
}

/**
 * Whether other lock libraries may use the same keys. If so, a quarantined node gets no copy of the locks, so leases
 * return to it only by repairs, and a hand-off always assumes that a client of such a library is waiting.
 */
export function sharesKeys(settings: Pick<RedlockSettings, 'keyTemplate'>): boolean {
  return !settings.keyTemplate.includes('{ns}');
}

/**
 * Returns the quarantine (how long nodes that may have lost data cannot vote) for when no quorum knows which leases
 * were lost. It outlasts the longest possible lease and twice `windowMs`, on any clock.
 */
export function quarantineMs(settings: RedlockSettings, greatestTtlMs: number): number {
  return overlapMs(settings) + longerThan(settings, Math.max(greatestTtlMs, settings.maxTtlMs));
}

/** Returns how long other servers may still use a group's old primary after this server has seen the new one. */
export function overlapMs({ group, clockRateDrift }: RedlockSettings): number {
  return (group?.confirmedMs ?? 0) * (1 + 2 * clockRateDrift);
}

/**
 * Returns one node's quarantine, given the longest lease left on the other nodes. Other libraries do not record their
 * expiries, so with shared keys the maximum TTL applies.
 */
export function nodeQuarantineMs(settings: RedlockSettings, longestMs: number): number {
  return longerThan(settings, sharesKeys(settings) ? Math.max(longestMs, settings.maxTtlMs) : longestMs);
}

/**
 * Returns a wait that outlasts `longestMs` on any clock. The wait also exceeds two windows, so that tokens keep rising:
 * a lost token may have been one window ahead of the node's clock, and a new one may be one window behind.
 */
function longerThan({ windowMs, clockRateDrift }: RedlockSettings, longestMs: number): number {
  return Math.max(longestMs, 2 * windowMs) * (1 + 2 * clockRateDrift) + 1_000;
}
