import type { Hash, ResourceKey } from '../../../core/names.js';
import type {
  AdoptEntry,
  Grantee,
  HandOffAnswer,
  ReleaseEntry,
  StoredHolder,
  StoredLease,
} from '../../../core/ports/index.js';
import type { DurableResource, LeaseRecord } from '../log/commit-log.js';
import type { SharedLeases } from './shared-slots.js';
import { AT_ONCE, type Step } from './step.js';

/**
 * A nomination: a waiter that is persisted in advance as a likely next holder, so that the hand-off need not wait for
 * the disk. Its token is already assigned, but it grants nothing until the holder hands off to it.
 */
export interface PlannedLease {
  readonly record: LeaseRecord;
  /** The commit that persists the nomination. */
  readonly durableAfter: number;
}

/** Shared empty arrays, which save an allocation for most resources. */
export const NO_NOMINEES: readonly PlannedLease[] = [];
export const NO_RECORDS: readonly LeaseRecord[] = [];

/** A resource whose holder is known: this process granted the lease, or the client proved it after a restart. */
export interface HeldSlot {
  readonly kind: 'held';
  readonly holder: LeaseRecord;
  /** Monotonic time. Mutable, so that an extension does not allocate a new slot. */
  expiresAtMs: number;
  /** The commit that persists the current holder. */
  readonly durableAfter: number;
  /** Nominees for the next hand-offs. Tokens ascend and exceed the holder's. */
  readonly plan: readonly PlannedLease[];
  /** Candidates of a `RecoveredSlot` with greater tokens than the holder's. One may still prove to be the holder. */
  readonly later: readonly LeaseRecord[];
}

/** A resource loaded at startup, for which no client has proved ownership yet. */
export interface RecoveredSlot {
  readonly kind: 'recovered';
  /**
   * The persisted holder, then its nominees, in token order. Hand-offs are persisted lazily, so any of them may have
   * been the last holder. Never empty.
   */
  readonly candidates: readonly LeaseRecord[];
  /** Monotonic. */
  readonly expiresAtMs: number;
}

/** A resource held in shared mode. Each shared lease has its own slot; this slot blocks exclusive requests. */
export interface SharedSlot {
  readonly kind: 'shared';
  /** A record that stands in for all the shared leases. No client can resume this record. */
  readonly holder: LeaseRecord;
  /** No earlier than the expiry of any shared lease. */
  readonly expiresAtMs: number;
  /** The slot keys of the shared leases. */
  readonly leases: SharedLeases;
}

/** The embedded store's in-memory state of one locked resource. Unrelated to the slots of a semaphore. */
export type Slot = HeldSlot | RecoveredSlot | SharedSlot;

/** The greatest token that any lease of the slot may have been granted. */
export function greatestGranted(slot: Slot): bigint {
  const granted = slot.kind === 'recovered' ? slot.candidates : [slot.holder];
  return granted.reduce((greatest, { token }) => (token > greatest ? token : greatest), 0n);
}

/** Makes a recovered candidate the holder. Candidates with lower tokens had their turn earlier, and are dropped. */
export function settle(slot: RecoveredSlot, holder: LeaseRecord): HeldSlot {
  const later = slot.candidates.filter(({ token }) => token > holder.token);
  return { kind: 'held', holder, expiresAtMs: slot.expiresAtMs, durableAfter: AT_ONCE, plan: [], later };
}

/** Builds the slot of a persisted resource, locked for the longest TTL (`coverMs`) that any candidate has had. */
export function recovered({ holder, planned }: DurableResource, expiry: (ttlMs: number) => number): RecoveredSlot {
  const candidates = [holder, ...planned];
  const expiresAtMs = expiry(Math.max(...candidates.map(({ coverMs }) => coverMs)));
  return { kind: 'recovered', candidates, expiresAtMs };
}

/** Returns the holder, or `undefined` if there are several candidates. */
export function onlyHolder(slot: Slot): LeaseRecord | undefined {
  if (slot.kind !== 'recovered') return slot.holder;
  return slot.candidates.length === 1 ? slot.candidates[0] : undefined;
}

/**
 * Finds the lease that an adoption (a client moving its lease to a new secret) refers to. Returns the slot with that
 * lease as its holder, or `undefined` if the request's hashes and token match no lease.
 *
 * A match in `later` replaces the current holder. A client learns a token only from its grant, so the match proves that
 * the current holder had handed the lock on before the restart.
 */
export function adoptable(slot: Slot, request: AdoptEntry): HeldSlot | undefined {
  // `presented` lists the hashes of the lease's earlier secrets. The new hash matches too, so that a retry succeeds.
  const shows = ({ hash, token }: LeaseRecord): boolean =>
    (request.presented.includes(hash) || hash === request.grantee.hash) && request.token === token;
  if (slot.kind === 'shared') return undefined;
  if (slot.kind === 'held' && shows(slot.holder)) return slot;
  const candidates = slot.kind === 'held' ? slot.later : slot.candidates;
  const candidate = candidates.find(shows);
  if (candidate === undefined) return undefined;
  if (slot.kind === 'recovered') return settle(slot, candidate);
  return { ...slot, holder: candidate, later: slot.later.filter(({ token }) => token > candidate.token) };
}

/** Describes a slot for listings, using its holder or its first candidate. */
export function storedLease(resource: ResourceKey, slot: Slot, nowMs: number): StoredLease | undefined {
  if (slot.kind === 'shared') return undefined;
  const holder = slot.kind === 'held' ? slot.holder : slot.candidates[0];
  if (holder === undefined || slot.expiresAtMs <= nowMs) return undefined;
  const { hash, leaseId, sessionId, clientName, ttlMs, value, terms, token, grantedAtWallMs } = holder;
  const remainingMs = slot.expiresAtMs - nowMs;
  const lease = { hash, leaseId, sessionId, clientName, ttlMs, value, token, grantedAtWallMs, resource, remainingMs };
  return terms === undefined ? lease : { ...lease, terms };
}

/** Builds the record of a new lease. `terms` are the opaque settings of a unary (sessionless) lock. */
export function recordOf(grantee: Grantee, token: bigint, grantedAtWallMs: number): LeaseRecord {
  const { hash, leaseId, sessionId, clientName, ttlMs, value } = grantee;
  const record = { hash, leaseId, sessionId, clientName, ttlMs, value, token, grantedAtWallMs, coverMs: ttlMs };
  return grantee.terms === undefined ? record : { ...record, terms: grantee.terms };
}

/** Returns the persisted form of a slot. */
export function durableOf(slot: Slot): DurableResource | undefined {
  if (slot.kind === 'recovered') {
    const [holder, ...planned] = slot.candidates;
    return holder && { holder, planned };
  }
  if (slot.kind === 'shared') return { holder: slot.holder, planned: NO_RECORDS };
  const { holder, later, plan } = slot;
  const alone = later.length + plan.length === 0;
  return { holder, planned: alone ? NO_RECORDS : [...later, ...plan.map(({ record }) => record)] };
}

export function proves(record: LeaseRecord, proof: { readonly hash: Hash; readonly token: bigint }): boolean {
  return record.hash === proof.hash && record.token === proof.token;
}

/** Whether the lease was released but is kept for its minimum hold time, without a session. */
export function isOwnerless({ sessionId }: LeaseRecord): boolean {
  return sessionId === '';
}

/** Whether a release matches the record: by secret hash, and by token if the client sent one. */
export function releases(request: ReleaseEntry, record: LeaseRecord): boolean {
  return request.hashes.includes(record.hash) && (request.token ?? record.token) === record.token;
}

/**
 * Builds the result of a successful hand-off. `previous` is `gone` if the old lease had expired. `wanted` means that
 * another server waits for the resource, which cannot happen with this store.
 */
export function handedOff({ holder, durableAfter }: HeldSlot, previous: 'released' | 'gone'): Step<HandOffAnswer> {
  return { answer: { kind: 'granted', token: holder.token, previous, wanted: false }, durableAfter };
}

/** Whether both the lease id and the secret hash match. */
export function isSameLease(record: LeaseRecord, grantee: Grantee): boolean {
  return record.hash === grantee.hash && record.leaseId === grantee.leaseId;
}

/** Whether the lease id or the secret hash matches. The record may have an older secret. */
export function sharesIdOrHash(record: LeaseRecord, grantee: Grantee): boolean {
  return record.hash === grantee.hash || record.leaseId === grantee.leaseId;
}

export function matchesGrantee(record: LeaseRecord, grantee: Grantee): boolean {
  return (
    record.hash === grantee.hash &&
    record.leaseId === grantee.leaseId &&
    record.sessionId === grantee.sessionId &&
    record.clientName === grantee.clientName &&
    record.ttlMs === grantee.ttlMs
  );
}

export function describe(holder: LeaseRecord, wallMs: number): StoredHolder {
  const heldMs = Math.max(0, wallMs - holder.grantedAtWallMs);
  return { leaseId: holder.leaseId, clientName: holder.clientName, heldMs, value: holder.value };
}
