import type { BoundedFields } from '../acquire/request-check.js';
import type { Failure } from '../failure.js';
import type { AcquireRequest } from '../frames.js';
import type { LockKind } from '../model/lock-kind.js';
import { type Hash, type LeaseId, type ResourceKey, type SessionId, slotKey } from '../names.js';
import type { HolderTerms } from './holder-terms.js';

/**
 * A unary lock: a lease that is acquired, extended and released by single calls, without a session. The caller proves
 * ownership with a random lock key, from which every server derives the same fields.
 */
export interface UnaryLock {
  /** Identifies the key without revealing it. Stored and shown as the lease's session id. */
  readonly id: SessionId;
  readonly identity: string;
  readonly namespace: string;
  readonly names: readonly string[];
  readonly use: LockKind;
  /** Sorted resource keys. For a permit, the key of the semaphore. */
  readonly resources: readonly ResourceKey[];
  /** Set for a permit; see `permitOwnerKey`. Only a shared store has a record under it. */
  readonly ownerKey: ResourceKey | undefined;
  /** The stable hash, under which a lease is stored once the caller may have received it. */
  readonly hash: Hash;
  /**
   * A shared store first grants under one of these, so that undoing a failed acquire cannot delete a delivered lease.
   */
  readonly provisionalHashes: readonly Hash[];
  /** The secret hash that the embedded store records with `id`. */
  readonly idHash: Hash;
  /**
   * Finds the same key's lock in another mode, or with another semaphore limit or weight, by one of its hashes. Returns
   * `unknown` if the caller may not search now.
   */
  otherUse(isStored: (hash: Hash) => boolean): UnaryLock | 'unknown' | undefined;
}

/** Returns every hash under which a lock's lease may be stored, unless it is revoked. */
export function hashesOf({ hash, provisionalHashes }: UnaryLock): readonly Hash[] {
  return [hash, ...provisionalHashes];
}

/** Returns the store keys of a lock's resources, or of these slots, in key order. */
export function keysOf({ resources }: UnaryLock, slots: readonly number[]): readonly ResourceKey[] {
  return slots.length === 0 ? resources : resources.flatMap((key) => slots.map((slot) => slotKey(key, slot))).sort();
}

export type UnaryRequestFields = BoundedFields & Pick<AcquireRequest, 'isShared' | 'permit'>;

export interface AcquireTerms extends HolderTerms {
  readonly waitMs: number;
  /** How long the caller says that it has waited in earlier calls. */
  readonly waitedMs?: number | undefined;
  readonly trace?: AcquireRequest['trace'];
}

/** Ends a waiting call early to free its HTTP/2 stream. Returns false instead if the call is about to be answered. */
export type YieldCall = () => boolean;

/** The `Acquire` call on whose behalf a request waits. */
export interface WaitingCall {
  /** The time left to answer. */
  readonly withinMs: number;
  /** Registers a listener for the cancellation of the call. */
  onGone(listener: () => void): void;
  /** Offers to end the wait early, until the returned function is called. */
  offerYield?(yieldCall: YieldCall): () => void;
}

/** A lease that is valid for `durationMs` after `fromMs` on this server's monotonic clock. */
export interface HeldLock {
  readonly leaseId: LeaseId;
  readonly token: bigint;
  /** The semaphore slots, in ascending order; none for a lock. */
  readonly slots: readonly number[];
  readonly fromMs: number;
  readonly durationMs: number;
  /** An operator has revoked the lease, so the validity is only what was left. */
  readonly isRevoked: boolean;
}

/** The wait continues in the caller's next call. */
export interface StillWaiting {
  /** 0 if the request is in no queue at the moment. */
  readonly position: number;
}

export type Outcome<Success> = { readonly failure: Failure } | Success;
export type ReleaseOutcome = 'released' | 'unknown';
