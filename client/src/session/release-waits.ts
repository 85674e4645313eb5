import { OUTAGE_WAIT_MS } from '../timeline.js';
import type { SessionContext } from './context.js';
import { DisconnectTimer } from './disconnect-timer.js';
import type { ReleaseResult } from './request-state.js';

/** Ends the wait of finished work for its release while the session has no server. The release itself goes on. */
export class ReleaseWaits {
  /** Runs while the session is disconnected. */
  readonly outage: DisconnectTimer;
  readonly #waiting = new Set<(result: undefined) => void>();

  constructor(private readonly ctx: SessionContext) {
    this.outage = new DisconnectTimer(ctx, ctx.options.outageWaitMs ?? OUTAGE_WAIT_MS, () => this.#endAll());
  }

  /** Resolves with the result of a release, or with `undefined` once the outage has lasted too long. */
  wait(release: Promise<ReleaseResult>): Promise<ReleaseResult | undefined> {
    return new Promise((resolve) => {
      this.#waiting.add(resolve);
      void release.then((result) => {
        this.#waiting.delete(resolve);
        resolve(result);
      });
      // The delay lets a result that is already known go first.
      if (this.outage.hasExpired) this.ctx.clock.atTurnEnd(() => this.#endAll());
    });
  }

  #endAll(): void {
    for (const resolve of this.#waiting) resolve(undefined);
    this.#waiting.clear();
  }
}
