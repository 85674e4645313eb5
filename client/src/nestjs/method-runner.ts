import { inspect } from 'node:util';
import { Logger } from '@nestjs/common';
import type { DiscoveryService } from '@nestjs/core';
import type { Wanted } from '../arguments/wanted.js';
import type { AcquireOptions, Client } from '../client.js';
import { ClientClosedError } from '../errors.js';
import { describeFailure } from '../jobs/schedule.js';
import type { JobOptions } from '../jobs/schedule-options.js';
import type { Lease } from '../locks/lease.js';
import { SystemClock } from '../runtime/system-clock.js';
import { type ScheduledMethod, scheduledMethods } from './scheduled-methods.js';

/**
 * The provider behind `@Locked` and `@Scheduled`. It supplies the client, and calls `client.schedule` for each job. At
 * shutdown it waits for running ticks, and then closes the client.
 *
 * @internal
 */
export class MethodRunner {
  readonly #clock = new SystemClock();
  readonly #logger = new Logger('Holdfast');
  readonly #stopping = new AbortController();
  readonly #jobs: Promise<unknown>[] = [];
  /** The running ticks, by the `Date` object that their method is called with. */
  readonly #runs = new Map<unknown, Lease>();
  #graceEndsMs = 0;

  constructor(
    readonly client: Client,
    private readonly discovery: DiscoveryService,
    private readonly finishWithinMs: number,
  ) {}

  onApplicationBootstrap(): void {
    for (const method of scheduledMethods(this.discovery)) this.#schedule(method);
  }

  #schedule({ call, name, options }: ScheduledMethod): void {
    const log = (error: unknown, at: Date | undefined): void =>
      this.#logger.error(`${describeFailure(name, at)}: ${inspect(error)}`);
    const settings = { ...options, onError: options.onError ?? log, signal: this.#stopping.signal };
    const running = this.client.schedule(name, settings, async (lease, at) => {
      this.#runs.set(at, lease);
      try {
        await call(at);
      } finally {
        this.#runs.delete(at);
      }
    });
    // `onError` has already received the error of a call that fails.
    this.#jobs.push(running.catch(() => undefined));
  }

  /** Runs a job's method under the lease of the tick `at`, or under a new one if the application has called it. */
  async runJob(name: string, options: JobOptions, at: unknown, fn: (lease: Lease) => unknown): Promise<unknown> {
    const lease = this.#runs.get(at);
    if (lease?.name === name) return await fn(lease);
    return await this.runLocked(name, { ttlMs: options.ttlMs, maxHoldMs: options.maxHoldMs }, fn);
  }

  /** Runs a method as `client.using` does. If the client has closed first, the error says how to stop such calls. */
  async runLocked(name: Wanted, options: AcquireOptions, fn: (lease: Lease) => unknown): Promise<unknown> {
    let hasStarted = false;
    try {
      return await this.client.using(name, options, (lease) => {
        hasStarted = true;
        return fn(lease);
      });
    } catch (error) {
      if (hasStarted || !(error instanceof ClientClosedError)) throw error;
      const remedy = "If a queue's worker calls this method, close that worker in onModuleDestroy";
      throw new ClientClosedError(`${error.message}. ${remedy}`);
    }
  }

  /** Starts no more ticks. With `catchUp`, a run that fails from now on counts as interrupted. */
  stop(): void {
    this.#stopping.abort();
  }

  /** Waits for scheduled runs before any module's `onApplicationShutdown`, in which pools are usually closed. */
  async beforeApplicationShutdown(): Promise<void> {
    this.stop();
    this.#graceEndsMs = this.#clock.nowMs() + this.finishWithinMs;
    await new Promise<void>((resolve) => {
      const timer = this.#clock.after(this.finishWithinMs, resolve);
      void Promise.allSettled(this.#jobs).then(() => {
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
