import { abortReason, invalid } from '../arguments/validation.js';
import { InvalidArgumentError, UnavailableError, WaitTimeoutError } from '../errors.js';
import type { Lease } from '../locks/lease.js';
import { type JobHost, pause, type Terms } from './host.js';
import { checkSchedule, DEFAULT_TOLERANCE_MS, type TickOptions } from './schedule-options.js';

/** The tick lock's request waits: simultaneous requests can split a Redis quorum, and a server retries only waiters. */
const TICK_LOCK_WAIT_MS = 1_000;
/** A tick lock that took this long suggests an outage, which may also have delayed the previous run's release. */
const OUTAGE_MS = 1_000;
/** How long the run lock's request then waits for that release. */
const RELEASE_WAIT_MS = 1_000;
const CONNECTION_CHECK_MS = 50;
/** A wait for a tick reads the wall clock this often, because that clock can be set. */
const CLOCK_CHECK_MS = 1_000;

/**
 * Returns how long a tick lock stays taken, even after its release: until the tick is late by the slowest replica's
 * clock. The extra tenth allows for clock drift.
 *
 * @internal
 */
export function tickLockTtlMs(toleranceMs: number): number {
  return 2 * toleranceMs + Math.floor(toleranceMs / 10);
}

/**
 * Takes the tick lock and then the run lock. Once the tick lock is requested, the call must not be abandoned: the
 * request may have been granted, and would then keep every other replica from running the tick.
 *
 * @internal
 */
export class Tick {
  readonly #toleranceMs: number;

  constructor(
    private readonly host: JobHost,
    private readonly name: string,
    private readonly atMs: number,
    private readonly options: TickOptions,
    /** When the schedule's next tick is due, if the caller knows. */
    private readonly nextMs = Infinity,
  ) {
    this.#toleranceMs = options.toleranceMs ?? DEFAULT_TOLERANCE_MS;
  }

  /** Waits for the tick, and returns the run's lease or why the tick must be skipped. */
  async take(): Promise<Lease | 'claimed' | 'overlap' | 'late'> {
    const { host } = this;
    await this.waitUntilDue();
    if (this.#isLate()) return 'late';
    // A graceful close must not end between the two locks.
    const disengage = host.engage();
    try {
      await this.#checkAgainstServer();
      const askedMs = host.clock.nowMs();
      if (!(await this.claim())) return 'claimed';
      // A request that was delayed may have been granted after another replica's tick lock had ended.
      if (this.#isLate()) return 'late';
      const lease = await this.#requestRunLock(0);
      // A held run lock means an overlap, unless an outage may have delayed its release. Then wait briefly.
      if (lease !== undefined || host.clock.nowMs() - askedMs < OUTAGE_MS) return lease ?? 'overlap';
      return (await this.#requestRunLock(RELEASE_WAIT_MS)) ?? 'overlap';
    } catch (error) {
      if (!(error instanceof UnavailableError)) throw error;
      throw new UnavailableError(`tick missed: ${error.message}`, { cause: error, resource: this.name });
    } finally {
      disengage();
    }
  }

  #isLate(): boolean {
    return this.#leftMs() < 0 || this.host.clock.wallMs() >= this.nextMs;
  }

  /** Returns the time until the tolerance has passed. */
  #leftMs(): number {
    return this.atMs + this.#toleranceMs - this.host.clock.wallMs();
  }

  /** Resolves when the wall clock has reached the tick. Rejects if the signal has aborted or the client is closing. */
  async waitUntilDue(): Promise<void> {
    const { host, options } = this;
    for (;;) {
      for (const each of [options.signal, host.closing]) if (each?.aborted) throw abortReason(each);
      const earlyMs = this.atMs - host.clock.wallMs();
      if (earlyMs <= 0) return;
      await pause(host, Math.min(earlyMs, CLOCK_CHECK_MS), options.signal, host.closing);
    }
  }

  /** Refuses options with which the run lock would fail. Otherwise this replica would claim ticks and run none. */
  async #checkAgainstServer(): Promise<void> {
    const { host, options } = this;
    while (host.limits() === undefined) {
      if (this.#leftMs() < 0) throw new UnavailableError('not connected to a server');
      const refusal = host.refusal();
      if (refusal !== undefined) throw refusal;
      await pause(host, CONNECTION_CHECK_MS, options.signal, host.closing);
      await this.waitUntilDue();
    }
    checkSchedule(options, host.limits());
  }

  /** Returns whether this call was granted the tick lock. */
  async claim(): Promise<boolean> {
    const toleranceMs = this.#toleranceMs;
    const ttlMs = tickLockTtlMs(toleranceMs);
    const terms = { ttlMs, holdLeastMs: ttlMs, waitMs: TICK_LOCK_WAIT_MS };
    const lease = await this.#request(`${this.name}/tick/${this.atMs}`, terms).catch((error: unknown) => {
      if (!(error instanceof InvalidArgumentError && /ttl|hold_?least/i.test(error.field ?? ''))) throw error;
      throw invalid('toleranceMs', toleranceMs, `such that 2.1 times it is a valid TTL: ${error.limit}`);
    });
    // Only the grant matters. `holdLeastMs` keeps the name taken after this release.
    lease?.ignoreLoss();
    void lease?.release();
    return lease !== undefined;
  }

  #requestRunLock(waitMs: number): Promise<Lease | undefined> {
    const { maxHoldMs, ttlMs } = this.options;
    return this.#request(this.name, { waitMs, ttlMs, maxHoldMs });
  }

  /** Repeats a request until a server decides it or the tick is late. Resolves to `undefined` if the lock is held. */
  async #request(name: string, terms: Terms): Promise<Lease | undefined> {
    // `continuesWork` lets the request proceed during the grace period of `close`.
    const handling = { continuesWork: true, decideWithinMs: Math.max(0, Math.ceil(this.#leftMs())) };
    try {
      return await this.host.acquire(name, { ...terms, signal: this.options.signal }, handling);
    } catch (error) {
      if (error instanceof WaitTimeoutError) return undefined;
      throw error;
    }
  }
}
