import { Logger } from '@nestjs/common';
import type { ModuleRef } from '@nestjs/core';
import type { Client } from '../client.js';
import { DEFAULT_TOLERANCE_MS, type ScheduleOptions } from '../jobs/scheduled.js';
import type { Lease } from '../lease.js';
import { SystemClock } from '../system-clock.js';
import { dueTick } from './due-tick.js';

/** Runs decorated methods, and takes the client through Nest's shutdown hooks. @internal */
export class MethodRunner {
  readonly #clock = new SystemClock();
  readonly #logger = new Logger('Holdfast');
  readonly #stopping = new AbortController();
  readonly #ticks = new Set<Promise<unknown>>();
  #graceEndsMs = 0;

  constructor(
    readonly client: Client,
    private readonly modules: ModuleRef,
    private readonly finishWithinMs: number,
  ) {}

  /** Runs the tick for which `@nestjs/schedule` has called `method`. Resolves to `undefined` if it is skipped. */
  async runTick(
    name: string,
    options: ScheduleOptions,
    method: object,
    fn: (lease: Lease) => unknown,
  ): Promise<unknown> {
    const { signal } = this.#stopping;
    const tick = await dueTick(method, this.modules, this.#clock.wallMs(), options.toleranceMs ?? DEFAULT_TOLERANCE_MS);
    if (signal.aborted) return undefined;
    const skip = (why: string): undefined => void this.#logger.warn(`tick skipped: ${name} ${why}`);
    if (tick === undefined) return skip('was called late, or not by its schedule');
    // A tick that is due runs to its end, because its tick lock would keep the other replicas from running it.
    const running = this.client.runScheduled(name, { ...options, ...tick, ...('everyMs' in tick && { signal }) }, fn);
    this.#ticks.add(running);
    try {
      const outcome = await running;
      if (outcome.ran) return outcome.result;
      if (outcome.reason === 'claimed') return undefined;
      return skip(outcome.reason === 'late' ? 'was called late' : 'is still running');
    } catch (error) {
      if (signal.aborted && error === signal.reason) return undefined;
      throw error;
    } finally {
      this.#ticks.delete(running);
    }
  }

  /** Waits for scheduled runs while database modules and the like are still open. */
  async beforeApplicationShutdown(): Promise<void> {
    this.#stopping.abort();
    this.#graceEndsMs = this.#clock.nowMs() + this.finishWithinMs;
    await new Promise<void>((resolve) => {
      const timer = this.#clock.after(this.finishWithinMs, resolve);
      void Promise.allSettled(this.#ticks).then(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  /** Closes the client only now, because requests may need locks until Nest has closed its servers. */
  async onApplicationShutdown(): Promise<void> {
    await this.client.close({ finishWithinMs: Math.max(0, Math.floor(this.#graceEndsMs - this.#clock.nowMs())) });
  }
}
