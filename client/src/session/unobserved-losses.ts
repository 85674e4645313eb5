import type { LeaseLostError } from '../errors.js';
import { Alarm } from './alarms.js';
import type { SessionContext } from './context.js';
import type { HeldLease, ReleaseResult } from './request-state.js';

/**
 * Reports the loss of a lease whose holder has not noticed it: when the holder releases the lease, one TTL after the
 * loss, or when the session ends. Otherwise work that ignores the signal would end without a trace.
 */
export class UnobservedLosses {
  readonly #pending = new Map<HeldLease, Alarm>();

  constructor(
    private readonly ctx: SessionContext,
    private readonly warn: ((loss: LeaseLostError) => void) | undefined,
  ) {}

  /** Gives the holder of a lost lease time to notice. */
  lost(lease: HeldLease): void {
    if (this.warn === undefined || lease.isLossObserved) return;
    const alarm = new Alarm(() => this.#report(lease));
    this.#pending.set(lease, alarm);
    this.ctx.alarms.set(alarm, this.ctx.clock.nowMs() + lease.ttlMs);
  }

  /** Returns the result of releasing a lease that had ended. A holder that reads the outcome has noticed the loss. */
  releasedLate(lease: HeldLease): ReleaseResult {
    this.reportSoon(lease);
    const result = {
      get outcome(): 'expired' {
        lease.isLossObserved = lease.isLossNoticed = true;
        return 'expired';
      },
    };
    // Makes `console.log` show the outcome instead of `[Getter]`.
    const inspect = Symbol.for('nodejs.util.inspect.custom');
    return Object.defineProperty(result, inspect, { value: (): ReleaseResult => ({ ...result }) });
  }

  /** Reports a loss unless the holder notices it in this turn of the event loop. */
  reportSoon(lease: HeldLease): void {
    if (this.warn !== undefined) this.ctx.clock.atTurnEnd(() => this.#report(lease));
  }

  /** Reports all pending losses, because the session's timers stop. */
  flush(): void {
    for (const lease of [...this.#pending.keys()]) this.#report(lease);
  }

  #report(lease: HeldLease): void {
    const alarm = this.#pending.get(lease);
    if (alarm !== undefined) this.ctx.alarms.clear(alarm);
    this.#pending.delete(lease);
    if (lease.isLossObserved) return;
    lease.isLossObserved = true;
    this.warn?.(lease.lossAtRelease);
  }
}
