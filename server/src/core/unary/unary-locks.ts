import { checkAcquire, checkName, checkNamespace, checkUse, MAX_LABEL_BYTES } from '../acquire/request-check.js';
import type { RequestFactory } from '../acquire/request-factory.js';
import type { Scheduler } from '../acquire/scheduler.js';
import type { CoreContext } from '../core-context.js';
import { type Failure, KEY_RETIRED } from '../failure.js';
import type { Adoptions } from '../leases/adoptions.js';
import type { LeaseEnds } from '../leases/lease-ends.js';
import type { LeaseRequest } from '../model/lease-request.js';
import type { WaitQueues } from '../queues/wait-queues.js';
import type { HolderTerms } from './holder-terms.js';
import { KeyAcquisitions } from './key-acquisitions.js';
import { KeyExtensions } from './key-extensions.js';
import { KeyMoves, type Move } from './key-moves.js';
import { KeyOwners } from './key-owners.js';
import { KeyReleases } from './key-releases.js';
import { LOST } from './lock-failures.js';
import { OwnGrants } from './own-grants.js';
import { StoredLocks } from './stored-locks.js';
import { Takeovers } from './takeovers.js';
import type {
  AcquireTerms,
  HeldLock,
  Outcome,
  ReleaseOutcome,
  StillWaiting,
  UnaryLock,
  UnaryRequestFields,
  WaitingCall,
} from './unary-lock.js';

/** The components that unary locks share with sessions. */
export interface SharedParts {
  readonly requests: RequestFactory;
  readonly scheduler: Scheduler;
  readonly waiting: WaitQueues;
  readonly leaseEnds: LeaseEnds;
  readonly adoptions: Adoptions;
}

export type UnaryLocksApi = Pick<UnaryLocks, 'check' | 'acquire' | 'extend' | 'move' | 'release' | 'isWaiting'>;

/**
 * The entry point for unary locks: leases that are acquired, extended and released by single calls, without a session.
 * The caller proves ownership with a random lock key, and any call may reach any server, late or twice. See
 * docs/internals/unary-locks.md.
 */
export class UnaryLocks {
  readonly owners: KeyOwners;
  readonly #acquisitions: KeyAcquisitions;
  readonly #extensions: KeyExtensions;
  readonly #moves: KeyMoves;
  readonly #releases: KeyReleases;
  readonly #grants: OwnGrants;

  constructor(
    private readonly ctx: CoreContext,
    { adoptions, leaseEnds, requests, scheduler, waiting }: SharedParts,
  ) {
    const owners = new KeyOwners(ctx, requests);
    // Reads for extensions and releases (`stored`) go ahead of all other reads (`searches`).
    const stored = new StoredLocks(ctx, { isUrgent: true });
    const searches = new StoredLocks(ctx, { isUrgent: false });
    const grants = new OwnGrants(ctx, owners, searches, leaseEnds);
    this.#releases = new KeyReleases(ctx, owners, stored, leaseEnds, scheduler.minimumHold);
    const { released } = this.#releases;
    const takeovers = new Takeovers(ctx, owners, released, adoptions, leaseEnds);
    const extensions = new KeyExtensions(ctx, owners, stored, adoptions, scheduler.adoptionCalls, leaseEnds, takeovers);
    const parts = { owners, stored: searches, extensions, grants, released, scheduler, waiting, leaseEnds };
    this.#acquisitions = new KeyAcquisitions(ctx, parts);
    this.#extensions = extensions;
    this.#moves = new KeyMoves(ctx, { owners, stored, extensions, releases: this.#releases, takeovers });
    this.#grants = grants;
    this.owners = owners;
  }

  /** Validates a request. A failure uses the field names of the session protocol. */
  check(namespace: string, asked: UnaryRequestFields): Failure | undefined {
    const { store } = this.ctx.ports;
    return (
      checkName('open.namespace', namespace, MAX_LABEL_BYTES) ??
      checkNamespace(namespace, store.capabilities.onlyNamespace) ??
      checkAcquire(asked, this.ctx.settings.limits) ??
      (asked.isShared || asked.permit ? checkUse(asked, store) : undefined)
    );
  }

  /** Acquires the lock, or extends it if the key already holds it. */
  async acquire(lock: UnaryLock, terms: AcquireTerms, call: WaitingCall): Promise<Outcome<HeldLock | StillWaiting>> {
    this.#runOverdue(lock);
    const result = await this.#acquisitions.acquire(lock, terms, call);
    // A `Release` of the key may have arrived during the call.
    return this.#isReleased(lock) ? { failure: KEY_RETIRED } : result;
  }

  /** Restarts the TTL. The terms of the `caller` apply only if the store has none for the lease. */
  async extend(lock: UnaryLock, caller: HolderTerms): Promise<Outcome<HeldLock>> {
    this.#runOverdue(lock);
    const result = this.#isReleased(lock) ? undefined : await this.#extensions.extend(lock, caller, 'extend');
    return result === undefined || this.#isReleased(lock) ? { failure: LOST } : result;
  }

  /** Moves a lease to a new key, and restarts its TTL. Of several moves from one key, at most one succeeds. */
  async move(move: Move, caller: HolderTerms): Promise<Outcome<HeldLock>> {
    const { from, to } = move;
    for (const lock of [from, to]) this.#runOverdue(lock);
    const result = this.#isReleased(to) ? undefined : await this.#moves.move(move, caller);
    return result === undefined || this.#isReleased(to) ? { failure: LOST } : result;
  }

  /** Releases the lease, or cancels the wait for it, and retires the key, so that a delayed `Acquire` fails. */
  release(lock: UnaryLock, isLost = false): Promise<ReleaseOutcome> {
    this.#acquisitions.paused.forget(lock.id);
    this.#acquisitions.queued.release(lock.id);
    return this.#releases.release(lock, isLost);
  }

  /** Whether the key was told to repeat its `Acquire`. */
  isWaiting({ id }: UnaryLock): boolean {
    return this.#acquisitions.paused.get(id) !== undefined;
  }

  /** Handles the server deadline of a lease on a shared store. */
  onDeadline(request: LeaseRequest): void {
    void this.#grants.onDeadline(request);
  }

  /** Ends the waiting calls, so that their callers continue at another server. */
  drain(): void {
    for (const { calls, request } of [...this.owners.values()]) {
      if (request.waitMs > 0) for (const call of [...calls]) call.pause();
    }
  }

  /** After a stall, a call may be read before the timers fire. It must not revive an expired lease. */
  #runOverdue({ id }: UnaryLock): void {
    const owner = this.owners.get(id);
    this.ctx.timers.runDue(owner === undefined ? [] : [owner.request]);
  }

  #isReleased({ id }: UnaryLock): boolean {
    return this.#releases.released.has(id);
  }
}
