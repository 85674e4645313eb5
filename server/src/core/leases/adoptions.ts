import { Grants } from '../acquire/grants.js';
import type { Scheduler } from '../acquire/scheduler.js';
import type { CoreContext } from '../core-context.js';
import type { LeaseRequest, Resource } from '../model/lease-request.js';
import type { LeaseId } from '../names.js';
import type { AdoptAnswer, AdoptEntry } from '../ports.js';
import type { LeaseEnds } from './lease-ends.js';
import type { Revocations } from './revocations.js';

/** An adoption that was overtaken by another resume says nothing about the newest secret. */
const STALE_ADOPTION: AdoptAnswer = { kind: 'unknown', message: 'the session resumed again meanwhile' };

/** A lease as its client or the store describes it. */
export interface PresentedLease {
  readonly leaseId: LeaseId;
  readonly token: bigint;
  /** Time since the grant. */
  readonly heldMs?: number;
}

/** Takes over leases that another server, or this one before a restart or reconnect, has granted. */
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
    const heldMs = Math.min(reportedMs, wallMs);
    request.leaseId = leaseId;
    request.heldSinceMs ??= nowMs - heldMs;
    request.lease ??= { leaseId, token, grantedAtMs: nowMs - heldMs, grantedAtWallMs: wallMs - heldMs };
    this.revocations.onResumed(request);
  }

  /**
   * Moves the stored lease to the newest secret and records the outcome. `done` must notify the client. A lease that the
   * store could not confirm is kept only if `willRetry`.
   */
  adopt(
    request: LeaseRequest,
    done: (answer: AdoptAnswer, calledAtMs: number) => void,
    willRetry: () => boolean,
  ): void {
    const { places } = request;
    request.transitionTo('adopting');
    request.clearDeferred('isOutdated');
    for (const { resource } of places) {
      resource.forgetUnadopted(request);
      resource.beginCall(request);
      resource.adopter = request;
    }
    const entry = {
      claims: request.claims(),
      presented: request.allHashes(),
      token: request.heldLease().token,
      grantee: request.adopter(this.ctx.nowMs()),
    };
    this.#adoptInStore(request, entry, (answer, calledAtMs) => {
      this.ctx.telemetry.resumed(answer.kind);
      this.ctx.recordStoreStatus(answer.kind === 'unknown' ? answer.message : undefined);
      for (const { resource } of places) if (resource.adopter === request) resource.adopter = undefined;
      if (request.hasEnded) {
        this.#releaseAbandoned(request, answer);
        done({ kind: 'lost' }, calledAtMs);
        return;
      }
      this.#endCalls(request, answer);
      const settled = request.deferred.isOutdated ? STALE_ADOPTION : answer;
      this.#settle(request, settled, calledAtMs);
      this.revocations.onResumed(request);
      done(settled, calledAtMs);
      this.revocations.onAdopted(request);
      this.scheduler.onAdoptionSettled(request);
      if (request.state === 'unadopted' && !willRetry()) this.leaseEnds.remove(request, 'expired');
      if (request.deferred.isCancelled && !request.hasEnded) {
        request.clearDeferred('isCancelled');
        this.leaseEnds.releaseRequest(request, 'closed');
      }
    });
  }

  #endCalls(request: LeaseRequest, answer: AdoptAnswer): void {
    for (const { resource } of request.places) {
      if (answer.kind === 'adopted') this.#displaceOthers(request, resource, answer.token);
      resource.endCall(request);
    }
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
    this.ctx.store.adopt(entry, (answer, calledAtMs) => {
      const isOvertaken = current.some(({ resource }) => resource.isSuperseded(entry.token, request));
      done(isOvertaken ? { kind: 'lost' } : answer, calledAtMs);
    });
  }

  /** The request that presents the secret and the token owns the lease, whichever session or request had it before. */
  #displaceOthers(request: LeaseRequest, resource: Resource, token: bigint): void {
    for (const other of resource.conflictingHolders(request, token)) this.leaseEnds.onDisplaced(other, resource);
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

  /** Releases an adopted lease whose request ended during the store call. */
  #releaseAbandoned(request: LeaseRequest, answer: AdoptAnswer): void {
    for (const place of request.places) {
      const { resource } = place;
      const done = (): void => {
        resource.endCall(request);
        this.scheduler.retry(resource);
      };
      if (answer.kind === 'lost' || !request.owner.rules.isSoleServer) done();
      else {
        this.ctx.store.releaseAll(place.releaseEntries(request.allHashes(), request.heldLease().token), done);
      }
    }
  }
}
