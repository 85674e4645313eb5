import type { Granted } from '@holdfast/protocol';
import { type LossCause, UnavailableError } from '../errors.js';
import { abortMarginMs, maxStopMs, reserveMs } from '../timeline.js';
import type { SessionContext } from './context.js';
import { Deadline } from './deadline.js';
import type { SessionPorts } from './ports.js';
import { ReleaseWaits } from './release-waits.js';
import type { Releases } from './releases.js';
import {
  HeldLease,
  type LeaseState,
  type PendingExtension,
  type ReleaseResult,
  type SentRequest,
} from './request-state.js';
import type { UnobservedLosses } from './unobserved-losses.js';

export { abortMarginMs };

/** The tolerance for floating-point error in time comparisons. */
const ROUNDING_MS = 0.001;
/** Smaller wall clock jumps are ordinary adjustments. */
const WALL_TOLERANCE_MS = 1;

/**
 * Tracks the deadlines and states of a session's leases, and extends and releases them. The public `Lease` calls it.
 *
 * A deadline counts from the anchor: the frame, named in the server's reply, whose send time starts the validity. A
 * lease goes from `held` to `atRisk` when its extension is overdue, and to `lost` one abort margin before its deadline,
 * which gives the holder time to stop. The client releases a lost lease when the holder does, or at the deadline.
 *
 * A lease inherits from its acquire one reference that keeps the process alive. Every way of ending a lease must drop
 * that reference exactly once, with `ctx.disengage`.
 */
export class Leases {
  readonly releaseWaits: ReleaseWaits;
  /** Called when the last function or block under a lease has ended. */
  onWorkEnded: ((lease: HeldLease) => void) | undefined;
  /** The wall clock minus the monotonic clock, as last noted. A rise shows that the wall clock has jumped ahead. */
  #wallLeadMs: number;
  #hasWarnedOfMargin = false;

  constructor(
    private readonly ctx: SessionContext,
    private readonly releases: Releases,
    private readonly losses: UnobservedLosses,
    private readonly warn: SessionPorts['warn'],
  ) {
    this.releaseWaits = new ReleaseWaits(ctx);
    this.#wallLeadMs = ctx.clock.wallMs() - ctx.clock.nowMs();
  }

  get namespace(): string {
    return this.ctx.options.namespace || 'default';
  }

  /** Creates a lease from a grant. If the grant arrived too late to use, releases it and returns `undefined`. */
  begin(request: SentRequest, granted: Granted): HeldLease | undefined {
    const { clock, held, outbox, options, sendTimes } = this.ctx;
    const { validity } = granted;
    const anchor = validity && sendTimes.find(Number(validity.anchor));
    const deadline = anchor && new Deadline(anchor, validity.durationMs);
    const marginMs = abortMarginMs(granted.ttlMs, options.abortMarginMs);
    const leftMs = deadline === undefined ? 0 : deadline.remainingMs(clock);
    if (anchor === undefined || deadline === undefined || leftMs <= marginMs + ROUNDING_MS) {
      this.releases.release(request, granted.ttlMs);
      return undefined;
    }
    if (!request.spec.manualExtension) this.#checkMargin(marginMs, granted.ttlMs);
    // The grant was made between the sending of the anchor and now. After a move, a maximum hold must not end late, nor
    // a minimum hold early. A waiter's anchor can be a whole heartbeat interval older than its grant.
    const sinceMs = request.spec.holdLeastMs ? clock.nowMs() : anchor.monotonicMs;
    const lease = new HeldLease(request, granted.leaseId, granted.tokens, granted.ttlMs, marginMs, deadline, sinceMs);
    request.stage = { kind: 'held', lease };
    // Slots are the numbers of the granted semaphore permits.
    if (granted.slot !== undefined) request.slots = granted.slots?.indexes ?? [granted.slot];
    // `held` is the set of leases that heartbeats ask the server to extend.
    held.add(request.id, granted.leaseId, outbox.lastId);
    lease.state = this.#liveState(lease, leftMs);
    this.#schedule(lease, leftMs);
    return lease;
  }

  /** Applies an extension. A lost lease stays lost, even if the extension arrived in time but was read late. */
  raise(lease: HeldLease, anchorId: number, durationMs: number): void {
    const anchor = this.ctx.sendTimes.find(anchorId);
    if (anchor === undefined || !this.check(lease)) return;
    lease.deadline.raise(anchor, durationMs);
    lease.isCapped = durationMs < 0.75 * lease.ttlMs;
    const leftMs = lease.deadline.remainingMs(this.ctx.clock);
    const state = this.#liveState(lease, leftMs);
    const changed = state !== lease.state;
    lease.state = state;
    if (changed) {
      this.#schedule(lease, leftMs);
      lease.listener?.(state, undefined);
    }
  }

  /** Marks a lease as revoked and notifies its holder. */
  revokeRequested(lease: HeldLease): void {
    if (lease.isRevoked || !this.check(lease)) return;
    lease.isRevoked = true;
    lease.state = 'atRisk';
    this.#schedule(lease, lease.deadline.remainingMs(this.ctx.clock));
    lease.listener?.('atRisk', undefined);
  }

  /** Checks a lease against the clocks, without relying on timers, and returns whether it is valid. */
  check(lease: HeldLease): boolean {
    return this.#leftMs(lease) > 0;
  }

  /** Returns the remaining validity less the abort margin, or 0 for an ended lease. */
  remainingMs(lease: HeldLease): number {
    const leftMs = this.#leftMs(lease);
    return leftMs > 0 ? leftMs - lease.marginMs : 0;
  }

  /** Whether this session holds the lease with this id. */
  isOwn(leaseId: string): boolean {
    for (const { stage } of this.ctx.requests.values()) {
      if (stage.kind === 'held' && stage.lease.leaseId === leaseId) return true;
    }
    return false;
  }

  /** Updates a lease's state when its timer fires. */
  due(lease: HeldLease): void {
    if (!lease.isLive) {
      this.#releaseAtDeadline(lease);
      return;
    }
    const leftMs = this.#leftMs(lease);
    if (leftMs === 0) return;
    const state = this.#liveState(lease, leftMs);
    const changed = state !== lease.state;
    lease.state = state;
    this.#schedule(lease, leftMs);
    if (changed) lease.listener?.(state, undefined);
  }

  /** Rechecks all leases if the wall clock has jumped ahead, as it does after a suspend. */
  watchWallClock(): void {
    const { clock, requests } = this.ctx;
    const leadMs = clock.wallMs() - clock.nowMs();
    const ranAhead = leadMs - this.#wallLeadMs > WALL_TOLERANCE_MS;
    if (ranAhead || leadMs < this.#wallLeadMs) this.#wallLeadMs = leadMs;
    if (!ranAhead) return;
    for (const { stage } of requests.values()) if (stage.kind === 'held') this.due(stage.lease);
  }

  /** Handles a loss reported by the server. A single-resource lease then needs no release. */
  lost(lease: HeldLease, how: LossCause): void {
    const { request } = lease;
    this.ctx.held.remove(request.id, this.ctx.outbox.lastId);
    if (request.spec.names.length > 1) {
      // Keep the other resources locked until the deadline, because the holder may still be working.
      this.#releaseAtDeadline(lease);
    } else {
      this.releases.forget(request, 'expired');
      this.ctx.disengage();
    }
    if (lease.isLive) this.#end(lease, 'lost', how);
  }

  /** Releases a lease. Never rejects, and settles on the server's reply or at the deadline. */
  release(lease: HeldLease): Promise<ReleaseResult> {
    // `close` ended the lease while its holder was still working. Warn unless the holder notices.
    if (lease.how === 'closed') this.losses.reportSoon(lease);
    // `using` stops waiting for a function that ignores its signal. The lock must stay taken until that has ended.
    if (lease.how === 'closed' && lease.workCount > 0) return Promise.resolve({ outcome: 'unknown' });
    lease.release ??= this.#release(lease);
    return lease.release;
  }

  /** Requests an extension, which stays pending for as long as the lease is valid. */
  extend(lease: HeldLease, pending: PendingExtension): void {
    if (!this.check(lease)) {
      pending.failed(lease.error);
      return;
    }
    // An extension is already pending, and its reply will settle this call too.
    if (lease.extensions.length > 0) {
      lease.extensions = [...lease.extensions, pending];
      return;
    }
    lease.extensions = [pending];
    this.sendExtend(lease);
  }

  /** Sends a pending Extend if the lease is attached to the current stream. */
  sendExtend(lease: HeldLease): void {
    const { outbox, held, replies } = this.ctx;
    const { id } = lease.request;
    if (lease.extensions.length === 0 || !outbox.open || !held.has(id)) return;
    replies.set(outbox.send({ $case: 'extend', value: { requestId: BigInt(id) } }), { kind: 'extend', lease });
  }

  /** Settles the pending `extend` calls. `extended` is true if the reply included this lease. */
  extendAnswered(lease: HeldLease, extended: boolean, error?: Error): void {
    const pending = lease.extensions;
    lease.extensions = [];
    for (const { done, failed } of pending) {
      if (extended) done();
      else failed(error ?? new UnavailableError('the extension was not confirmed'));
    }
  }

  /** Releases the lost leases ahead of a Close frame, which cannot report a loss. */
  reportLosses(): void {
    for (const request of this.ctx.requests.values()) {
      if (request.isLost && request.stage.kind === 'held') this.releases.sendRelease(request);
    }
  }

  /** Ends a lease ahead of the Close frame, and releases it unless its work is running. */
  closeAlone(lease: HeldLease): void {
    if (lease.isLive) {
      this.ctx.alarms.clear(lease.request.alarm);
      this.#end(lease, 'released', 'closed');
    }
    if (lease.workCount === 0) lease.release ??= this.#release(lease);
  }

  /** Ends a lease because the client is closing. */
  closed(lease: HeldLease, result: Promise<ReleaseResult>): void {
    this.ctx.disengage();
    this.ctx.alarms.clear(lease.request.alarm);
    // The session's Close frame releases the lease, so the request only waits for the session to end.
    const { sinceMs: heldSinceMs } = lease;
    lease.request.stage = { kind: 'givenUp', ended: undefined, heldSinceMs, forgetAtMs: Number.POSITIVE_INFINITY };
    lease.release ??= result;
    if (lease.isLive) this.#end(lease, 'released', 'closed');
  }

  #checkMargin(marginMs: number, ttlMs: number): void {
    if (marginMs <= maxStopMs(ttlMs) || this.#hasWarnedOfMargin) return;
    this.#hasWarnedOfMargin = true;
    this.warn?.(
      'HOLDFAST_ABORT_MARGIN',
      `abortMarginMs too long for failover: a lease with a TTL of ${ttlMs} ms can be lost before the client has left ` +
        `a frozen server; use at most ${Math.floor(maxStopMs(ttlMs))}, or a longer TTL`,
    );
  }

  #release(lease: HeldLease): Promise<ReleaseResult> {
    const { request, ttlMs } = lease;
    const isHeld = (): boolean => request.stage.kind === 'held' && this.ctx.requests.has(request.id);
    const leftMs =
      lease.how === 'closed' && isHeld() ? lease.deadline.remainingMs(this.ctx.clock) : this.#leftMs(lease);
    if (leftMs <= 0) {
      // Already lost. The holder has now stopped, so there is no need to wait for the deadline.
      if (isHeld()) this.#releaseLost(lease);
      return Promise.resolve(this.losses.releasedLate(lease));
    }
    const result = new Promise<ReleaseResult>((resolve) => {
      this.releases.release(request, ttlMs, leftMs, (outcome) => {
        this.ctx.disengage();
        resolve(outcome === 'expired' ? this.losses.releasedLate(lease) : { outcome });
      });
    });
    if (lease.isLive) this.#end(lease, 'released', 'released');
    return result;
  }

  /** Returns the time until the deadline. Within the abort margin, marks the lease as lost and returns 0. */
  #leftMs(lease: HeldLease): number {
    if (!lease.isLive) return 0;
    const leftMs = lease.deadline.remainingMs(this.ctx.clock);
    if (leftMs > lease.marginMs + ROUNDING_MS) return leftMs;
    this.#lose(lease, 'deadline');
    return 0;
  }

  #lose(lease: HeldLease, how: LossCause): void {
    this.#releaseAtDeadline(lease);
    this.#end(lease, 'lost', how);
  }

  /** Releases a lost lease, but not before its deadline, because the holder may still be working. */
  #releaseAtDeadline(lease: HeldLease): void {
    lease.request.isLost = true;
    const leftMs = lease.deadline.remainingMs(this.ctx.clock);
    if (leftMs > 0) this.ctx.alarms.set(lease.request.alarm, this.ctx.clock.nowMs() + leftMs + ROUNDING_MS);
    else this.#releaseLost(lease);
  }

  #releaseLost(lease: HeldLease): void {
    this.releases.release(lease.request, lease.ttlMs);
    this.ctx.disengage();
  }

  /** Sets the final state and notifies the holder. Call this last, because the listener may re-enter. */
  #end(lease: HeldLease, state: LeaseState, how: LossCause): void {
    lease.state = state;
    lease.how = how;
    const wasRenewable = !lease.isRevoked && !lease.request.spec.manualExtension;
    const hasRunOut = how === 'deadline' || (how === 'expired' && lease.deadline.remainingMs(this.ctx.clock) <= 0);
    if (hasRunOut && wasRenewable) lease.stall = this.ctx.alarms.stalls.explainLoss(lease.ttlMs);
    if (state === 'lost') this.losses.lost(lease);
    if (lease.extensions.length > 0) this.extendAnswered(lease, false, lease.error);
    lease.listener?.(state, how === 'released' ? undefined : lease.error);
  }

  #liveState(lease: HeldLease, leftMs: number): LeaseState {
    return lease.isRevoked || leftMs <= this.#riskMs(lease) + ROUNDING_MS ? 'atRisk' : 'held';
  }

  /**
   * Returns the remaining time at which a lease becomes at risk: a third of the TTL, or earlier if the extension due at
   * half the TTL is one heartbeat late.
   */
  #riskMs({ ttlMs, request }: HeldLease): number {
    const thirdMs = reserveMs(ttlMs);
    return request.spec.manualExtension ? thirdMs : Math.max(thirdMs, ttlMs / 2 - this.ctx.intervalMs);
  }

  /** Schedules the next state change of a live lease. */
  #schedule(lease: HeldLease, leftMs: number): void {
    const { alarms, clock } = this.ctx;
    const thresholdMs = lease.state === 'held' ? this.#riskMs(lease) : lease.marginMs;
    alarms.set(lease.request.alarm, clock.nowMs() + leftMs - thresholdMs);
  }
}
