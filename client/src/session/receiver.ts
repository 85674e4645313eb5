import type {
  Denied,
  Extended,
  Failed,
  Granted,
  Lost,
  Lost_Reason,
  Opened,
  Queued,
  Released_Outcome,
  ServerFrame,
} from '@holdfast/protocol';
import type { LossCause } from '../errors.js';
import type { Acquisitions } from './acquisitions.js';
import type { SessionContext } from './context.js';
import type { Failover } from './failover.js';
import { errorFromFailure } from './failures.js';
import type { Heartbeats } from './heartbeats.js';
import type { Leases } from './leases.js';
import type { SessionPorts } from './ports.js';
import type { Releases } from './releases.js';
import type { HeldLease, ReleaseOutcome } from './request-state.js';
import type { Resumption } from './resumption.js';

const WAS_RELEASED: Released_Outcome.OUTCOME_RELEASED = 1;
const WAS_EXPIRED: Released_Outcome.OUTCOME_EXPIRED = 2;
const LOST_DISPLACED: Lost_Reason.REASON_DISPLACED = 2;
const LOST_REVOKED: Lost_Reason.REASON_REVOKED = 3;

/** The maximum encoded size of a request id. */
const ID_BYTES = 10;

/** The session components that handle frames. */
export interface ReceiverParts {
  readonly acquisitions: Acquisitions;
  readonly leases: Leases;
  readonly releases: Releases;
  readonly resumption: Resumption;
  readonly heartbeats: Heartbeats;
  readonly failover: Failover;
  /** The server answered `Open`. */
  readonly opened: (opened: Opened) => void;
  /** The server is draining. */
  readonly draining: () => void;
  /** A request failed because of the store. */
  readonly storeUnavailable: () => void;
  /** The server answered `Close`. */
  readonly closed: () => void;
}

/**
 * Routes each frame from the server to the session component that handles it. A reply has the id of the frame that it
 * answers. What a reply to an Acquire means depends on the request's stage: `open` (waiting for a grant), `held`, or
 * `givenUp` (cancelled or released, but not yet confirmed). A grant that nobody wants any more is released.
 */
export class Receiver {
  readonly #readFailure: SessionPorts['readFailure'];

  constructor(
    private readonly ctx: SessionContext,
    private readonly parts: ReceiverParts,
    readFailure: SessionPorts['readFailure'],
  ) {
    this.#readFailure = readFailure;
  }

  receive(frames: readonly ServerFrame[]): void {
    const { outbox } = this.ctx;
    const { epoch } = outbox;
    this.parts.heartbeats.onMessage();
    for (const frame of frames) {
      // A holder's listener may have closed this stream.
      if (outbox.epoch !== epoch) return;
      this.#dispatch(Number(frame.id), frame.kind);
    }
  }

  #dispatch(id: number, kind: ServerFrame['kind']): void {
    const { heartbeats, opened, draining, closed, resumption } = this.parts;
    switch (kind?.$case) {
      case 'opened':
        opened(kind.value);
        break;
      case 'resumed':
        // `push` numbers the Resumed, Granted and Lost frames. Heartbeats tell the server the last one processed.
        heartbeats.pushSeen = kind.value.push;
        heartbeats.updateInterval(kind.value.heartbeatIntervalMs);
        resumption.resumed(kind.value);
        break;
      case 'extended':
        this.#extended(id, kind.value);
        break;
      case 'heldListRequested':
        this.#listHeld(id);
        break;
      case 'queued':
        this.#queued(id, kind.value);
        break;
      case 'granted':
        this.#granted(id, kind.value);
        break;
      case 'denied':
        this.#denied(id, kind.value);
        break;
      case 'released':
        this.#released(id, outcomeOf(kind.value.outcome));
        break;
      case 'lost':
        this.#lost(kind.value);
        break;
      case 'revokeRequested':
        this.#revokeRequested(Number(kind.value.requestId));
        break;
      case 'failed':
        this.#failed(id, kind.value);
        break;
      case 'draining':
        draining();
        break;
      case 'closed':
        closed();
        break;
      case undefined:
        break;
    }
  }

  #queued(id: number, queued: Queued): void {
    const stage = this.ctx.requests.get(id)?.stage;
    if (stage?.kind === 'open') this.parts.acquisitions.queued(stage.acquisition, queued);
  }

  #denied(id: number, denied: Denied): void {
    const request = this.ctx.requests.get(id);
    if (request?.stage.kind === 'open') this.parts.acquisitions.denied(request.stage.acquisition, request, denied);
    else if (request?.stage.kind === 'givenUp') this.parts.releases.forget(request, 'released');
  }

  #granted(id: number, granted: Granted): void {
    const { acquisitions, heartbeats, releases } = this.parts;
    // A grant proves that this server reaches its store, so the session need not look for another.
    this.parts.failover.confirm();
    heartbeats.pushSeen = granted.push;
    heartbeats.updateInterval(granted.heartbeatIntervalMs);
    const request = this.ctx.requests.get(id);
    switch (request?.stage.kind) {
      case undefined:
        releases.releaseUnknown(id);
        break;
      case 'open':
        acquisitions.granted(request.stage.acquisition, request, granted);
        break;
      case 'held':
        this.#grantedAgain(request.stage.lease, granted);
        break;
      case 'givenUp':
        // Release the unwanted grant, unless a Release is already waiting for its reply.
        if (!this.ctx.replies.has(request.releaseId)) releases.sendRelease(request);
        break;
    }
  }

  /** Treats a repeated grant of the same lease as an extension. */
  #grantedAgain(lease: HeldLease, { leaseId, validity }: Granted): void {
    if (lease.leaseId !== leaseId || validity === undefined) return;
    this.parts.leases.raise(lease, Number(validity.anchor), validity.durationMs);
  }

  /**
   * Handles the extensions that follow a heartbeat or an Extend. Each group lists leases that are valid for
   * `durationMs` from the sending of the client's frame `anchor`.
   */
  #extended(id: number, { anchor, groups, heartbeatIntervalMs, storeUnavailable }: Extended): void {
    const { requests, held, replies } = this.ctx;
    const { heartbeats, failover, leases } = this.parts;
    if (storeUnavailable) failover.start('outage');
    else if (groups.length > 0) failover.confirm();
    heartbeats.updateInterval(heartbeatIntervalMs);
    held.heartbeatAnswered(id);
    const reply = replies.get(id);
    // If this frame answers an Extend: whether the lease of that Extend is among those extended.
    let repliesLease = false;
    for (const { durationMs, requestIds } of groups) {
      for (const requestId of requestIds) {
        const stage = requests.get(Number(requestId))?.stage;
        if (stage?.kind !== 'held') continue;
        repliesLease ||= reply?.kind === 'extend' && reply.lease === stage.lease;
        leases.raise(stage.lease, Number(anchor), durationMs);
      }
    }
    if (reply?.kind !== 'extend') return;
    replies.delete(id);
    leases.extendAnswered(reply.lease, repliesLease);
  }

  /** Answers a server that disagrees with a heartbeat's count or hash, by listing the leases held at that heartbeat. */
  #listHeld(heartbeatId: number): void {
    const { held, outbox } = this.ctx;
    const ids = held.heldAt(heartbeatId);
    held.heartbeatAnswered(heartbeatId);
    const idsPerFrame = Math.max(1, Math.floor(outbox.maxFrameBytes / ID_BYTES));
    // An empty list still needs one frame.
    for (let begin = 0; begin === 0 || begin < ids.length; begin += idsPerFrame) {
      const end = begin + idsPerFrame;
      const requestIds = ids.slice(begin, end).map(BigInt);
      const value = { heartbeatId: BigInt(heartbeatId), requestIds, last: end >= ids.length };
      outbox.send({ $case: 'heldList', value });
    }
  }

  #released(id: number, outcome: ReleaseOutcome): void {
    const reply = this.ctx.replies.get(id);
    if (reply?.kind !== 'release') return;
    this.ctx.replies.delete(id);
    if (outcome === 'unknown') this.parts.storeUnavailable();
    this.parts.releases.answered(reply.request, outcome);
  }

  #lost({ push, reason, requestId }: Lost): void {
    const { heartbeats, leases } = this.parts;
    heartbeats.pushSeen = push;
    const stage = this.ctx.requests.get(Number(requestId))?.stage;
    if (stage?.kind === 'held') leases.lost(stage.lease, causeOf(reason));
  }

  #revokeRequested(requestId: number): void {
    const stage = this.ctx.requests.get(requestId)?.stage;
    if (stage?.kind === 'held') this.parts.leases.revokeRequested(stage.lease);
  }

  #failed(id: number, { status }: Failed): void {
    const { acquisitions, releases, leases } = this.parts;
    const { requests, replies } = this.ctx;
    const failure = this.#readFailure(status);
    if (failure.reason === 'STORE_UNAVAILABLE') this.parts.storeUnavailable();
    const request = requests.get(id);
    if (request?.stage.kind === 'open') {
      acquisitions.failed(request.stage.acquisition, request, failure);
      return;
    }
    if (request?.stage.kind === 'givenUp') {
      releases.forget(request, 'released');
      return;
    }
    const reply = replies.get(id);
    replies.delete(id);
    const isLost = failure.reason === 'LEASE_LOST';
    if (reply?.kind === 'release') releases.forget(reply.request, isLost ? 'expired' : 'unknown');
    if (reply?.kind !== 'extend') return;
    if (isLost && reply.lease.request.stage.kind === 'held') leases.lost(reply.lease, 'expired');
    else leases.extendAnswered(reply.lease, false, errorFromFailure(failure));
  }
}

function causeOf(reason: Lost_Reason): LossCause {
  if (reason === LOST_REVOKED) return 'revoked';
  return reason === LOST_DISPLACED ? 'displaced' : 'expired';
}

function outcomeOf(outcome: Released_Outcome): ReleaseOutcome {
  if (outcome === WAS_RELEASED) return 'released';
  return outcome === WAS_EXPIRED ? 'expired' : 'unknown';
}
