import { Grants } from '../acquire/grants.js';
import type { RequestFactory } from '../acquire/request-factory.js';
import type { Scheduler } from '../acquire/scheduler.js';
import type { CoreContext } from '../core-context.js';
import type { ResumeEntry, ResumeFrame } from '../frames.js';
import type { LeaseEnds } from '../leases/lease-ends.js';
import type { Revocations } from '../leases/revocations.js';
import type { LeaseRequest, Resource, Session } from '../model/lease-request.js';
import type { Attachment } from '../model/session.js';
import { anchoredValidity } from '../model/validity.js';
import type { AdoptAnswer, AdoptEntry } from '../ports.js';
import { MovedRequests } from './moved-requests.js';
import { ResumeReply } from './resume-reply.js';

type HeldEntry = Extract<ResumeEntry, { claim: 'held' }>;
type OpenEntry = Extract<ResumeEntry, { claim: 'open' }>;

/** An adoption that was overtaken by another resume says nothing about the newest secret. */
const STALE_ADOPTION: AdoptAnswer = { kind: 'unknown', message: 'the session resumed again meanwhile' };

/** Resumes a session after a reconnect: adopts its leases, requeues its waiters and releases everything unlisted. */
export class Resumption {
  readonly #ctx: CoreContext;
  readonly #scheduler: Scheduler;
  readonly #leaseEnds: LeaseEnds;
  readonly #requests: RequestFactory;
  readonly #grants: Grants;
  readonly #moved: MovedRequests;
  readonly #revocations: Pick<Revocations, 'notify' | 'onAdopted' | 'onResumed'>;

  constructor(
    ctx: CoreContext,
    scheduler: Scheduler,
    leaseEnds: LeaseEnds,
    requests: RequestFactory,
    revocations: Pick<Revocations, 'notify' | 'onAdopted' | 'onResumed'>,
  ) {
    this.#ctx = ctx;
    this.#revocations = revocations;
    this.#scheduler = scheduler;
    this.#leaseEnds = leaseEnds;
    this.#requests = requests;
    this.#grants = new Grants(ctx);
    this.#moved = new MovedRequests(ctx, scheduler, leaseEnds, requests);
  }

  /** Handles one `Resume` frame. After the last one, releases everything that the client did not list. */
  resume(session: Session, attachment: Attachment, frame: ResumeFrame): void {
    const reply = new ResumeReply(session, attachment, frame, this.#ctx.settings);
    for (const entry of frame.entries) {
      attachment.resuming?.add(entry.requestId);
      attachment.unlisted.listed(entry);
      this.#resumeEntry(reply, entry);
    }
    reply.allRead();
    if (!frame.last) return;
    const listed = attachment.resuming;
    attachment.resuming = undefined;
    this.#leaseEnds.releaseUnlisted(session, attachment, listed);
    for (const request of session.requests.values()) {
      if (request.state === 'waiting') this.#scheduler.pumpAll(request);
    }
    this.#scheduler.deadlocks.onResumed(session);
  }

  /** Asks the store again for leases whose adoption it could not decide. */
  retryUnadopted(session: Session): void {
    const { attachment } = session;
    if (attachment === undefined) return;
    for (const request of [...session.unadopted]) {
      const { anchor } = attachment;
      this.#adopt(request, (answer, calledAtMs) => {
        if (answer.kind === 'lost' && !request.hasEnded) this.#leaseEnds.onDisplaced(request);
        if (answer.kind !== 'adopted' || session.attachment !== attachment) return;
        const timing = anchoredValidity(this.#ctx.settings, anchor, calledAtMs, request.durationFrom(calledAtMs));
        request.raiseDeadlines(timing.deadlines);
        const groups = [{ durationMs: timing.validity.durationMs, requestIds: [request.id] }];
        session.send({ kind: 'extended', id: 0, anchor: anchor.frameId, groups, heartbeatIntervalMs: 0 });
      });
    }
  }

  #resumeEntry(reply: ResumeReply, entry: ResumeEntry): void {
    const failure = this.#requests.check(entry.request);
    if (failure !== undefined) {
      if (entry.claim === 'open') this.#ctx.fail(reply.session, entry.requestId, failure);
      else reply.result({ requestId: entry.requestId, outcome: 'lost' });
      return;
    }
    switch (entry.claim) {
      case 'held':
        this.#resumeHeld(reply, entry);
        return;
      case 'open':
        this.#resumeOpen(reply, entry);
        this.#moved.onListedOpen(reply.session, entry);
        return;
      case 'given_up':
        this.#moved.giveUp(reply, entry);
        return;
    }
  }

  #resumeHeld(reply: ResumeReply, entry: HeldEntry): void {
    this.#moved.forgetOutdated(reply.session, entry);
    const known = reply.session.requests.get(entry.requestId);
    if (known !== undefined && !isAdoptable(known, entry)) {
      reply.result({ requestId: entry.requestId, outcome: 'lost' });
      return;
    }
    if (known === undefined && this.#requests.checkSessionLimit(reply.session) !== undefined) {
      reply.result({ requestId: entry.requestId, outcome: 'lost' });
      return;
    }
    const request = known ?? this.#requests.create(reply.session, entry.requestId, entry.request);
    request.hash = entry.request.hash;
    request.earlierHashes = entry.request.earlierHashes;
    request.leaseId = entry.leaseId;
    const heldMs = Math.min(entry.heldMs ?? 0, this.#ctx.clock.wallMs());
    request.heldSinceMs ??= this.#ctx.nowMs() - heldMs;
    request.lease ??= {
      leaseId: entry.leaseId,
      token: entry.token,
      grantedAtMs: this.#ctx.nowMs() - heldMs,
      grantedAtWallMs: this.#ctx.clock.wallMs() - heldMs,
    };
    this.#revocations.onResumed(request);
    if (request.state === 'adopting') {
      // The adoption in flight uses an older secret, so another one must follow.
      request.adoptWhenGranted = true;
      reply.addHeld(request);
      reply.result({ requestId: entry.requestId, outcome: 'unknown' });
      return;
    }
    this.#adopt(request, (answer, calledAtMs) => this.#reportAdoption(reply, request, answer, calledAtMs));
  }

  /** Moves the stored lease to the newest secret and records the outcome. `done` must notify the client. */
  #adopt(request: LeaseRequest, done: (answer: AdoptAnswer, calledAtMs: number) => void): void {
    const { places } = request;
    request.transitionTo('adopting');
    request.adoptWhenGranted = false;
    for (const { resource } of places) {
      resource.forgetUnadopted(request);
      resource.beginCall(request);
      resource.claimant = request;
    }
    const entry = {
      claims: request.claims(),
      presented: request.allHashes(),
      token: request.heldLease().token,
      grantee: request.adopter(this.#ctx.nowMs()),
    };
    this.#adoptInStore(request, entry, (answer, calledAtMs) => {
      this.#ctx.telemetry.resumed(answer.kind);
      this.#ctx.recordStoreStatus(answer.kind === 'unknown' ? answer.message : undefined);
      for (const { resource } of places) if (resource.claimant === request) resource.claimant = undefined;
      if (request.hasEnded) {
        this.#releaseAbandoned(request, answer);
        done({ kind: 'lost' }, calledAtMs);
        return;
      }
      for (const { resource } of places) {
        if (answer.kind === 'adopted') this.#displaceOthers(request, resource, answer.token);
        resource.endCall(request);
      }
      const settled = request.adoptWhenGranted ? STALE_ADOPTION : answer;
      this.#settle(request, settled, calledAtMs);
      this.#revocations.onResumed(request);
      done(settled, calledAtMs);
      this.#revocations.onAdopted(request);
      this.#scheduler.onAdoptionSettled(request);
      this.#dropIfGraceOver(request);
      if (request.isCancelled && !request.hasEnded) {
        request.isCancelled = false;
        this.#leaseEnds.releaseRequest(request, 'closed');
      }
    });
  }

  /**
   * Answers arrive in any order, so the lease is lost if this server sees its successor while the call is in flight.
   */
  #adoptInStore(
    request: LeaseRequest,
    entry: AdoptEntry,
    done: (answer: AdoptAnswer, calledAtMs: number) => void,
  ): void {
    const current = request.places.filter(({ resource }) => !resource.isSuperseded(entry.token, request));
    this.#ctx.store.adopt(entry, (answer, calledAtMs) => {
      const isOvertaken = current.some(({ resource }) => resource.isSuperseded(entry.token, request));
      done(isOvertaken ? { kind: 'lost' } : answer, calledAtMs);
    });
  }

  /** The request that presents the secret and the token owns the lease, whichever session or request had it before. */
  #displaceOthers(request: LeaseRequest, resource: Resource, token: bigint): void {
    for (const other of resource.conflictingHolders(request, token)) this.#leaseEnds.onDisplaced(other, resource);
  }

  #settle(request: LeaseRequest, answer: AdoptAnswer, calledAtMs: number): void {
    switch (answer.kind) {
      case 'adopted':
        for (const { resource } of request.places) resource.recordAdoptedToken(answer.token, request);
        this.#grants.hold(request, answer.token, calledAtMs);
        return;
      case 'unknown':
        request.transitionTo('unadopted');
        return;
      case 'lost':
        return;
    }
  }

  /** Drops an unconfirmed lease once its session's grace period has ended, because no heartbeat will retry it. */
  #dropIfGraceOver(request: LeaseRequest): void {
    const { attachment, grace } = request.session;
    if (request.state !== 'unadopted' || attachment !== undefined || grace.index >= 0) return;
    this.#leaseEnds.remove(request, 'expired');
  }

  /** Releases an adopted lease whose request ended during the store call. */
  #releaseAbandoned(request: LeaseRequest, answer: AdoptAnswer): void {
    for (const place of request.places) {
      const { resource } = place;
      const done = (): void => {
        resource.endCall(request);
        this.#scheduler.retry(resource);
      };
      // A unary caller may have got this lease from another server, so only its explicit release frees it.
      if (answer.kind === 'lost' || request.session.isUnary) done();
      else {
        this.#ctx.store.release(place.releaseEntry(request.allHashes(), request.heldLease().token), done);
      }
    }
  }

  #reportAdoption(reply: ResumeReply, request: LeaseRequest, answer: AdoptAnswer, calledAtMs: number): void {
    const requestId = request.id;
    switch (answer.kind) {
      case 'adopted': {
        const { settings } = this.#ctx;
        const { validity, deadlines } = anchoredValidity(
          settings,
          reply.anchor,
          calledAtMs,
          request.durationFrom(calledAtMs),
        );
        if (reply.session.attachment === reply.attachment) request.raiseDeadlines(deadlines);
        reply.addHeld(request);
        reply.result({ requestId, outcome: 'held', validity });
        this.#revocations.notify(request);
        return;
      }
      case 'lost':
        if (!request.hasEnded) this.#leaseEnds.remove(request, 'displaced');
        reply.result({ requestId, outcome: 'lost' });
        return;
      case 'unknown':
        reply.addHeld(request);
        reply.result({ requestId, outcome: 'unknown' });
        return;
    }
  }

  #resumeOpen(reply: ResumeReply, entry: OpenEntry): void {
    const { session } = reply;
    const known = session.requests.get(entry.requestId);
    if (known === undefined) {
      const keys = this.#requests.resourceKeys(session, entry.request);
      const refusal =
        this.#requests.checkPermission(session, keys, entry.request.value) ??
        this.#requests.checkSemaphoreLimit(keys, entry.request) ??
        this.#requests.checkSessionLimit(session) ??
        this.#requests.checkQueueLimit(keys) ??
        session.quota.checkAcquire(entry.request);
      if (refusal !== undefined) this.#ctx.fail(session, entry.requestId, refusal);
      else this.#enqueue(session, entry);
      return;
    }
    known.hash = entry.request.hash;
    known.earlierHashes = entry.request.earlierHashes;
    switch (known.state) {
      case 'waiting':
        this.#scheduler.resumeWait(known, entry.request.waitMs);
        return;
      case 'attempting':
        known.adoptWhenGranted = true;
        known.isCancelled = false;
        this.#scheduler.resumeWait(known, entry.request.waitMs);
        return;
      case 'held':
        this.#grantAgain(reply, known, entry);
        return;
      case 'lapsed':
      case 'adopting':
      case 'unadopted':
      case 'releasing':
      case 'ended':
        this.#startOver(reply, known, entry);
        return;
    }
  }

  /** Adopts a grant that the client never received under the new secret, and sends it again. */
  #grantAgain(reply: ResumeReply, request: LeaseRequest, entry: OpenEntry): void {
    const { attachment, anchor, session } = reply;
    this.#adopt(request, (answer, calledAtMs) => {
      // A later resume has replaced the request, and the replacement gets the answer.
      if (request.hasEnded && session.requests.get(request.id) !== undefined) return;
      if (session.attachment !== attachment) {
        if (answer.kind === 'lost' && !request.hasEnded) this.#leaseEnds.remove(request, 'displaced');
      } else if (request.isCancelled) {
        // A release or close before the answer cancels the request.
        session.send({ kind: 'denied', id: request.id, reason: 'cancelled', holder: undefined, position: 0 });
        if (answer.kind === 'lost' && !request.hasEnded) this.#leaseEnds.remove(request, 'displaced');
      } else if (answer.kind === 'adopted') {
        const timing = anchoredValidity(this.#ctx.settings, anchor, calledAtMs, request.durationFrom(calledAtMs));
        this.#grants.push(request, attachment, timing);
      } else {
        this.#startOver(reply, request, entry);
      }
    });
  }

  /** Releases a lease that can no longer be delivered, and queues its request again. */
  #startOver(reply: ResumeReply, known: LeaseRequest, entry: OpenEntry): void {
    reply.session.requests.delete(known.id);
    if (known.state === 'adopting') this.#leaseEnds.remove(known, 'displaced');
    else this.#leaseEnds.releaseRequest(known, 'expired');
    this.#enqueue(reply.session, entry);
  }

  /**
   * Queues a resumed request. Even a non-waiting one waits briefly, because it cannot be served until the resume ends.
   */
  #enqueue(session: Session, { request, requestId }: OpenEntry): void {
    const waitMs = Math.max(1, request.waitMs);
    this.#scheduler.enqueue(this.#requests.create(session, requestId, { ...request, waitMs }));
  }
}

/** Whether a known request can be what the client says it holds. A lapsed lease has been lost for good (S4). */
function isAdoptable(known: LeaseRequest, entry: HeldEntry): boolean {
  const adoptable = known.state === 'held' || known.state === 'unadopted' || known.state === 'adopting';
  return adoptable && known.lease?.token === entry.token;
}
