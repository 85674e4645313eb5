import type { LockKind } from '../model/lock-kind.js';
import { baseKey, type ResourceKey, type SessionId } from '../names.js';
import type { Clock, LeaseEnd } from '../ports/index.js';

/** How many ended leases are kept for one name, at most. */
export const HISTORY_PER_NAME = 10;
/** The number of rings, which is a power of two. Each has `HISTORY_PER_NAME` entries. */
export const HISTORY_RINGS = 2_048;

/** A lease that has ended. Refers to no request or session, which could then not be collected. */
export interface PastLease {
  readonly clientName: string;
  readonly identity: string;
  readonly sessionId: SessionId;
  readonly token: bigint;
  readonly use: LockKind;
  /** The first slot of a semaphore's lease. */
  readonly slot: number | undefined;
  readonly grantedAtWallMs: number;
  readonly heldMs: number;
  readonly end: LeaseEnd;
}

export interface NameHistory {
  /** Oldest first. */
  readonly leases: readonly PastLease[];
  /** Leases that ended up to this time may be missing. */
  readonly sinceWallMs: number;
}

type Details = Omit<PastLease, 'token' | 'grantedAtWallMs' | 'heldMs'>;

interface Hash64 {
  readonly low: number;
  readonly high: number;
}

const ENTRIES = HISTORY_RINGS * HISTORY_PER_NAME;

/**
 * Remembers the last leases that ended at this server, for `holdfast explain`. A name's hash selects a small ring, so a
 * busy name displaces only the few names that share its ring.
 *
 * Keeping an object or the name for each lease would cost several percent of a lock's CPU time, mostly in the garbage
 * collector. So entries are overwritten in place, one array per field, and a name is known only by a 64-bit hash. That
 * hash is seeded, so that a caller cannot choose a name that collides with one it may not inspect.
 */
export class LeaseHistory {
  /** For each ring, the position of its oldest entry, and the latest end that it has overwritten. */
  readonly #oldest = new Uint8Array(HISTORY_RINGS);
  readonly #sinceWallMs = new Float64Array(HISTORY_RINGS);
  /** Two halves for each entry. */
  readonly #hashes = new Int32Array(2 * ENTRIES);
  readonly #tokens = new BigUint64Array(ENTRIES);
  /** The time of the grant and the time held, for each entry. */
  readonly #times = new Float64Array(2 * ENTRIES);
  /** The remaining fields, which successive leases mostly share. */
  readonly #details = new Array<Details | undefined>(ENTRIES);
  #lastDetails: Details | undefined;
  readonly #seed: Hash64;

  /** `seed` must be unknown to callers with limited permissions. */
  constructor(clock: Pick<Clock, 'wallMs'>, seed: string) {
    this.#sinceWallMs.fill(clock.wallMs());
    this.#seed = hashOf(seed, { low: 0, high: 0 });
  }

  /** Records a lease under one of its resources. A semaphore shares the history of the lock with the same name. */
  add(resource: ResourceKey, lease: PastLease): void {
    const { high, low } = hashOf(lease.use.kind === 'permit' ? baseKey(resource) : resource, this.#seed);
    const ring = low & (HISTORY_RINGS - 1);
    const position = this.#oldest[ring] ?? 0;
    const at = ring * HISTORY_PER_NAME + position;
    this.#oldest[ring] = (position + 1) % HISTORY_PER_NAME;
    const overwrittenEndMs = (this.#times[2 * at] ?? 0) + (this.#times[2 * at + 1] ?? 0);
    this.#sinceWallMs[ring] = Math.max(this.#sinceWallMs[ring] ?? 0, overwrittenEndMs);
    this.#hashes[2 * at] = low;
    this.#hashes[2 * at + 1] = high;
    this.#tokens[at] = lease.token;
    this.#times[2 * at] = lease.grantedAtWallMs;
    this.#times[2 * at + 1] = lease.heldMs;
    this.#details[at] = this.#detailsOf(lease);
  }

  read(key: ResourceKey): NameHistory {
    const { high, low } = hashOf(key, this.#seed);
    const ring = low & (HISTORY_RINGS - 1);
    const leases: PastLease[] = [];
    for (let age = 0; age < HISTORY_PER_NAME; age += 1) {
      const at = ring * HISTORY_PER_NAME + (((this.#oldest[ring] ?? 0) + age) % HISTORY_PER_NAME);
      const details = this.#details[at];
      if (details === undefined || this.#hashes[2 * at] !== low || this.#hashes[2 * at + 1] !== high) continue;
      const [grantedAtWallMs = 0, heldMs = 0] = this.#times.subarray(2 * at);
      leases.push({ ...details, token: this.#tokens[at] ?? 0n, grantedAtWallMs, heldMs });
    }
    return { leases, sinceWallMs: this.#sinceWallMs[ring] ?? 0 };
  }

  /** Reuses the previous lease's details if they are equal, as in a batch of releases from one session. */
  #detailsOf({ clientName, end, identity, sessionId, slot, use }: PastLease): Details {
    const last = this.#lastDetails;
    const isSameClient = last?.sessionId === sessionId && last.clientName === clientName && last.identity === identity;
    if (isSameClient && last.end === end && last.use === use && last.slot === slot) return last;
    this.#lastDetails = { clientName, identity, sessionId, use, slot, end };
    return this.#lastDetails;
  }
}

function hashOf(text: string, start: Hash64): Hash64 {
  let { high, low } = start;
  for (let at = 0; at < text.length; at += 1) {
    const unit = text.charCodeAt(at);
    low = Math.imul(low ^ unit, 0x85ebca6b);
    low ^= low >>> 15;
    high = Math.imul(high ^ unit, 0xc2b2ae35);
    high ^= high >>> 13;
  }
  return { low, high };
}
