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
import type { SharedLeases } from './shared-leases.js';
import { AT_ONCE, type Step } from './step.js';

/**
 * A nomination: a waiter that is persisted in advance as a likely next holder, so that the hand-off need not wait for
 * the disk. Its token is already assigned, but it grants nothing until the holder hands off to it.
 */
export interface Nominee {
  readonly record: LeaseRecord;
  /** The commit that persists the nomination. */
  readonly durableAfter: number;
}

/** Shared empty arrays, which save an allocation for most resources. */
export const NO_NOMINEES: readonly Nominee[] = [];
export const NO_RECORDS: readonly LeaseRecord[] = [];

/** A resource whose holder is known: this process granted the lease, or the client proved it after a restart. */
export interface HeldRow {
  readonly kind: 'held';
  readonly holder: LeaseRecord;
  /** Monotonic time. Mutable, so that an extension does not allocate a new row. */
  expiresAtMs: number;
  /** The commit that persists the current holder. */
  readonly durableAfter: number;
  /** Nominees for the next hand-offs. Tokens ascend and exceed the holder's. */
  readonly nominees: readonly Nominee[];
  /** Possible holders from before a restart with greater tokens. One may still prove that it has succeeded `holder`. */
  readonly possibleSuccessors: readonly LeaseRecord[];
}

/** A resource loaded at startup, for which no client has proved ownership yet. */
export interface RecoveredRow {
  readonly kind: 'recovered';
  /**
   * The persisted holder, then its nominees, in token order. Hand-offs are persisted lazily, so any of them may have
   * been the last holder. Never empty.
   */
  readonly possibleHolders: readonly LeaseRecord[];
  /** Monotonic. */
  readonly expiresAtMs: number;
}

/** A resource held in shared mode. Each shared lease has its own row; this row blocks exclusive requests. */
export interface SharedRow {
  readonly kind: 'shared';
  /** A record that stands in for all the shared leases. No client can resume this record. */
  readonly holder: LeaseRecord;
  /** No earlier than the expiry of any shared lease. */
  readonly expiresAtMs: number;
  /** The row keys of the shared leases. */
  readonly leases: SharedLeases;
}

/** The embedded store's in-memory state of one locked resource. */
export type Row = HeldRow | RecoveredRow | SharedRow;

/** The greatest token that any lease of the row may have been granted. */
export function greatestGranted(row: Row): bigint {
  const granted = row.kind === 'recovered' ? row.possibleHolders : [row.holder];
  return granted.reduce((greatest, { token }) => (token > greatest ? token : greatest), 0n);
}

/** Makes one of the possible holders the holder. Those with lower tokens had their turn earlier, and are dropped. */
export function settle(row: RecoveredRow, holder: LeaseRecord): HeldRow {
  const possibleSuccessors = row.possibleHolders.filter(({ token }) => token > holder.token);
  return {
    kind: 'held',
    holder,
    expiresAtMs: row.expiresAtMs,
    durableAfter: AT_ONCE,
    nominees: [],
    possibleSuccessors,
  };
}

/** Builds the row of a persisted resource, locked for the longest TTL that any possible holder has had. */
export function recovered({ holder, nominees }: DurableResource, expiry: (ttlMs: number) => number): RecoveredRow {
  const possibleHolders = [holder, ...nominees];
  const expiresAtMs = expiry(Math.max(...possibleHolders.map(({ longestTtlMs }) => longestTtlMs)));
  return { kind: 'recovered', possibleHolders, expiresAtMs };
}

/** Returns the holder, or `undefined` if there are several possible holders. */
export function onlyHolder(row: Row): LeaseRecord | undefined {
  if (row.kind !== 'recovered') return row.holder;
  return row.possibleHolders.length === 1 ? row.possibleHolders[0] : undefined;
}

/**
 * Finds the lease that an adoption (a client moving its lease to a new secret) refers to. Returns the row with that
 * lease as its holder, or `undefined` if the request's hashes and token match no lease.
 *
 * A match in `possibleSuccessors` replaces the current holder. A client learns a token only from its grant, so the
 * match proves that the current holder had handed the lock on before the restart.
 */
export function adoptable(row: Row, request: AdoptEntry): HeldRow | undefined {
  // `presented` lists the hashes of the lease's earlier secrets. The new hash matches too, so that a retry succeeds.
  const shows = ({ hash, token }: LeaseRecord): boolean =>
    (request.presented.includes(hash) || hash === request.grantee.hash) && request.token === token;
  if (row.kind === 'shared') return undefined;
  if (row.kind === 'held' && shows(row.holder)) return row;
  const possibleHolders = row.kind === 'held' ? row.possibleSuccessors : row.possibleHolders;
  const proven = possibleHolders.find(shows);
  if (proven === undefined) return undefined;
  if (row.kind === 'recovered') return settle(row, proven);
  return {
    ...row,
    holder: proven,
    possibleSuccessors: row.possibleSuccessors.filter(({ token }) => token > proven.token),
  };
}

/** Describes a row for listings, using its holder or its first possible holder. */
export function storedLease(resource: ResourceKey, row: Row, nowMs: number): StoredLease | undefined {
  if (row.kind === 'shared') return undefined;
  const holder = row.kind === 'held' ? row.holder : row.possibleHolders[0];
  if (holder === undefined || row.expiresAtMs <= nowMs) return undefined;
  const { hash, leaseId, sessionId, clientName, ttlMs, value, terms, token, grantedAtWallMs } = holder;
  const remainingMs = row.expiresAtMs - nowMs;
  const lease = { hash, leaseId, sessionId, clientName, ttlMs, value, token, grantedAtWallMs, resource, remainingMs };
  return terms === undefined ? lease : { ...lease, terms };
}

/** Builds the record of a new lease. `terms` are the opaque settings of a unary (sessionless) lock. */
export function recordOf(grantee: Grantee, token: bigint, grantedAtWallMs: number): LeaseRecord {
  const { hash, leaseId, sessionId, clientName, ttlMs, value } = grantee;
  const record = { hash, leaseId, sessionId, clientName, ttlMs, value, token, grantedAtWallMs, longestTtlMs: ttlMs };
  return grantee.terms === undefined ? record : { ...record, terms: grantee.terms };
}

/** Returns the persisted form of a row. */
export function durableOf(row: Row): DurableResource | undefined {
  if (row.kind === 'recovered') {
    const [holder, ...nominees] = row.possibleHolders;
    return holder && { holder, nominees };
  }
  if (row.kind === 'shared') return { holder: row.holder, nominees: NO_RECORDS };
  const { holder, possibleSuccessors, nominees } = row;
  const alone = possibleSuccessors.length + nominees.length === 0;
  return { holder, nominees: alone ? NO_RECORDS : [...possibleSuccessors, ...nominees.map(({ record }) => record)] };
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
export function handedOff({ holder, durableAfter }: HeldRow, previous: 'released' | 'gone'): Step<HandOffAnswer> {
  return { answer: { kind: 'granted', token: holder.token, previous, wanted: false }, durableAfter };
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
