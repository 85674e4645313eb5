import type { ExpiryRule } from '../../../core/expiry-rule.js';
import { invariant } from '../../../core/invariant.js';
import { type Hash, type ResourceKey, sharedKey, slotKeys } from '../../../core/names.js';
import type {
  AcquireAnswer,
  AcquireEntry,
  AdoptAnswer,
  AdoptEntry,
  Claim,
  ClaimMode,
  Clock,
  ExtendAnswer,
  ExtendEntry,
  Grantee,
  HandOffAnswer,
  HandOffEntry,
  Nomination,
  ReleaseAnswer,
  ReleaseEntry,
  SessionMemory,
  SlotQuery,
  StoredLease,
} from '../../../core/ports/index.js';
import type { LeaseRecord, LogContents } from '../log/commit-log.js';
import type { Drained } from '../log/group-commit.js';
import {
  adoptable,
  describe,
  greatestGranted,
  type HeldSlot,
  handedOff,
  isSameLease,
  matchesGrantee,
  NO_NOMINEES,
  NO_RECORDS,
  onlyHolder,
  type PlannedLease,
  proves,
  recordOf,
  releases,
  type Slot,
  settle,
  sharesIdOrHash,
  storedLease,
} from './lease-slot.js';
import type { SharedLeases } from './shared-slots.js';
import { Slots } from './slots.js';
import { atOnce, type Step } from './step.js';
import { StoredSessions } from './stored-sessions.js';
import { TokenSource } from './token-source.js';

/** Maximum nominations plus recovered candidates per resource. */
export const MAX_PLANNED = 64;

const NOTHING: readonly HeldSlot[] = [];

const LOST = atOnce('lost' as const);

/** Slots that each commit checks for expiry, in addition to one per slot that it writes. */
const SWEPT_PER_COMMIT = 64;
/** An idle store checks all slots within this many sweeps. */
const SWEEPS_PER_ROUND = 60;

/**
 * The embedded store's locking rules. The in-memory table is authoritative; the log only keeps enough to be safe after
 * a crash. This class does no I/O: each operation updates the table immediately and returns the number of the commit
 * that must be durable before its result is sent.
 *
 * Each locked resource has a slot with its holder and its nominations: waiters that are persisted in advance, so that a
 * hand-off to them need not wait for the disk. After a crash, the stored holder and its nominees are therefore all
 * candidates for the last holder. Their slot is `recovered`: it stays locked for the longest of their TTLs, and becomes
 * `held` when a client presents a candidate's secret hash and token.
 *
 * That proof is enough (see ADR 0032). A token leaves the server only in a grant, so the candidate did hold the lock.
 * Of the candidates that did, all but the last have released it: a grant after an expiry is sent only once a commit has
 * removed the earlier holders.
 */
export class LeaseTable {
  readonly #slots: Slots;
  readonly #sessions: StoredSessions;
  readonly #tokens: TokenSource;
  #grants = 0;

  constructor(
    private readonly clock: Pick<Clock, 'nowMs' | 'wallMs'>,
    rule: ExpiryRule,
    contents: LogContents,
  ) {
    this.#tokens = new TokenSource(clock, contents.lastToken);
    this.#slots = new Slots(clock, rule, contents.resources);
    this.#sessions = new StoredSessions(clock, this.#slots, () => this.#tokens.last, contents.sessions);
  }

  get sessions(): SessionMemory {
    return this.#sessions;
  }

  /**
   * Grants all claims (resources with their modes) or none. `earlierHashes` identify older secrets of the same request.
   * Here and below, `commit` is the number of the commit that will persist the changes.
   */
  acquire({ claims, grantee, earlierHashes }: AcquireEntry, commit: number): Step<AcquireAnswer> {
    const isOwn = ({ hash }: LeaseRecord): boolean => hash === grantee.hash || earlierHashes.includes(hash);
    // A client that is still acquiring never received a grant from before the restart. Discard it and grant again.
    if (this.#slots.haveRecovered) {
      for (const claim of claims) this.#dropCandidates(this.#ownSlotKey(claim, grantee.hash, earlierHashes), isOwn);
    }
    let own: readonly HeldSlot[] = NOTHING;
    for (const claim of claims) {
      const slot = this.#slots.get(this.#ownSlotKey(claim, grantee.hash, earlierHashes));
      if (slot === undefined || this.#slots.isExpired(slot)) continue;
      if (slot.kind === 'held' && isOwn(slot.holder)) own = own.concat(slot);
      else if (claim.mode !== 'shared' || slot.kind !== 'shared') return this.#heldBy(claim.resource, slot);
    }
    const [first] = own;
    // If one lease of this request already holds every claim, the request is a retry. The answer `mine` (already
    // granted to this request) makes the retry idempotent.
    if (
      first !== undefined &&
      own.length === claims.length &&
      own.every(({ holder }) => proves(holder, first.holder))
    ) {
      const { hash, token } = first.holder;
      return { answer: { kind: 'mine', hash, token }, durableAfter: Math.max(...own.map((slot) => slot.durableAfter)) };
    }
    // Any slots in `own` are only part of a grant. No client has received that grant, so they can be overwritten.
    const token = this.#tokens.next();
    const holder = recordOf(grantee, token, this.clock.wallMs());
    for (const claim of claims) {
      const key = keyOf(claim, token);
      const slot = this.#grant(key, holder, commit);
      if (claim.mode === 'shared') this.#slots.share(claim.resource, key, slot);
    }
    return { answer: { kind: 'granted', token }, durableAfter: commit };
  }

  /** Returns the key of the caller's existing shared lease if one of the hashes matches, otherwise the resource key. */
  #ownSlotKey({ mode, resource }: Claim, hash: Hash, others: readonly Hash[]): ResourceKey {
    if (mode !== 'shared') return resource;
    return this.#sharedLeasesOf(resource)?.keyOf(hash, others) ?? resource;
  }

  #sharedLeasesOf(resource: ResourceKey): SharedLeases | undefined {
    const slot = this.#slots.get(resource);
    return slot?.kind === 'shared' ? slot.leases : undefined;
  }

  #heldBy(resource: ResourceKey, slot: Slot): Step<AcquireAnswer> {
    const only = onlyHolder(slot);
    const endsMs = slot.kind === 'shared' ? this.#slots.endOfShared(slot) : slot.expiresAtMs;
    const holder = only && describe(only, this.clock.wallMs());
    return atOnce({ kind: 'held', resource, holder, retryAfterMs: endsMs - this.clock.nowMs() });
  }

  /** Returns the free permit numbers of a semaphore with `of` permits. Each permit is stored as an exclusive lock. */
  freeSlots({ of, semaphore }: SlotQuery): readonly number[] {
    return slotKeys(semaphore, of).flatMap((key, index) => {
      const record = this.#slots.get(key);
      return record === undefined || this.#slots.isExpired(record) ? [index] : [];
    });
  }

  extend(request: ExtendEntry, commit: number): Step<ExtendAnswer> {
    const { mode, resource, ttlMs } = request;
    const key = keyOf(request, request.token);
    const slot = this.#provenBy(key, request);
    if (slot === undefined || this.#slots.isExpired(slot)) return LOST;
    slot.expiresAtMs = this.#extendedExpiry(slot, ttlMs);
    // `coverMs` is the persisted TTL, for which a restart keeps the lease. An extension within it needs no write.
    if (ttlMs <= slot.holder.coverMs) {
      this.#slots.setInMemory(key, slot);
      if (mode === 'shared') this.#slots.share(resource, key, slot);
      return { answer: 'renewed', durableAfter: slot.durableAfter };
    }
    // Persist the longer TTL, or the lease would expire too early after a restart.
    const longer = { ...slot, holder: { ...slot.holder, coverMs: ttlMs }, durableAfter: commit };
    this.#slots.write(key, longer);
    if (mode === 'shared') this.#slots.share(resource, key, longer);
    return { answer: 'renewed', durableAfter: commit };
  }

  /** Moves an existing lease to a new secret, as when a client resumes its session. The token stays. */
  adopt(request: AdoptEntry, commit: number): Step<AdoptAnswer> {
    const shown = request.claims.map((claim) => {
      const key = keyOf(claim, request.token);
      return { ...claim, key, slot: this.#findAdoptable(key, request) };
    });
    if (shown.some(({ slot }) => slot === undefined)) return atOnce({ kind: 'lost' });
    for (const { key, mode, resource, slot } of shown) {
      if (slot === undefined) continue;
      const { token, grantedAtWallMs, coverMs } = slot.holder;
      const record = recordOf(request.grantee, token, grantedAtWallMs);
      const adopted = {
        ...slot,
        holder: { ...record, coverMs: Math.max(coverMs, record.coverMs) },
        expiresAtMs: this.#extendedExpiry(slot, request.grantee.ttlMs),
        durableAfter: commit,
      };
      this.#slots.write(key, adopted);
      if (mode === 'shared') this.#slots.share(resource, key, adopted);
    }
    this.#grants += 1;
    return { answer: { kind: 'adopted', token: request.token }, durableAfter: commit };
  }

  #findAdoptable(resource: ResourceKey, request: AdoptEntry): HeldSlot | undefined {
    const found = this.#slots.get(resource);
    return found === undefined || this.#slots.isExpired(found) ? undefined : adoptable(found, request);
  }

  handOff(request: HandOffEntry, commit: number): Step<HandOffAnswer> {
    const found = this.#slots.get(request.resource);
    // The new holder already has the lease, so this request is a retry.
    if (found?.kind === 'held' && isSameLease(found.holder, request.to) && !this.#slots.isExpired(found)) {
      return handedOff(found, 'released');
    }
    const slot = this.#provenBy(request.resource, request.from);
    if (slot === undefined) return atOnce({ kind: 'lost' });
    // `plan` lists the slot's nominations. A waiter without a nomination gets an ordinary grant.
    const at = slot.plan.findIndex(({ record }) => matchesGrantee(record, request.to));
    const planned = slot.plan[at];
    const previous = this.#slots.isExpired(slot) ? 'gone' : 'released';
    if (planned === undefined)
      return handedOff(this.#grant(request.resource, this.#recordOf(request.to), commit), previous);
    return handedOff(this.#advance(request.resource, slot, planned, slot.plan.slice(at + 1)), previous);
  }

  release(request: ReleaseEntry): ReleaseAnswer {
    // A shared lease's key contains its token. A release without a token must therefore try every shared lease.
    if (request.mode !== 'shared') return this.#releaseAt(request.resource, request);
    const keys =
      request.token === undefined
        ? [...(this.#sharedLeasesOf(request.resource)?.keys() ?? [])]
        : [keyOf(request, request.token)];
    const answers = keys.map((key) => this.#releaseAt(key, request));
    return answers.includes('released') ? 'released' : 'gone';
  }

  #releaseAt(resource: ResourceKey, request: ReleaseEntry): ReleaseAnswer {
    const slot = this.#slots.get(resource);
    if (slot === undefined) return 'gone';
    const matches = (record: LeaseRecord): boolean => releases(request, record);
    if (slot.kind === 'held' && matches(slot.holder)) this.#slots.remove(resource);
    else if (!this.#dropCandidates(resource, matches)) return 'gone';
    return this.#slots.isExpired(slot) ? 'gone' : 'released';
  }

  /** Plans a hand-off, so that it can be persisted in advance. Returns whether there is something to commit. */
  nominate({ resource, to }: Nomination, commit: number): boolean {
    const slot = this.#slots.get(resource);
    if (slot?.kind !== 'held' || slot.holder.hash === to.hash) return false;
    if (slot.plan.some(({ record }) => matchesGrantee(record, to))) return false;
    const others = slot.plan.filter(({ record }) => !sharesIdOrHash(record, to));
    // `later` holds the candidates from before a restart that may still prove to be the holder.
    if (others.length + slot.later.length >= MAX_PLANNED) return false;
    this.#slots.write(resource, { ...slot, plan: [...others, this.#planned(to, commit)] });
    return true;
  }

  /**
   * Cancels a nomination, so that it cannot delay recovery after a crash. Returns whether there is something to commit.
   */
  withdraw({ resource, to }: Nomination): boolean {
    const slot = this.#slots.get(resource);
    if (slot?.kind !== 'held') return false;
    const plan = slot.plan.filter(({ record }) => record.leaseId !== to.leaseId);
    if (plan.length === slot.plan.length) return false;
    this.#slots.write(resource, { ...slot, plan });
    return true;
  }

  /** Yields the unexpired leases in key order, beginning at `start`. */
  *storedLeases(start = ''): Generator<StoredLease> {
    const nowMs = this.clock.nowMs();
    for (const [resource, slot] of this.#slots.from(start)) {
      const lease = storedLease(resource, slot, nowMs);
      if (lease !== undefined) yield lease;
    }
  }

  /** Takes what has changed since the last call, as one transaction. */
  drain(evenIfEmpty = false): Drained | undefined {
    this.#slots.sweep(SWEPT_PER_COMMIT + this.#slots.unwritten);
    if (this.#slots.unwritten === 0 && !evenIfEmpty) return undefined;
    const grants = this.#grants;
    this.#grants = 0;
    const changes = this.#slots.takeChanges();
    return { batch: { lastToken: this.#tokens.last, changes, sessions: this.#sessions.takeChanges() }, grants };
  }

  /** Removes expired leases from part of the table. Returns whether there is something to commit. */
  sweep(): boolean {
    this.#slots.sweep(SWEPT_PER_COMMIT + Math.ceil(this.#slots.size / SWEEPS_PER_ROUND));
    return this.#slots.unwritten > 0;
  }

  get isEmpty(): boolean {
    return this.#slots.size === 0;
  }

  /** Prepares the table for the final `drain` before shutdown. */
  finish(): void {
    this.#slots.finish();
  }

  /** Grants with a new token. Remaining nominations also get new tokens, so that tokens keep increasing. */
  #grant(resource: ResourceKey, holder: LeaseRecord, commit: number): HeldSlot {
    const slot = this.#slots.get(resource);
    const waiting =
      slot?.kind === 'held' ? slot.plan.filter(({ record }) => !sharesIdOrHash(record, holder)) : NO_NOMINEES;
    return this.#installHolder(resource, slot, {
      kind: 'held',
      holder,
      expiresAtMs: this.#slots.expiry(holder.ttlMs),
      durableAfter: commit,
      plan: waiting.map(({ record }) => this.#planned(record, commit)),
      later: NO_RECORDS,
    });
  }

  /**
   * Performs a planned hand-off. It waits only for the nomination's commit, which is usually already durable. Skipped
   * nominations are dropped, because their tokens are now too low.
   */
  #advance(resource: ResourceKey, slot: HeldSlot, to: PlannedLease, plan: readonly PlannedLease[]): HeldSlot {
    return this.#installHolder(resource, slot, {
      kind: 'held',
      holder: { ...to.record, grantedAtWallMs: this.clock.wallMs() },
      expiresAtMs: this.#slots.expiry(to.record.ttlMs),
      durableAfter: to.durableAfter,
      plan,
      later: NO_RECORDS,
    });
  }

  #installHolder(resource: ResourceKey, before: Slot | undefined, after: HeldSlot): HeldSlot {
    const { token } = after.holder;
    // Guarantee S2: the fencing tokens of a resource always increase.
    if (before !== undefined) invariant(token > greatestGranted(before), 'S2', () => `token ${token} does not rise`);
    this.#slots.write(resource, after);
    this.#grants += 1;
    return after;
  }

  /** Returns the slot as held by the caller, or `undefined` if the hash and token do not prove ownership. */
  #provenBy(resource: ResourceKey, proof: { readonly hash: Hash; readonly token: bigint }): HeldSlot | undefined {
    const slot = this.#slots.get(resource);
    if (slot === undefined) return undefined;
    if (slot.kind === 'shared') return undefined;
    if (slot.kind === 'held') return proves(slot.holder, proof) ? slot : undefined;
    const candidate = slot.candidates.find((record) => proves(record, proof));
    return candidate === undefined ? undefined : settle(slot, candidate);
  }

  /** Removes the matching recovered candidates, and frees the resource if none remain. Returns whether any matched. */
  #dropCandidates(resource: ResourceKey, matches: (record: LeaseRecord) => boolean): boolean {
    const slot = this.#slots.get(resource);
    if (slot?.kind !== 'recovered') return false;
    const candidates = slot.candidates.filter((record) => !matches(record));
    if (candidates.length === slot.candidates.length) return false;
    if (candidates.length === 0) this.#slots.remove(resource);
    else this.#slots.write(resource, { ...slot, candidates });
    return true;
  }

  #planned(to: Grantee, commit: number): PlannedLease {
    return { record: this.#recordOf(to), durableAfter: commit };
  }

  #recordOf(to: Grantee): LeaseRecord {
    return recordOf(to, this.#tokens.next(), this.clock.wallMs());
  }

  #extendedExpiry(slot: Slot, ttlMs: number): number {
    return Math.max(slot.expiresAtMs, this.#slots.expiry(ttlMs));
  }
}

/** Returns a lease's slot key. Each shared lease has its own slot. */
function keyOf(
  { mode, resource }: { readonly mode?: ClaimMode; readonly resource: ResourceKey },
  token: bigint,
): ResourceKey {
  return mode === 'shared' ? sharedKey(resource, token) : resource;
}
