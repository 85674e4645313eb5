import { Grants } from '../acquire/grants.js';
import type { Scheduler } from '../acquire/scheduler.js';
import type { CoreContext } from '../core-context.js';
import type { LeaseRequest } from '../model/lease-request.js';
import { type Anchor, anchoredValidity, type GrantTiming } from '../model/validity.js';
import type { LeaseId } from '../names.js';
import type { AdoptAnswer } from '../ports/index.js';
import type { LeaseEnds } from './lease-ends.js';
import type { Revocations } from './revocations.js';

/** The result of an adoption, with the validity to send to the client. */
export type Adoption =
  { readonly kind: 'adopted'; readonly timing: GrantTiming } | { readonly kind: 'lost' | 'unknown' };

/** The client that presents a lease. */
export interface Adopter {
  /** The moment from which the validity counts; `undefined` for that of the store call. */
  readonly anchor: Anchor | undefined;
  /** Whether the client can still receive the result. */
  isListening(): boolean;
  /** Whether the adoption will be repeated if the store cannot confirm it. If not, the lease is dropped. */
  willRetry(): boolean;
  /** Tells the client, and ends a lease that is lost. */
  report(adoption: Adoption): void;
}

/** A lease as its client or the store describes it. */
export interface PresentedLease {
  readonly leaseId: LeaseId;
  readonly token: bigint;
  /** Time since the grant. */
  readonly heldMs?: number;
}

/**
 * Takes over a lease that another server, or this one before a restart or reconnect, has granted. The client presents
 * the lease's token and secrets, and the store moves the lease to the newest secret if it still has it (adoption). If
 * the store cannot tell, the request is `unadopted` until a retry decides.
 */
export class Adoptions {
  readonly #grants: Grants;

  constructor(
    private readonly ctx: CoreContext,
    private readonly scheduler: Scheduler,
    private readonly leaseEnds: LeaseEnds,
    private readonly revocations: Pick<Revocations, 'onAdopted' | 'onResumed'>,
  ) {
    this.#grants = new Grants(ctx);
  }

  /** Records which lease a request presents. Only `adopt` confirms that. */
  present(request: LeaseRequest, { heldMs: reportedMs = 0, leaseId, token }: PresentedLease): void {
    const [nowMs, wallMs] = [this.ctx.nowMs(), this.ctx.clock.wallMs()];
    // The cap keeps the grant's wall-clock time from becoming negative.
    const heldMs = Math.min(reportedMs, wallMs);
    request.leaseId = leaseId;
    request.heldSinceMs ??= nowMs - heldMs;
    request.lease ??= { leaseId, token, grantedAtMs: nowMs - heldMs, grantedAtWallMs: wallMs - heldMs };
    this.revocations.onResumed(request);
  }

  /**
   * Moves the stored lease to the newest secret, and makes the request its holder if the store confirms that.
   * `delivers` is set if the client has not received the grant yet; see `AdoptEntry`.
   */
  adopt(request: LeaseRequest, adopter: Adopter, delivers = false): void {
    const { places } = request;
    request.transitionTo('adopting');
    request.clearDeferred('isOutdated');
    for (const { resource } of places) {
      resource.forgetUnadopted(request);
      resource.adopter = request;
    }
    this.ctx.marks.addAll(request);
    // `presented` are the hashes under which the store may have the lease, and `grantee` is the new holder data.
    const entry = {
      claims: request.claims(),
      presented: request.allHashes(),
      token: request.heldLease().token,
      grantee: request.adopter(this.ctx.nowMs()),
      delivers,
    };
    this.scheduler.adoptionCalls.adopt(entry, request, (answer, calledAtMs) => {
      this.ctx.telemetry.resumed(answer.kind);
      for (const { resource } of places) if (resource.adopter === request) resource.adopter = undefined;
      if (request.hasEnded) {
        this.#releaseAbandoned(request, answer);
        adopter.report({ kind: 'lost' });
        return;
      }
      // `isOutdated`: the client resumed again during the call, so the answer says nothing about the newest secret.
      const isStale = request.deferred.isOutdated && request.state === 'adopting';
      this.#settle(request, adopter, isStale ? 'unknown' : answer.kind, calledAtMs);
    });
  }

  #settle(request: LeaseRequest, adopter: Adopter, kind: Adoption['kind'], calledAtMs: number): void {
    if (kind === 'adopted') this.#grants.hold(request, request.heldLease().token, calledAtMs);
    else if (kind === 'unknown') request.transitionTo('unadopted');
    this.revocations.onResumed(request);
    adopter.report(kind === 'adopted' ? this.#validate(request, adopter, calledAtMs) : { kind });
    this.revocations.onAdopted(request);
    if (request.state === 'held') this.scheduler.onAdopted(request);
    if (request.state === 'unadopted' && !adopter.willRetry()) this.leaseEnds.remove(request, 'expired');
    // The client released the lease during the store call.
    if (request.deferred.isCancelled && !request.hasEnded) {
      request.clearDeferred('isCancelled');
      this.leaseEnds.releaseRequest(request, 'closed');
    }
  }

  /** Computes the validity of an adopted lease, and records it if the client will receive it. */
  #validate(request: LeaseRequest, adopter: Adopter, calledAtMs: number): Adoption {
    const { anchor = { frameId: 0, receivedAtMs: calledAtMs } } = adopter;
    const timing = anchoredValidity(this.ctx.settings, anchor, calledAtMs, request.durationFrom(calledAtMs));
    if (adopter.isListening()) request.raiseDeadlines(timing.deadlines);
    return { kind: 'adopted', timing };
  }

  /** Releases an adopted lease whose request ended during the store call. */
  #releaseAbandoned(request: LeaseRequest, answer: AdoptAnswer): void {
    for (const place of request.places) {
      const { resource } = place;
      // A unary lock stays stored, because its caller may rely on it through another server.
      if (answer.kind === 'lost' || request.owner.rules.isUnary) {
        this.ctx.onFreed(resource);
        continue;
      }
      resource.beginCall(request);
      this.ctx.store.releaseAll(place.releaseEntries(request.allHashes(), request.heldLease().token), () => {
        resource.endCall(request);
        this.ctx.onFreed(resource);
      });
    }
  }
}
