import type { CoreContext } from '../core-context.js';
import { storeExpiry } from '../model/validity.js';
import type { ReleaseEntry } from '../ports/index.js';
import { Deadline } from '../structures/timer-queue.js';
import { STORE_RETRY_MS } from '../time/timing.js';

/** The limit on queued records. Further records are left to expire. */
export const MAX_RETRIES = 20_000;
/** The limit on records in one store call, so that a store that has just recovered can also extend leases. */
export const RETRY_BATCH = 500;

interface Retry {
  readonly entry: ReleaseEntry;
  readonly fromMs: number;
  /** When to give up, and leave the record to expire. */
  readonly untilMs: number;
}

/**
 * Repeats the releases that the store has not confirmed, so that a short outage does not leave a lock taken for a TTL.
 * The client has had its answer, and no session or queue waits for a retry. A retry only deletes: it never hands off.
 *
 * Add only a hash and token that no client will rely on again (S1). A request whose grant was undone keeps its hash, so
 * its records must name the token.
 */
export class ReleaseRetries {
  /** In the order of their next tries. A retry stays here during its store call. */
  readonly #queue = new Set<Retry>();
  /** Until the store confirms a release, each call has one record. */
  readonly #pause = new Deadline(1, (count) => this.#send(count));

  constructor(private readonly ctx: CoreContext) {}

  /** Queues the records of one lease. `fromMs` is the end of its minimum hold, before which they are not released. */
  add(entries: readonly ReleaseEntry[], fromMs = this.ctx.nowMs()): void {
    const { settings } = this.ctx;
    // A queue with records already has a call or a pause under way.
    if (this.#queue.size === 0) this.#startPause();
    const untilMs = storeExpiry(settings, Math.max(fromMs, this.ctx.nowMs()), settings.limits.maxTtlMs);
    for (const entry of entries.slice(0, MAX_RETRIES - this.#queue.size)) this.#queue.add({ entry, fromMs, untilMs });
  }

  #startPause(): void {
    this.ctx.timers.set(this.#pause, this.ctx.nowMs() + STORE_RETRY_MS);
  }

  #send(count: number): void {
    const nowMs = this.ctx.nowMs();
    const due: Retry[] = [];
    for (const retry of this.#queue) {
      // A call in flight would delay the shutdown. The clients of a draining server list their releases at the next.
      if (nowMs >= retry.untilMs || this.ctx.draining) this.#queue.delete(retry);
      else if (nowMs >= retry.fromMs && due.length < count) due.push(retry);
    }
    if (due.length > 0) this.#release(due);
    else if (this.#queue.size > 0) this.#startPause();
  }

  #release(retries: readonly Retry[]): void {
    const failed: Retry[] = [];
    let left = retries.length;
    for (const retry of retries) {
      this.ctx.store.release(retry.entry, (answer) => {
        if (answer === 'unknown') failed.push(retry);
        else this.ctx.onKeyFreed(retry.entry.resource);
        left -= 1;
        if (left > 0) return;
        // Failures go to the back, so that one locked row cannot hold up the other records.
        for (const each of retries) this.#queue.delete(each);
        for (const each of failed) this.#queue.add(each);
        if (failed.length < retries.length) this.#send(RETRY_BATCH);
        else this.#startPause();
      });
    }
  }
}
