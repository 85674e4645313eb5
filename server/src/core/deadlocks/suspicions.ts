import type { CoreContext } from '../core-context.js';
import type { CircularWait } from '../frames.js';
import type { LeaseRequest } from '../leases/lease-request.js';
import type { LeaseId } from '../names.js';
import type { WaitGraph } from './wait-graph.js';

/** Requests that were made together end together, more or less. */
const EXPLAINED_FOR_MS = 500;

/** A circle that a request seems to be in. */
interface Suspicion {
  readonly request: LeaseRequest;
  readonly circle: readonly CircularWait[];
  /** All that are in it. */
  readonly requests: readonly LeaseId[];
  /** Which look for the request found it. */
  readonly look: number;
  /** All of it is at this server, where it can be looked at any time. */
  readonly isLocal: boolean;
}

/** The circles of waits that requests of this server seem to be in, by what clients guess. */
export class Suspicions {
  readonly #byRequest = new Map<LeaseId, Suspicion>();
  /** Until then a circle is still the reason why a wait was in vain, though another one in it has given up. */
  readonly #isExplainedUntilMs = new Map<LeaseId, number>();

  constructor(
    private readonly ctx: Pick<CoreContext, 'nowMs'>,
    private readonly graph: WaitGraph,
  ) {}

  /** False where that was known of the request. */
  add(suspicion: Suspicion): boolean {
    const { leaseId } = suspicion.request;
    const isNew = !this.#byRequest.has(leaseId);
    this.#byRequest.set(leaseId, suspicion);
    return isNew;
  }

  /** Whether a circle within this server is known for the request. */
  standsHere(request: LeaseId): boolean {
    return this.#byRequest.get(request)?.isLocal === true;
  }

  /** A look at this server has found nothing. What leads over others may have been missed, once. */
  notSeen({ leaseId }: LeaseRequest, look: number): void {
    const suspicion = this.#byRequest.get(leaseId);
    if (suspicion?.isLocal || (suspicion !== undefined && suspicion.look < look - 1)) this.#byRequest.delete(leaseId);
  }

  /** It waits no more. */
  forget({ leaseId }: LeaseRequest): void {
    this.#byRequest.delete(leaseId);
    this.#isExplainedUntilMs.delete(leaseId);
  }

  /** Why the wait of a request was in vain, perhaps. The others may end at the same moment, and are told so, too. */
  explanationOf({ leaseId }: LeaseRequest): readonly CircularWait[] | undefined {
    const suspicion = this.#byRequest.get(leaseId);
    if (suspicion === undefined || this.#isOver(suspicion)) return undefined;
    for (const id of suspicion.requests) {
      if (this.#byRequest.has(id)) this.#isExplainedUntilMs.set(id, this.ctx.nowMs() + EXPLAINED_FOR_MS);
    }
    return suspicion.circle;
  }

  /** Leases that seem to be in a circle, with that. */
  byLease(): ReadonlyMap<LeaseId, readonly CircularWait[]> {
    const found = new Map<LeaseId, readonly CircularWait[]>();
    for (const suspicion of this.#byRequest.values()) {
      const { circle } = suspicion;
      if (!this.#isOver(suspicion)) for (const { leaseId } of circle) found.set(leaseId, circle);
    }
    return found;
  }

  #isOver({ isLocal, request }: Suspicion): boolean {
    if (!isLocal || this.graph.circleOf(request, 'guessed') !== undefined) return false;
    return this.ctx.nowMs() > (this.#isExplainedUntilMs.get(request.leaseId) ?? 0);
  }
}
