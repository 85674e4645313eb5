import { ClientClosedError } from '../errors.js';
import type { Acquisitions } from './acquisitions.js';
import type { SessionContext } from './context.js';
import type { Leases } from './leases.js';
import type { HeldLease, ReleaseOutcome, ReleaseResult } from './request-state.js';
import { Timeout } from './timeout.js';

/**
 * Implements `client.close()` in two steps. While `finishing`, holders get a grace period to end their work and release
 * their leases. While `releasing`, a Close frame releases what is left, and the session waits for the server's
 * confirmation or a timeout.
 *
 * That frame would also free the locks of running work, so it waits until all such work has ended. Meanwhile the other
 * leases are released one by one. After the timeout, the locks of running work are left to expire.
 */
export class Closing {
  #step: 'none' | 'finishing' | 'releasing' | 'over' = 'none';
  /** The leases whose work the Close frame waits for. */
  #working = new Set<HeldLease>();
  readonly #graceTimeout: Timeout;
  readonly #releaseTimeout: Timeout;
  readonly #result: Promise<ReleaseResult>;
  #resolve: (result: ReleaseResult) => void = () => undefined;

  constructor(
    private readonly ctx: SessionContext,
    private readonly acquisitions: Acquisitions,
    private readonly leases: Leases,
    private readonly events: {
      /** Whether the session has failed permanently, so that no release can be sent. */
      readonly hasFailed: () => boolean;
      /** Called at the end to stop all streams and timers. */
      readonly over: (outcome: ReleaseOutcome) => void;
    },
  ) {
    this.#graceTimeout = new Timeout(ctx.alarms, ctx.clock, () => this.#releaseAll());
    this.#releaseTimeout = new Timeout(ctx.alarms, ctx.clock, () => this.end('unknown'));
    this.#result = new Promise((resolve) => {
      this.#resolve = resolve;
    });
  }

  /** Whether closing has begun, so that new calls are rejected. */
  get hasStarted(): boolean {
    return this.#step !== 'none';
  }

  /** Whether holders still have time to finish their work. */
  get isFinishing(): boolean {
    return this.#step === 'finishing';
  }

  /** Whether the session needs a connection only to release its remaining leases. */
  get isReleasing(): boolean {
    return this.#step === 'releasing';
  }

  /** Returns the error for new work. Only `using` tells the client by itself that a request continues running work. */
  refusal(isFinishing = this.isFinishing): ClientClosedError {
    const advice = 'the client is closed to new work; to finish work that holds a lease, acquire with `under: lease`';
    return new ClientClosedError(isFinishing ? advice : undefined);
  }

  /** Starts closing, or shortens the grace period. Resolves when the session is closed. */
  async begin(finishWithinMs: number): Promise<void> {
    if (this.#step === 'none') {
      this.#step = 'finishing';
      this.acquisitions.failNewWork(() => this.refusal(finishWithinMs > 0));
      this.#graceTimeout.start(finishWithinMs);
      // The session is idle when it has no lease, pending call or other work that keeps the process alive.
      this.ctx.whenIdle = () => this.ctx.clock.atTurnEnd(() => this.#finished());
    } else if (this.#step === 'finishing' && this.ctx.clock.nowMs() + finishWithinMs < this.#graceTimeout.endsMs) {
      this.#graceTimeout.start(finishWithinMs);
    }
    if (finishWithinMs === 0 || this.ctx.isIdle) this.#releaseAll();
    await this.#result;
  }

  /** Sends `Close` on the open stream, unless work is still running. */
  opened(): void {
    if (this.#working.size === 0) this.ctx.outbox.send({ $case: 'close', value: {} });
  }

  /** Handles a broken stream. Waits for a reconnection only if there is something to release. */
  broken(): void {
    if (!this.ctx.hasRequests || this.events.hasFailed()) this.end('unknown');
  }

  end(outcome: ReleaseOutcome): void {
    if (this.#step !== 'releasing') return;
    this.#step = 'over';
    for (const lease of this.#heldLeases()) this.leases.closed(lease, Promise.resolve({ outcome: 'unknown' }));
    this.events.over(outcome);
    this.ctx.disengage();
    this.#resolve({ outcome });
  }

  /** Ends the grace period if the session is idle. A listener may already have forced the close. */
  #finished(): void {
    if (this.ctx.isIdle) this.#releaseAll();
  }

  #releaseAll(): void {
    if (this.#step !== 'finishing') return;
    const { requests, options, outbox } = this.ctx;
    this.#step = 'releasing';
    this.ctx.whenIdle = undefined;
    this.#graceTimeout.stop();
    // Keeps the process alive until `end`.
    this.ctx.engage();
    this.acquisitions.failAll(() => new ClientClosedError());
    this.#releaseTimeout.start(options.closeTimeoutMs);
    const held = this.#heldLeases();
    this.#working = new Set(held.filter(({ workCount }) => workCount > 0));
    if (this.#working.size === 0) {
      this.leases.reportLosses();
      if (outbox.open) this.opened();
      for (const { stage } of requests.values())
        if (stage.kind === 'held') this.leases.closed(stage.lease, this.#result);
    } else {
      this.leases.onWorkEnded = (lease) => this.#workEnded(lease);
      for (const lease of held) this.leases.closeAlone(lease);
    }
    if (!outbox.open) this.broken();
  }

  #workEnded(lease: HeldLease): void {
    const { clock, outbox } = this.ctx;
    this.leases.closeAlone(lease);
    // A holder's listener can end its work while `#releaseAll` is still going through the leases.
    clock.atTurnEnd(() => {
      if (!this.#working.delete(lease) || !this.isReleasing) return;
      if (outbox.open) this.opened();
      else this.broken();
    });
  }

  #heldLeases(): readonly HeldLease[] {
    return [...this.ctx.requests.values()].flatMap(({ stage }) => (stage.kind === 'held' ? stage.lease : []));
  }
}
