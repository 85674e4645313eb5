import type { Resumed, ResumedLease, ResumedLease_Outcome, ResumeEntry, ResumeEntry_Claim } from '@holdfast/protocol';
import { type Acquisitions, acquireMessage } from './acquisitions.js';
import type { SessionContext } from './context.js';
import type { Failover } from './failover.js';
import { resumeEntrySizeBound } from './frame-size.js';
import type { Leases } from './leases.js';
import type { FrameKind } from './outbox.js';
import type { Releases } from './releases.js';
import type { HeldLease, SentRequest } from './request-state.js';

const HELD: ResumeEntry_Claim.CLAIM_HELD = 1;
const OPEN: ResumeEntry_Claim.CLAIM_OPEN = 2;
const GIVEN_UP: ResumeEntry_Claim.CLAIM_GIVEN_UP = 3;

const IS_HELD: ResumedLease_Outcome.OUTCOME_HELD = 1;
const IS_LOST: ResumedLease_Outcome.OUTCOME_LOST = 2;
const IS_RELEASED: ResumedLease_Outcome.OUTCOME_RELEASED = 4;

/** After this many TTLs, a lease under an old secret has expired on every Redis node, even if it was extended late. */
const OUTDATED_TTLS = 2;

/**
 * Carries a session over to a new stream, possibly at another server. The Resume frames list every tracked request as
 * held, open (still waiting) or given up (cancelled or released), and the server answers with the state of each.
 *
 * Each request gets a new secret, the random proof of owning its lease. Once the store has swapped in that secret, the
 * previous server can no longer affect the lease.
 */
export class Resumption {
  constructor(
    private readonly ctx: SessionContext,
    private readonly acquisitions: Acquisitions,
    private readonly leases: Leases,
    private readonly releases: Releases,
    private readonly failover: Failover,
  ) {}

  /** Builds one or more Resume frames, giving every request a new secret. */
  frames(): readonly FrameKind[] {
    const nowMs = this.ctx.clock.nowMs();
    const chunks: ResumeEntry[][] = [[]];
    let bytes = 0;
    for (const request of this.ctx.requests.values()) {
      request.secrets.add(this.ctx.secrets.next(), nowMs);
      const entry = this.#entry(request, nowMs);
      const size = resumeEntrySizeBound(entry);
      bytes += size;
      if (bytes > this.ctx.outbox.maxFrameBytes) {
        chunks.push([]);
        bytes = size;
      }
      chunks.at(-1)?.push(entry);
    }
    const lastIndex = chunks.length - 1;
    return chunks.map((entries, index) => ({ $case: 'resume', value: { entries, last: index === lastIndex } }));
  }

  /** Applies the server's results for held and released leases. */
  resumed({ leases }: Resumed): void {
    for (const result of leases) {
      const request = this.ctx.requests.get(Number(result.requestId));
      if (request?.stage.kind === 'held') this.#heldResumed(request, request.stage.lease, result);
      else if (request?.stage.kind === 'givenUp') this.#givenUpResumed(request, result);
    }
  }

  #entry(request: SentRequest, nowMs: number): ResumeEntry {
    const { id, secrets, spec, stage } = request;
    // Each case spells out its fields, because object spreads would dominate the cost of resuming many leases.
    const requestId = BigInt(id);
    switch (stage.kind) {
      case 'open':
        return {
          requestId,
          claim: OPEN,
          acquire: this.acquisitions.message(stage.acquisition, secrets),
          leaseId: '',
          tokens: [],
          waitedMs: BigInt(Math.floor(nowMs - stage.acquisition.waitEndsMs + stage.acquisition.waitMs)),
        };
      case 'held': {
        const { leaseId, tokens, ttlMs } = stage.lease;
        const acquire = acquireMessage(spec, ttlMs, 0, secrets, request.slots);
        const heldMs = heldFor(nowMs, stage.lease.sinceMs);
        return { requestId, claim: HELD, acquire, leaseId, tokens: [...tokens], heldMs };
      }
      case 'givenUp': {
        const acquire = acquireMessage(spec, spec.ttlMs, 0, secrets, request.slots);
        const heldMs = heldFor(nowMs, stage.heldSinceMs);
        return { requestId, claim: GIVEN_UP, acquire, leaseId: '', tokens: [], heldMs, lost: request.isLost };
      }
    }
  }

  #heldResumed(request: SentRequest, lease: HeldLease, { outcome, validity }: ResumedLease): void {
    const { clock, held, outbox } = this.ctx;
    switch (outcome) {
      case IS_HELD:
        this.failover.confirm();
        request.secrets.confirmed(clock.nowMs() + OUTDATED_TTLS * lease.ttlMs);
        // Heartbeats on the new stream extend only the leases in `held`.
        held.add(request.id, lease.leaseId, outbox.lastId);
        if (validity !== undefined) this.leases.raise(lease, Number(validity.anchor), validity.durationMs);
        break;
      case IS_LOST:
      case IS_RELEASED:
        this.leases.lost(lease, 'expired');
        return;
      default:
        // Outcome unknown: the current deadline stands, and the server retries on every heartbeat.
        held.add(request.id, lease.leaseId, outbox.lastId);
    }
    // Sends an `extend` call that was waiting for the new stream, if there is one. Nothing else would settle it.
    this.leases.sendExtend(lease);
  }

  #givenUpResumed(request: SentRequest, { outcome }: ResumedLease): void {
    // The lease was released after the Resume was sent, and that Release gets its own reply.
    if (this.ctx.replies.has(request.releaseId)) return;
    switch (outcome) {
      case IS_RELEASED:
        this.releases.forget(request, 'released');
        return;
      case IS_LOST:
        this.releases.forget(request, 'expired');
        return;
      default:
        this.releases.answered(request, 'unknown');
    }
  }
}

/** Reports the hold time so far, which servers need for listings and their maximum hold time. */
function heldFor(nowMs: number, sinceMs: number | undefined): bigint | undefined {
  return sinceMs === undefined ? undefined : BigInt(Math.ceil(nowMs - sinceMs));
}
