import { ManualClock } from './manual-clock.js';

/** A manually advanced clock that implements the clock ports of both server and client. */
export class VirtualClock extends ManualClock {
  /** Advances time without running timers, as in a stalled process. */
  stall(forMs: number): void {
    this.moveTo(this.nowMs() + forMs);
  }

  /** Runs due timers but no end-of-turn callbacks, as a process does first after a stall. */
  runDue(): void {
    for (let next = this.takeFirst(this.nowMs()); next !== undefined; next = this.takeFirst(this.nowMs()))
      next.callback();
  }

  /** Ends turns until promises and turn-end callbacks have settled. */
  async settle(): Promise<void> {
    for (let idle = 0; idle < 3;) {
      await new Promise<void>((resolve) => setImmediate(resolve));
      const due = this.takeTurnEnds();
      idle = due.length === 0 ? idle + 1 : 0;
      for (const callback of due) callback();
    }
  }

  /** Advances time, running each timer at its due time. */
  async advance(byMs: number): Promise<void> {
    const untilMs = this.nowMs() + byMs;
    await this.settle();
    for (let next = this.takeFirst(untilMs); next !== undefined; next = this.takeFirst(untilMs)) {
      this.moveTo(next.atMs);
      next.callback();
      await this.settle();
    }
    this.moveTo(untilMs);
  }
}
