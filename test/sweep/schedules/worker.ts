import assert from 'node:assert/strict';
import { permitsKey, resourceKey, slotKey } from '../../../server/src/core/names.js';
import { Allowance } from './allowance.js';
import type { Acquire, Delivery, Kind, Lease } from './client.js';
import type { Oracle } from './oracle.js';
import { ignore, RETRY_MS, type Run } from './run.js';
import type { Pass, Step } from './scenarios.js';

export const NAME = resourceKey('default', 'a');
/** How long a client uses a lease before its next step, in which the held messages arrive. */
const USE_MS = 50;
/** How late a grant may be. Covers the polls, retries and allowance for clocks of L1 and L3. */
const GRACE_MS = 1_000;

/** The program of one client. Tells the oracle what it relies on, and checks that it is served and keeps its lease. */
export class Worker {
  readonly #holds: Allowance;
  #lease: Lease | undefined;
  #delivery: Delivery | undefined;
  #grantedMs = 0;
  /** Until when the client can expect its lease to last. */
  #expectedMs = 0;
  #endHold: (moreMs: number) => void = ignore;

  constructor(
    private readonly run: Run,
    private readonly oracle: Oracle,
    private readonly who: string,
    private readonly kind: Kind,
    private readonly acquire: Acquire,
    /** Whether the client extends its leases by itself. */
    private readonly renews: boolean,
  ) {
    this.#holds = run.holds.get(kind.names[0]) ?? new Allowance(run.world);
    run.holds.set(kind.names[0], this.#holds);
  }

  async take(step: Step): Promise<void> {
    const { run } = this;
    const lease = this.#lease;
    if (step === 'rest') return run.sleep(USE_MS + 10);
    if (step === 'release') return this.#release();
    if (step === 'keep' || step === 'cycle') return this.#repeat(step);
    if (step === 'acquire') await this.#wait();
    else if (step === 'try') this.#use(await this.acquire(this.kind, 0));
    else if (lease === undefined || lease.remainingMs() <= 0) return;
    else if (step === 'extend') await lease.extend();
    else if (step === 'redeliver') await this.#delivery?.takeOver();
    else if (step !== 'work') await this.#pass(lease, step);
    const halfMs = (step === 'work' ? run.ttlMs / 4 : USE_MS) / 2;
    await run.sleep(halfMs);
    run.choose(`${this.who} has ${Math.round((8 * (this.#lease?.remainingMs() ?? 0)) / run.ttlMs)}/8 of the TTL left`);
    await run.sleep(halfMs);
    this.#checkLease();
  }

  async #pass(lease: Lease, step: Pass): Promise<void> {
    const { run } = this;
    const { ttlMs = run.ttlMs } = this.kind;
    const leftMs = lease.remainingMs();
    const delivery = lease.handOff?.();
    assert(delivery, 'only a lock handle can be passed on');
    this.#delivery = delivery;
    if (step === 'pass-late') await run.sleep(1.25 * ttlMs);
    // A slow message then arrives after the expiry.
    if (step === 'pass-expiring') await run.sleep(leftMs);
    const calls = [delivery.takeOver()];
    if (step === 'pass-cancelled') calls.push(delivery.cancel());
    if (step !== 'pass' && step !== 'pass-late') calls.push(delivery.takeOver());
    await Promise.all(calls);
    if (step === 'pass-expiring') this.#expectedMs = Infinity;
    // A restored handle has no validity to fall back on if a fault fails its first extension.
    if (step === 'pass-cancelled' || run.pauses.appliesSince(this.#grantedMs)) this.#expectedMs = 0;
  }

  #checkLease(): void {
    const { run } = this;
    if (this.#lease === undefined) return;
    const [{ nowMs }, remainingMs] = [run.world, this.#lease.remainingMs()];
    if (remainingMs > 0) this.#expectedMs = Math.max(this.#expectedMs, nowMs + remainingMs);
    else if (nowMs + 1 < this.#expectedMs && !run.losses.appliesSince(this.#grantedMs))
      run.fail(`healthy holder lost its lease: ${this.who}`);
  }

  async #release(): Promise<void> {
    const { run } = this;
    const lease = this.#lease;
    this.#lease = undefined;
    await lease?.release();
    // After a fault, the release may fail, or pass the lock to a waiter that has left.
    this.#endHold(run.pauses.appliesSince(this.#grantedMs) ? run.ttlMs : (this.kind.holdLeastMs ?? 0));
  }

  async #repeat(step: 'keep' | 'cycle'): Promise<void> {
    const { run } = this;
    const sinceMs = run.world.nowMs;
    while (run.world.nowMs < Math.max(sinceMs, run.disturbedMs, run.pauses.endMs) + run.ttlMs) {
      if (step === 'cycle') for (const next of ['work', 'release', 'acquire'] as const) await this.take(next);
      else {
        const remainingMs = this.#lease?.remainingMs() ?? 0;
        if (remainingMs <= 0) return;
        this.#expectedMs = Infinity;
        await this.take(this.renews || remainingMs > 0.85 * run.ttlMs ? 'work' : 'extend');
      }
    }
  }

  async #wait(): Promise<void> {
    const { run } = this;
    const watch = (): void => {
      const dueMs = run.world.nowMs - GRACE_MS;
      if (run.pauses.appliesSince(dueMs) || this.#holds.appliesSince(dueMs)) alarm = run.world.after(RETRY_MS, watch);
      else run.fail(`grants did not resume: ${this.who} still waits at ${run.world.nowMs.toFixed()} ms`);
    };
    let alarm = run.world.after(GRACE_MS, watch);
    while (!this.#use(await this.acquire(this.kind, 180_000))) await run.sleep(RETRY_MS);
    alarm.cancel();
  }

  #use(lease: Lease | undefined): boolean {
    this.#lease = lease;
    if (lease === undefined) return false;
    this.#grantedMs = this.run.world.nowMs;
    this.#expectedMs = this.renews && !this.kind.manualExtension ? Infinity : this.#grantedMs + lease.remainingMs();
    this.#endHold(0);
    this.#endHold = this.#holds.open();
    const { holdLeastMs = 0, isShared = false, names, permitsOf, ttlMs = this.run.ttlMs } = this.kind;
    const slots = lease.slots.map((slot) => slotKey(permitsKey(NAME), slot));
    const resources = permitsOf === undefined ? names.map((name) => resourceKey('default', name)) : slots;
    if (resources.length === 0) this.run.fail('a permit has no slot');
    const remainingMs = (): number => (this.#lease === lease ? lease.remainingMs() : 0);
    const reliance = { who: this.who, resources, token: lease.token, isShared, remainingMs };
    this.oracle.add(reliance);
    // The grant is no older than the lease's TTL less its validity.
    const endMs = this.#grantedMs + lease.remainingMs() - ttlMs + holdLeastMs;
    if (holdLeastMs > ttlMs) this.oracle.addHold({ ...reliance, remainingMs: () => endMs - this.run.world.nowMs });
    return true;
  }
}
