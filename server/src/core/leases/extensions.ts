import { type CoreContext, storeUnavailable } from '../core-context.js';
import { printable } from '../failure.js';
import type { ExtendedFrame, HeartbeatFrame, HeldListFrame } from '../frames.js';
import type { LeaseRequest, Resource, Session } from '../model/lease-request.js';
import type { Attachment } from '../model/session.js';
import { type Anchor, anchoredValidity } from '../model/validity.js';
import type { ExtendAnswer, Timer } from '../ports/index.js';
import { repeatMoveAnnouncement } from '../sessions/move-announcements.js';
import type { Resumption } from '../sessions/resumption.js';
import { adviseFasterServer, planSignOfLife, reportStoreOutage } from '../sessions/store-outage.js';
import type { LeaseEnds } from './lease-ends.js';

/** The `Heartbeat` or `Extend` frame that triggered an extension. */
interface Trigger {
  readonly session: Session;
  readonly attachment: Attachment;
  /** The client frame from which the new validity counts. */
  readonly anchor: Anchor;
  readonly frameId: number;
}

/** The store's answers so far for the leases that one heartbeat extends. */
interface Round {
  readonly sinceMs: number;
  pending: number;
  renewed: number;
  /** The ids of the renewed requests, by their new validity in milliseconds. */
  readonly byDuration: Map<number, number[]>;
  signOfLife?: Timer;
}

/**
 * Extends a session's leases, on heartbeats and on explicit request. A heartbeat carries a count and a hash of the
 * leases that the client believes it holds (its held set). The heartbeat extends nothing unless they match the server's
 * record, which avoids keeping alive a lease that the client has forgotten. An `Attachment` is the session's current
 * stream.
 */
export class Extensions {
  constructor(
    private readonly ctx: CoreContext,
    private readonly leaseEnds: LeaseEnds,
    private readonly resumption: Resumption,
  ) {}

  /** Compares the client's held set with the server's, extends the leases that are due, and then answers. */
  onHeartbeat(session: Session, attachment: Attachment, frame: HeartbeatFrame): void {
    // A push is a numbered frame that reports a grant or a loss. `pushSeen` is the last one that the client processed.
    if (frame.pushSeen > attachment.held.lastPush) {
      this.ctx.fail(session, frame.id, {
        reason: 'FIELD_INVALID',
        message: `heartbeat.push_seen is ${frame.pushSeen}, but the last push sent was ${attachment.held.lastPush}`,
        field: 'heartbeat.push_seen',
        value: String(frame.pushSeen),
        limit: String(attachment.held.lastPush),
      });
      return;
    }
    const verdict = attachment.held.compare(frame.pushSeen, frame.heldCount, frame.heldHash);
    if (verdict === 'differs') {
      this.#askForList(session, attachment, frame);
      return;
    }
    // `unadopted` leases were resumed after a reconnect, and the store has not confirmed them yet.
    let needsRenewal = session.unadopted.size > 0;
    let isAtRisk = false;
    repeatMoveAnnouncement(this.ctx, session, attachment);
    this.resumption.retryUnadopted(session);
    const trigger = { session, attachment, anchor: attachment.anchor, frameId: frame.id };
    const round: Round = { sinceMs: this.ctx.nowMs(), pending: 0, renewed: 0, byDuration: new Map() };
    if (verdict === 'agrees' && attachment.listAwaitedFor === undefined) {
      const nextHeartbeatMs = this.ctx.nowMs() + session.heartbeatIntervalMs(this.ctx.settings);
      for (const request of session.renewals.due(nextHeartbeatMs)) {
        const isOver = request.durationFrom(this.ctx.nowMs()) === 0;
        const extendable =
          request.state === 'held' && !request.manualExtension && !request.abandoned && !isOver && !isRevoked(request);
        // `isSeen`: the client has acknowledged the grant.
        if (!extendable || !attachment.held.isSeen(request.id)) continue;
        needsRenewal = true;
        isAtRisk ||= request.deadlines.clientMs - this.ctx.nowMs() <= request.ttlMs / 3;
        if (!request.extending) this.#extendDue(request, trigger, round);
      }
    }
    reportStoreOutage(this.ctx, session, attachment, { needsRenewal, isAtRisk });
    if (round.pending > 0) round.signOfLife = planSignOfLife(this.ctx, session, attachment);
    this.#answerIfDone(trigger, round);
  }

  /** Extends one lease in response to an `Extend` frame. */
  extendNow(session: Session, attachment: Attachment, requestId: number, frameId: number): void {
    const request = session.requests.get(requestId);
    if (request?.state === 'adopting' || request?.state === 'unadopted') {
      this.ctx.fail(session, frameId, storeUnavailable('the resumed lease is not confirmed yet; retry'));
      return;
    }
    if (request?.state !== 'held' || request.abandoned) {
      this.#failLost(session, frameId, requestId);
      return;
    }
    if (isRevoked(request)) {
      const message = 'lease revoked: an operator revoked the lease, so it cannot be extended; finish and release it';
      this.ctx.fail(session, frameId, { reason: 'ORDER_REFUSED', message });
      return;
    }
    const trigger = { session, attachment, anchor: attachment.anchor, frameId };
    this.#extend(request, trigger.anchor, (answer, durationMs) => {
      if (answer === 'lost') this.#failLost(session, frameId, requestId);
      else if (answer === 'unknown') {
        this.ctx.fail(session, frameId, storeUnavailable('the extension was not confirmed'));
      } else if (durationMs === undefined) this.#answer(trigger, 0, []);
      else this.#answer(trigger, 1, [{ durationMs, requestIds: [requestId] }]);
    });
  }

  /**
   * Reconciles the held sets after a mismatch. A lease that the client omits is no longer extended, but is not freed
   * either: that takes an explicit release. A listed lease that the server does not know is reported as lost.
   */
  onHeldList(session: Session, attachment: Attachment, frame: HeldListFrame): void {
    const awaited = attachment.listAwaitedFor;
    if (awaited === undefined || awaited.heartbeatId !== frame.heartbeatId) return;
    for (const id of frame.requestIds) {
      if (awaited.listed.size < this.ctx.settings.limits.maxRequestsPerSession) awaited.listed.add(id);
    }
    if (!frame.last) return;
    attachment.listAwaitedFor = undefined;
    for (const requestId of attachment.held.keepOnly(awaited.listed, awaited.pushSeen)) {
      const request = session.requests.get(requestId);
      if (request?.state === 'held') request.abandoned = true;
    }
    for (const requestId of awaited.listed) {
      const state = session.requests.get(requestId)?.state;
      if (state === 'held' || state === 'adopting' || state === 'unadopted' || state === 'releasing') continue;
      const push = attachment.held.nextPush();
      session.send({ kind: 'lost', id: 0, requestId, reason: 'expired', push });
    }
    // The sets cannot match until the client has processed these losses, so comparison is suspended until then.
    attachment.held.unsettleUntilNow();
  }

  /** Asks the client to list its leases. If a list is already awaited, answers the heartbeat without extending. */
  #askForList(session: Session, attachment: Attachment, frame: HeartbeatFrame): void {
    if (attachment.listAwaitedFor === undefined) {
      attachment.listAwaitedFor = { heartbeatId: frame.id, pushSeen: frame.pushSeen, listed: new Set() };
      this.ctx.telemetry.event({ kind: 'held_set_differs', sessionId: session.id });
      session.send({ kind: 'held_list_requested', id: frame.id });
      return;
    }
    session.send({ kind: 'extended', id: frame.id, anchor: 0, groups: [], heartbeatIntervalMs: 0 });
  }

  #extendDue(request: LeaseRequest, trigger: Trigger, round: Round): void {
    round.pending += 1;
    this.#extend(request, trigger.anchor, (_, durationMs) => {
      round.pending -= 1;
      if (durationMs !== undefined) {
        round.renewed += 1;
        round.byDuration.getOrInsert(durationMs, []).push(request.id);
      }
      this.#answerIfDone(trigger, round);
    });
  }

  /**
   * Extends a lease in the store. `done` receives the client's new validity if the lease was renewed and is still held.
   */
  #extend(
    request: LeaseRequest,
    anchor: Anchor,
    done: (answer: ExtendAnswer, durationMs: number | undefined) => void,
  ): void {
    const { hash } = request;
    // After a concurrent adoption or revocation the old hash is gone, but the lease may not be.
    const hasNewHash = (): boolean => request.hash !== hash || isRevoked(request);
    request.extending = true;
    const finish = (stored: ExtendAnswer, calledAtMs: number, lost: Resource | undefined): void => {
      this.ctx.recordStoreStatus(stored === 'unknown' ? 'an extension was not confirmed' : undefined);
      const answer = stored === 'lost' && hasNewHash() ? 'unknown' : stored;
      request.extending = false;
      // A lease that was released or has lapsed meanwhile must not be revived (S4).
      const isHeld = request.state === 'held';
      if (isHeld && answer === 'lost') this.leaseEnds.onDisplaced(request, lost);
      done(answer, isHeld && answer === 'renewed' ? this.#recordRenewal(request, anchor, calledAtMs) : undefined);
    };
    this.ctx.store.extendAll(request, request.durationFrom(this.ctx.nowMs()), (stored, calledAtMs, lost) => {
      const wasAdopted = request.earlierHashes.length > 0;
      if (stored === 'lost' && wasAdopted && request.state === 'held' && !hasNewHash()) {
        this.#adoptAgain(request, (answer, atMs) => finish(answer, atMs, lost));
      } else finish(stored, calledAtMs, lost);
    });
  }

  /**
   * Extends a lease under any of its hashes, and moves it to the newest. A failover can undo an adoption, and leave the
   * lease under an earlier hash. docs/internals/protocol.md explains why this revives no lease that has ended.
   */
  #adoptAgain(request: LeaseRequest, done: (answer: ExtendAnswer, calledAtMs: number) => void): void {
    const entry = {
      claims: request.claims(),
      presented: [...request.earlierHashes, request.hash],
      token: request.heldLease().token,
      grantee: request.adopter(this.ctx.nowMs()),
    };
    this.ctx.store.adopt(entry, ({ kind }, calledAtMs) => done(kind === 'adopted' ? 'renewed' : kind, calledAtMs));
  }

  /** Records a successful extension and returns the validity for the client. */
  #recordRenewal(request: LeaseRequest, anchor: Anchor, calledAtMs: number): number {
    const durationMs = request.durationFrom(calledAtMs);
    const { validity, deadlines } = anchoredValidity(this.ctx.settings, anchor, calledAtMs, durationMs);
    this.ctx.recordRenewal(request, deadlines, calledAtMs);
    return validity.durationMs;
  }

  /** Sends one `Extended` frame per heartbeat, once the store has answered for every lease. */
  #answerIfDone(trigger: Trigger, { sinceMs, pending, renewed, byDuration, signOfLife }: Round): void {
    if (pending > 0) return;
    signOfLife?.cancel();
    const groups = Array.from(byDuration, ([durationMs, requestIds]) => ({ durationMs, requestIds }));
    this.#answer(trigger, renewed, groups);
    const { session, attachment } = trigger;
    if (session.attachment === attachment) adviseFasterServer(this.ctx, session, attachment, renewed, sinceMs);
  }

  #answer({ session, attachment, anchor, frameId }: Trigger, renewed: number, groups: ExtendedFrame['groups']): void {
    if (session.attachment !== attachment) return;
    const intervalMs = session.heartbeatIntervalMs(this.ctx.settings);
    const changed = intervalMs !== attachment.sentIntervalMs;
    attachment.sentIntervalMs = intervalMs;
    if (renewed > 0) this.ctx.telemetry.extended(renewed);
    attachment.port.send({
      kind: 'extended',
      id: frameId,
      anchor: renewed > 0 ? anchor.frameId : 0,
      groups,
      heartbeatIntervalMs: changed ? intervalMs : 0,
    });
  }

  #failLost(session: Session, frameId: number, requestId: number): void {
    this.ctx.fail(session, frameId, {
      reason: 'LEASE_LOST',
      message: `lease lost: request ${requestId} holds no lease in this session`,
      field: 'extend.request_id',
      value: printable(String(requestId)),
    });
  }
}

function isRevoked({ revokedUntilMs }: LeaseRequest): boolean {
  return revokedUntilMs !== undefined;
}
