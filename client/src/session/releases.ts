import type { SessionContext } from './context.js';
import type { ReleaseOutcome, SentRequest, Stage } from './request-state.js';
import { afterReading } from './timeout.js';

/**
 * Releases a session's leases and cancels its pending requests. Either way the request enters the stage `givenUp`, in
 * which the session reports it again after each reconnection, until a server confirms its end or one TTL has passed.
 * A lease whose TTL ends during an outage stays for one more resume.
 */
export class Releases {
  constructor(private readonly ctx: SessionContext) {}

  /** Cancels a pending request. */
  cancel(request: SentRequest): void {
    this.#giveUp(request, request.spec.ttlMs ?? this.ctx.defaultTtlMs, 0, undefined);
    const { outbox } = this.ctx;
    if (outbox.open) outbox.send({ $case: 'cancel', value: { requestId: BigInt(request.id) } });
  }

  /**
   * Releases a lease. Calls `ended` once, within `answerWithinMs`. The release is repeated on each new stream until it
   * is confirmed, or for one TTL, after which the lease has expired.
   */
  release(
    request: SentRequest,
    ttlMs: number,
    answerWithinMs = 0,
    ended: ((outcome: ReleaseOutcome) => void) | undefined = undefined,
  ): void {
    const { held, outbox } = this.ctx;
    held.remove(request.id, outbox.lastId);
    this.#giveUp(request, ttlMs, answerWithinMs, ended);
    this.sendRelease(request);
  }

  /** Sends a Release, if there is a stream. */
  sendRelease(request: SentRequest): void {
    const { outbox, replies } = this.ctx;
    if (!outbox.open) return;
    const requestId = BigInt(request.id);
    const value = request.isLost ? { requestId, lost: true } : { requestId };
    request.releaseId = outbox.send({ $case: 'release', value });
    replies.set(request.releaseId, { kind: 'release', request });
  }

  /** Releases a late grant for a request that is no longer tracked. */
  releaseUnknown(requestId: number): void {
    this.ctx.outbox.send({ $case: 'release', value: { requestId: BigInt(requestId) } });
  }

  /**
   * Reports a server's answer to a release. After `unknown`, the server may never reach its store again, so the request
   * stays listed for the next one. The limit on such requests keeps a resume within the server's limit on entries.
   */
  answered(request: SentRequest, outcome: ReleaseOutcome): void {
    const { requests, unconfirmed } = this.ctx;
    const { stage } = request;
    if (stage.kind !== 'givenUp' || requests.get(request.id) !== request) return;
    // A lease that `close` has ended has no `forgetAtMs`.
    if (outcome === 'unknown' && this.#hasRoomFor(request) && Number.isFinite(stage.forgetAtMs)) {
      unconfirmed.add(request);
      this.#reportUnknown(request, stage);
    } else this.forget(request, outcome);
  }

  /** Stops tracking a request and reports the outcome of its release. */
  forget(request: SentRequest, outcome: ReleaseOutcome): void {
    const { alarms, requests, unconfirmed } = this.ctx;
    alarms.clear(request.alarm);
    if (unconfirmed.size > 0) unconfirmed.delete(request);
    requests.delete(request.id);
    if (request.stage.kind === 'givenUp') request.stage.ended?.(outcome);
  }

  /** Times out a release or cancellation, after reading any reply that has already arrived. */
  due(request: SentRequest): void {
    afterReading(this.ctx.clock, () => this.#unanswered(request));
  }

  #unanswered(request: SentRequest): void {
    const { clock, outbox, requests, unconfirmed } = this.ctx;
    const { stage } = request;
    if (stage.kind !== 'givenUp' || requests.get(request.id) !== request) return;
    if (clock.nowMs() < stage.forgetAtMs) this.#reportUnknown(request, stage);
    else if (!outbox.open && stage.heldSinceMs !== undefined && this.#hasRoomFor(request)) {
      // The embedded store restores a lease for a whole TTL at a restart, so the next resume must still release it.
      unconfirmed.add(request);
      request.stage = { ...stage, ended: undefined };
      stage.ended?.('unknown');
    } else this.forget(request, 'unknown');
  }

  #hasRoomFor(request: SentRequest): boolean {
    const { limits, unconfirmed } = this.ctx;
    return unconfirmed.has(request) || unconfirmed.size < (limits?.maxRequestsPerSession ?? 0) / 2;
  }

  /** Ends the caller's wait. The request stays tracked until `forgetAtMs`. */
  #reportUnknown(request: SentRequest, stage: Extract<Stage, { kind: 'givenUp' }>): void {
    request.stage = { ...stage, ended: undefined };
    this.ctx.alarms.set(request.alarm, stage.forgetAtMs);
    stage.ended?.('unknown');
  }

  #giveUp(
    request: SentRequest,
    ttlMs: number,
    answerWithinMs: number,
    ended: ((outcome: ReleaseOutcome) => void) | undefined,
  ): void {
    const nowMs = this.ctx.clock.nowMs();
    const forgetAtMs = nowMs + Math.max(ttlMs, answerWithinMs);
    const heldSinceMs = request.stage.kind === 'held' ? request.stage.lease.sinceMs : undefined;
    request.stage = { kind: 'givenUp', ended, heldSinceMs, forgetAtMs };
    this.ctx.alarms.set(request.alarm, ended === undefined ? forgetAtMs : nowMs + Math.max(0, answerWithinMs));
  }
}
