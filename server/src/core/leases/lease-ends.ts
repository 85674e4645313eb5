import type { Scheduler } from '../acquire/scheduler.js';
import type { CoreContext } from '../core-context.js';
import type { PastLease } from '../diagnostics/lease-history.js';
import { reportGroupEnd } from '../diagnostics/lock-groups.js';
import type { LostReason, ReleasedOutcome } from '../frames.js';
import { invariant } from '../invariant.js';
import {
  type LeaseRequest,
  NO_LISTENERS,
  type ReleaseListener,
  type Resource,
  type Session,
  toLoggedLease,
} from '../model/lease-request.js';
import { isPending } from '../model/request-state.js';
import type { Attachment } from '../model/session.js';
import { queueKey, sealedHash } from '../names.js';
import type { LeaseEnd, ReleaseAnswer, ReleaseEntry } from '../ports/index.js';
import { Deadline } from '../structures/timer-queue.js';

/** How long a server waits for the announcement of a move, which the store's answers can overtake. */
const ANNOUNCEMENT_MS = 3_000;

/**
 * Ends leases: by release, expiry, revocation or displacement (the store no longer has the lease), or together with
 * their session. A lease that its client has lost is `lapsed` until the store's record is gone too.
 */
export class LeaseEnds {
  constructor(
    private readonly ctx: CoreContext,
    private readonly scheduler: Scheduler,
  ) {}

  /** Handles a `Release` frame. The client may not know yet that the request was granted. */
  release(session: Session, requestId: number, frameId: number, isLost = false): void {
    const request = session.requests.get(requestId);
    // `held` is the set of leases with which the client's heartbeats are compared.
    session.attachment?.held.released(requestId);
    if (request !== undefined && isLost) request.isLostToHolder = true;
    const answer = (outcome: ReleasedOutcome): void => {
      // This answer tells the holder of a loss that neither side had noticed.
      if (outcome === 'expired' && request?.hasMoved === false) request.isLostToHolder = true;
      session.send({ kind: 'released', id: frameId, outcome });
    };
    if (request === undefined) answer('expired');
    else this.releaseRequest(request, 'released', answer);
  }

  /** Releases a lease, or cancels a waiter, for its client. Calls the listener with the result. */
  releaseRequest(request: LeaseRequest, end: LeaseEnd, listener?: ReleaseListener): void {
    const { releaseListeners: others } = request;
    if (listener !== undefined) request.releaseListeners = others.length === 0 ? [listener] : [...others, listener];
    switch (request.state) {
      case 'waiting':
      case 'acquiring':
        if (end === 'released') request.gaveUpAtMs = this.ctx.nowMs();
        this.#answer(request, 'released');
        this.scheduler.cancel(request);
        return;
      case 'adopting':
        request.defer({ isCancelled: true });
        return;
      case 'held':
      case 'lapsed':
      case 'unadopted': {
        const ended = request.state === 'lapsed' ? 'expired' : end;
        const done = (answer: ReleaseAnswer): void => this.#onFreed(request, ended, answer);
        // A unary caller retries by itself.
        if (request.owner.rules.isUnary) this.scheduler.releases.free(request, done);
        else this.scheduler.releases.freeWithRetries(request, done);
        return;
      }
      case 'releasing':
      case 'ended':
        return;
    }
  }

  /** Expires a lease that was not renewed. The client has stopped relying on it; the store frees it a little later. */
  lapse(request: LeaseRequest): void {
    invariant(this.ctx.nowMs() >= request.deadlines.serverMs, 'S3', 'a lease lapsed before its deadline');
    request.transitionTo('lapsed');
    this.#notifyLost(request, 'expired');
    this.ctx.timers.set(request.deadline, request.deadlines.storeMs);
    this.ctx.marks.addAll(request);
  }

  /**
   * Ends a lease that the store no longer has, and notifies the client once. `from` is the lost resource, if known. The
   * lease's other resources then stay taken until the holder releases them or their records expire.
   */
  onDisplaced(request: LeaseRequest, from?: Resource): void {
    if (from !== undefined && request.isMultiResource) {
      this.#loseResource(request, from);
      return;
    }
    if (request.state === 'lapsed') {
      this.remove(request, 'expired');
      return;
    }
    this.#notifyLost(request, 'displaced');
    this.remove(request, 'displaced');
  }

  /** Removes a lease that has no record left in the store, or that another server monitors. Sends no `Lost` frame. */
  remove(request: LeaseRequest, end: 'expired' | 'displaced' | 'released' | 'moved'): void {
    this.#answer(request, 'expired');
    this.#finish(request, end);
    for (const { resource } of request.places) this.ctx.onFreed(resource);
    request.owner.settle();
  }

  /** Ends a lease at once for an operator. The client may still rely on it, so only fencing tokens protect the data. */
  revokeNow(request: LeaseRequest): void {
    if (request.state === 'held') this.#notifyLost(request, 'revoked');
    if (request.state !== 'held' && request.state !== 'lapsed') return;
    request.transitionTo('lapsed');
    this.scheduler.releases.free(request, (answer) => this.#onFreed(request, 'revoked', answer));
  }

  #loseResource(request: LeaseRequest, lost: Resource): void {
    const wasHeld = request.state !== 'lapsed';
    request.places = request.places.filter(({ resource }) => resource !== lost);
    lost.removeHolder(request);
    request.transitionTo('lapsed');
    if (wasHeld) this.#notifyLost(request, 'displaced');
    this.ctx.timers.set(request.deadline, Math.max(request.deadlines.storeMs, this.ctx.nowMs()));
    this.ctx.onFreed(lost);
    this.ctx.marks.addAll(request);
  }

  /** Releases the grants from before a restart that the client never received. Their requests keep their places. */
  releaseUndelivered(session: Session, { undelivered }: Attachment): void {
    for (const { requestId, lease } of undelivered.found) {
      const request = session.requests.get(requestId);
      if (request?.places.some(({ resource }) => resource.key === queueKey(lease.resource))) {
        this.scheduler.restorePlace(request, lease.token);
      }
      this.freeStored({ ...lease, hashes: [lease.hash] });
    }
  }

  /** Releases a stored lease that has no request at this server. */
  freeStored(
    { foundToken, hashes: known, mode, resource, retires, token }: ReleaseEntry,
    done?: (answer: ReleaseAnswer) => void,
  ): void {
    // The lease may have been revoked meanwhile. It is then stored under its `sealedHash`, which no secret matches.
    const hashes = token === undefined ? [...known, ...known.map(sealedHash)] : known;
    this.ctx.store.release(
      { resource, hashes, token, foundToken, ...(mode && { mode }), ...(retires && { retires }) },
      (answer) => {
        done?.(answer);
        this.ctx.onKeyFreed(resource);
      },
    );
  }

  /** Releases or cancels all requests of a session, except those for which `keep` returns true. */
  releaseAll(session: Session, keep: (request: LeaseRequest) => boolean = () => false): void {
    const all = session.requests.values().filter((request) => !keep(request));
    for (const { id } of all) session.attachment?.held.released(id);
    const waiting = all.filter(isPending);
    for (const request of waiting) this.#answer(request, 'released');
    this.scheduler.cancelAll(waiting);
    for (const request of all) this.releaseRequest(request, 'closed');
  }

  /** Cancels a disconnected session's waiters when its grace period ends. Its leases expire by themselves. */
  onGraceExpired(session: Session): void {
    const all = session.requests.values();
    this.scheduler.cancelAll(all);
    for (const request of all) {
      const hasRunOut = !request.hasMoved && this.ctx.nowMs() >= request.deadlines.serverMs;
      request.isLostToHolder ||= request.state === 'unadopted' && hasRunOut;
      if (request.state === 'unadopted') this.remove(request, 'expired');
    }
    this.ctx.settleSession(session);
  }

  #onFreed(request: LeaseRequest, end: LeaseEnd, answer: ReleaseAnswer): void {
    if (request.state === 'ended') return;
    this.#answer(request, answer === 'gone' ? 'expired' : answer);
    const hasVanished = request.isLostToHolder && answer === 'gone' && this.ctx.nowMs() < request.deadlines.serverMs;
    this.#finish(request, hasVanished && end === 'released' ? 'displaced' : end);
    request.owner.settle();
  }

  #answer(request: LeaseRequest, outcome: ReleasedOutcome): void {
    const listeners = request.releaseListeners;
    request.releaseListeners = NO_LISTENERS;
    for (const listener of listeners) listener(outcome);
  }

  /**
   * Decides how an end counts. Of the servers that have a record of a lost lease, all but one count it as moved. The
   * first row that matches applies. `isLostToHolder` means that the holder is known to have lost the lease, and
   * `hasMoved` that its client has continued at another server.
   *
   * | Cause                   | Condition                                                    | Counts as      |
   * |-------------------------|--------------------------------------------------------------|----------------|
   * | `released`, `closed`    | `isLostToHolder`                                             | `expired`, (1) |
   * | `released`, `closed`    |                                                              | the cause      |
   * | `revoked`, `moved`      |                                                              | the cause      |
   * | `expired`, `displaced`  | `hasMoved`, and not `isLostToHolder`                         | `moved`        |
   * | `expired`               | never adopted here, and no server acknowledged the move (2)  | `moved`        |
   * | `expired`, `displaced`  |                                                              | the cause      |
   *
   * 1. The row marked (2) then applies to it too. Before this table, `#onFreed` turns `released` into `displaced` if
   *    the holder had lost the lease and its record was gone before the server's deadline.
   * 2. Only on a store that servers share.
   */
  #classify(request: LeaseRequest, cause: LeaseEnd): LeaseEnd {
    const end = request.isLostToHolder && (cause === 'released' || cause === 'closed') ? 'expired' : cause;
    if (!isLoss(end)) return end;
    // A lease whose client has continued at another server ends only at this server, and does not count as lost.
    if (request.hasMoved && !request.isLostToHolder) return 'moved';
    // An outage that prevents an adoption can also hide the move. The lease then expires at its previous server.
    const isUnconfirmed = end === 'expired' && request.deadlines.serverMs === 0 && this.ctx.peers.isShared;
    const knownAtMs = this.ctx.sessions.get(request.owner.id)?.moveAcknowledgedAtMs ?? Number.NEGATIVE_INFINITY;
    return isUnconfirmed && knownAtMs < request.arrivedAtMs ? 'moved' : end;
  }

  #finish(request: LeaseRequest, cause: LeaseEnd): void {
    const { ctx } = this;
    for (const { resource } of request.places) resource.removeHolder(request);
    ctx.endRequest(request);
    if (request.lease === undefined) return;
    const nowMs = ctx.nowMs();
    const session = request.isDisplaced && ctx.peers.isShared ? ctx.sessions.get(request.owner.id) : undefined;
    if (session !== request.owner || session.recipient !== undefined || request.hasMoved) {
      this.#report(request, cause, nowMs);
      return;
    }
    // A client without a stream here may have released the lease at another server.
    session.unreportedEnds += 1;
    const report = new Deadline(session, () => {
      session.unreportedEnds -= 1;
      this.#report(request, cause, nowMs);
      session.settle();
    });
    ctx.timers.set(report, nowMs + ANNOUNCEMENT_MS);
  }

  /** Passes the end of a lease to the log, the metrics and the history. */
  #report(request: LeaseRequest, cause: LeaseEnd, endedAtMs: number): void {
    const end = this.#classify(request, cause);
    const lease = request.heldLease();
    if (isLoss(end) && (request.isDisplaced || request.isLostToHolder))
      this.#logLoss(request, request.isDisplaced ? 'displaced' : end);
    const heldMs = endedAtMs - lease.grantedAtMs;
    this.ctx.telemetry.leaseEnded(end, heldMs, Math.max(0, request.deadlines.clientMs - endedAtMs));
    reportGroupEnd(request, end, heldMs);
    if (end !== 'moved') this.ctx.recent.ended(request);
    const { owner } = request;
    const past: PastLease = {
      clientName: owner.clientName,
      identity: owner.identity,
      sessionId: owner.id,
      token: lease.token,
      use: request.use,
      slot: request.slots[0],
      grantedAtWallMs: lease.grantedAtWallMs,
      heldMs: Math.round(heldMs),
      // A revocation without `now` leaves the lease to be released or to expire.
      end: request.revokedUntilMs === undefined ? end : 'revoked',
    };
    for (const { resource } of request.places) this.ctx.history.add(resource.key, past);
    if (this.ctx.settings.logsLeases !== true) return;
    this.ctx.telemetry.event({ kind: 'lease_ended', end, heldMs, ...toLoggedLease(request, lease.token) });
  }

  #notifyLost(request: LeaseRequest, reason: LostReason): void {
    request.owner.notify(request, { kind: 'lost', reason });
    // A displacement is logged when it is counted: until then, it may turn out to be a release at another server.
    if (reason === 'displaced') request.isDisplaced = true;
    // Log no expiry if the client has moved, because the lease may live on at its new server.
    else if (reason === 'revoked' || !request.hasMoved) this.#logLoss(request, reason);
  }

  #logLoss(request: LeaseRequest, reason: LostReason): void {
    if (request.isLossLogged) return;
    request.isLossLogged = true;
    const { askedAtMs, owner, renewedAtMs } = request;
    const { grantedAtMs, leaseId, token } = request.heldLease();
    const resource = request.resource.key;
    const { id: sessionId, clientName, identity } = owner;
    // The `anchor` is the client's latest frame. Without a stream, the last extension is the latest sign of life.
    const heardAtMs = owner.recipient?.anchor.receivedAtMs ?? Math.max(askedAtMs, renewedAtMs, grantedAtMs);
    const event = {
      kind: 'lease_lost' as const,
      sessionId,
      clientName,
      identity,
      leaseId,
      resource,
      token,
      reason,
      ttlMs: request.ttlMs,
      silentMs: this.ctx.nowMs() - heardAtMs,
    };
    this.ctx.recent.lost(event, owner.detachedAtMs ?? heardAtMs);
    this.ctx.recent.lostLock(request, reason);
    this.ctx.telemetry.event(event);
  }
}

function isLoss(end: LeaseEnd): end is 'expired' | 'displaced' {
  return end === 'expired' || end === 'displaced';
}
