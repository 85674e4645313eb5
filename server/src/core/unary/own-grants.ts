import type { CoreContext } from '../core-context.js';
import type { Failure } from '../failure.js';
import { invariant } from '../invariant.js';
import type { LeaseEnds } from '../leases/lease-ends.js';
import { UNARY_LOCKS_FIELD } from '../limit-failures.js';
import type { LeaseRequest } from '../model/lease-request.js';
import { quotaField } from '../model/quotas.js';
import { KeyOwner } from './key-owner.js';
import type { KeyOwners } from './key-owners.js';
import type { StoredLocks } from './stored-locks.js';
import type { UnaryLock } from './unary-lock.js';

/** How many leases one refusal compares with the store. */
const MAX_CHECKED = 200;
/** How soon a lease is looked up again if the store could not tell, or is about to expire it. */
const RECHECK_MS = 250;

/**
 * Keeps this server's records of the unary locks that it granted or took over in line with a shared store. The caller
 * may extend or release such a lock at any other server. So a record serves only for hand-offs, limits and telemetry,
 * never blocks a name, and is compared with the store at its deadline and when it causes a refusal.
 *
 * A record has two deadlines. At `serverMs` the lease ends, unless another server has extended it. At `storeMs`, later
 * by the allowance for clock error, the store frees the name. No client's deadline is kept, because the caller may have
 * got a later one elsewhere. The store's answer decides what becomes of a `held` record:
 *
 * | The store has                        | When               | The record is                                       |
 * |--------------------------------------|--------------------|-----------------------------------------------------|
 * | no answer                            | at `serverMs`      | still held, and looked up again later               |
 * | the lease, for longer than `storeMs` | at `serverMs`      | still held, with the store's deadlines              |
 * | nothing, before `storeMs`            | at `serverMs`      | removed, and counted as released at another server  |
 * | anything else                        | at `serverMs`      | lapsed: counted as expired, and kept to `storeMs`   |
 * | nothing                              | at a limit         | removed, and counted as released at another server  |
 * | not this lease                       | at a caller's call | removed, and counted as displaced                   |
 */
export class OwnGrants {
  #isChecking = false;

  constructor(
    private readonly ctx: CoreContext,
    private readonly owners: KeyOwners,
    private readonly stored: StoredLocks,
    private readonly leaseEnds: LeaseEnds,
  ) {}

  /** Handles the server deadline of a lease, which another server may have extended. */
  async onDeadline(request: LeaseRequest): Promise<void> {
    const { ctx } = this;
    const { owner } = request;
    invariant(owner instanceof KeyOwner, 'S3', 'a lease with a stable hash belongs to no lock key');
    const found = await this.stored.find(owner.lock);
    const nowMs = ctx.nowMs();
    // During the read, the lease has ended, or a renewal has set its timer again.
    if (request.state !== 'held' || request.deadline.isPending) return;
    if (found.kind === 'unknown') {
      // The pause grows with the outage, so that the reads for many leases do not add to it.
      const pauseMs = Math.min(request.ttlMs, nowMs - request.deadlines.serverMs);
      ctx.timers.set(request.deadline, nowMs + Math.max(RECHECK_MS, pauseMs));
      return;
    }
    const isStored = found.kind === 'found' && found.token === request.lease?.token;
    // A record that clearly outlasts the expiry known here (`storeMs`) was extended at another server.
    if (isStored && found.readAtMs + found.remainingMs > request.deadlines.storeMs + RECHECK_MS) {
      const storeMs = found.readAtMs + found.remainingMs;
      // The store adds an allowance for clock error to each TTL. Without that allowance, this is the lease's end.
      const serverMs =
        found.readAtMs + (found.remainingMs - ctx.settings.clockMarginMs) / (1 + ctx.settings.clockRateDrift);
      ctx.recordRenewal(request, { clientMs: 0, serverMs, storeMs }, nowMs);
      return;
    }
    // It was released at another server, unless the store has had the time to expire it.
    if (found.kind === 'none' && nowMs < request.deadlines.storeMs) this.leaseEnds.remove(request, 'released');
    else this.leaseEnds.lapse(request);
  }

  /** Removes the record of a lease that a call has found lost, and frees its lock key for another request. */
  removeLost(owner: KeyOwner): void {
    const { request } = owner;
    this.owners.forget(owner);
    // On a shared store, release nothing: another server may have granted the key a new lease under the same hash.
    if (!request.isUnaryOnSharedStore) this.leaseEnds.releaseRequest(request, 'expired');
    else if (request.state === 'held' || request.state === 'lapsed') this.leaseEnds.remove(request, 'displaced');
  }

  /**
   * Runs when a limit has refused a new request. Leases that were released at other servers may still count here, so
   * this looks them up in the store and removes those that have ended. Resolves with true if a retry is worthwhile.
   */
  async removeEnded(lock: UnaryLock, { field }: Failure): Promise<boolean> {
    if (!this.ctx.peers.isShared || this.#isChecking) return false;
    const suspects: KeyOwner[] = [];
    for (const owner of this.#countedFor(lock, field)) {
      const isHeld = owner instanceof KeyOwner && owner.request.state === 'held';
      if (isHeld && suspects.push(owner) === MAX_CHECKED) break;
    }
    this.#isChecking = true;
    const removed = await Promise.all(
      suspects.map(async ({ lock: suspect, request }) => {
        const hasEnded = (await this.stored.find(suspect)).kind === 'none' && request.state === 'held';
        if (hasEnded) this.leaseEnds.remove(request, 'released');
        return hasEnded;
      }),
    );
    this.#isChecking = false;
    return removed.includes(true);
  }

  /** Yields the owners that count towards the limit that a failure names. */
  *#countedFor({ identity, resources: [first] }: UnaryLock, field: string | undefined): Generator<unknown> {
    if (field === 'acquire.permit.of' && first !== undefined) {
      for (const { owner } of this.ctx.resources.get(first)?.holders ?? []) yield owner;
    } else if (field === UNARY_LOCKS_FIELD) yield* this.owners.values();
    else if (field === quotaField('leases')) {
      for (const owner of this.owners.values()) if (owner.identity === identity) yield owner;
    }
  }
}
