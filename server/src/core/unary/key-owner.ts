import type { LeaseRequest, Owner, Resource } from '../model/lease-request.js';
import { KEY_RULES, type Notice, type Presence, type Recipient } from '../model/owner.js';
import type { Quota } from '../model/quotas.js';
import type { Anchor } from '../model/validity.js';
import type { SessionId } from '../names.js';
import type { Deadline } from '../structures/timer-queue.js';
import type { HolderTerms } from './holder-terms.js';
import type { UnaryLock } from './unary-lock.js';

/** An open `Acquire` call. */
export interface OpenCall {
  readonly deadlineMs: number;
  answer(notice: Notice): void;
  /** Ends the call without an answer. */
  pause(): void;
}

/** What a key's owner needs from its server. */
export interface KeyHost {
  nowMs(): number;
  onEnded(owner: KeyOwner): void;
}

/**
 * Stands in for a session as the owner of one unary lock, whose caller has only a lock key and makes single calls.
 * Passes the scheduler's answer to the key's open `Acquire` calls. Exists from the arrival of the request at this
 * server to the end of its lease.
 */
export class KeyOwner implements Owner, Recipient {
  readonly rules = KEY_RULES;
  readonly id: SessionId;
  readonly namespace: string;
  readonly clientName: string;
  readonly identity: string;
  readonly detachedAtMs = undefined;
  /** A caller never counts as silent, because each call has its own deadline. */
  readonly silentAtMs = Number.POSITIVE_INFINITY;
  /** The resources whose queues passed over this key while it had no open call. */
  readonly skippedAt = new Set<Resource>();
  /** A retry may arrive while an earlier call is open. All calls get the same answer. */
  readonly calls = new Set<OpenCall>();
  /** Until this time the caller is expected to repeat its call, and later waiters do not pass it. */
  expectedUntilMs = Number.NEGATIVE_INFINITY;
  /** Fires when the caller is no longer expected, and again when its request is dropped. */
  absence: Deadline<KeyOwner> | undefined;
  /** Called when the store has answered the request's grant call. */
  onStoreAnswer: (() => void) | undefined;
  /** Set right after construction. */
  request!: LeaseRequest;

  constructor(
    readonly lock: UnaryLock,
    readonly terms: HolderTerms,
    readonly quota: Quota,
    private readonly host: KeyHost,
  ) {
    this.id = lock.id;
    this.namespace = lock.namespace;
    this.identity = lock.identity;
    this.clientName = terms.clientName;
  }

  /** A lease that vanishes before its deadline was released at another server. Count it as moved, not as lost. */
  get movedAtMs(): number {
    const { deadlines, isUnaryOnSharedStore, lease } = this.request;
    const nowMs = this.host.nowMs();
    return isUnaryOnSharedStore && lease && nowMs < deadlines.serverMs ? nowMs : Number.NEGATIVE_INFINITY;
  }

  /** Where a grant can be delivered: to this owner, but only while a call is open. */
  get recipient(): Recipient | undefined {
    return this.calls.size === 0 ? undefined : this;
  }

  /** A validity counts from now. Each call converts it to one that counts from its own arrival. */
  get anchor(): Anchor {
    return { frameId: 0, receivedAtMs: this.host.nowMs() };
  }

  /** The latest deadline of the open calls. */
  get listensUntilMs(): number {
    let latestMs = Number.NEGATIVE_INFINITY;
    for (const { deadlineMs } of this.calls) latestMs = Math.max(latestMs, deadlineMs);
    return latestMs;
  }

  presence(nowMs: number): Presence {
    if (this.calls.size > 0 && nowMs <= this.listensUntilMs) return 'listening';
    return nowMs < this.expectedUntilMs ? 'expected' : 'absent';
  }

  mayHaveMoved(): boolean {
    return this.calls.size === 0;
  }

  /** Called after each change of the request's state. */
  track({ hasEnded, state }: LeaseRequest): void {
    if (state !== 'acquiring') {
      this.onStoreAnswer?.();
      this.onStoreAnswer = undefined;
    }
    if (hasEnded) this.host.onEnded(this);
  }

  notify(_request: LeaseRequest, notice: Notice): void {
    if (notice.kind !== 'granted' && notice.kind !== 'denied' && notice.kind !== 'failed') return;
    for (const call of [...this.calls]) call.answer(notice);
  }

  settle(): void {
    // The owner ends with its request.
  }
}
