import type { CoreContext } from '../core-context.js';
import { invariant } from '../invariant.js';
import type { ResourceKey } from '../names.js';
import type { Topic } from '../peers/topic.js';
import type { PriorityWaiter } from '../peers/topics.js';
import { Deadline } from '../structures/timer-queue.js';
import { SILENCE_MS } from '../time/timing.js';
import { goesBefore, type Margin } from './seniority.js';

export interface AnnouncedWaiter {
  readonly waitedMs: number;
  /** The start of the wait on the sender's clock, which identifies the waiter. */
  readonly arrival?: number | undefined;
  /** Whether the waiter wants an exclusive lock. */
  readonly isWriter: boolean;
  /** The limit of the semaphore whose permit the waiter wants, or 0 if it wants a lock. */
  readonly semaphoreLimit: number;
  /** The position in the sender's queue. */
  readonly position: number;
}

export interface RemoteWaiter extends AnnouncedWaiter {
  /** The start of the wait on this server's clock; never earlier than the true time. */
  readonly sinceMs: number;
}

interface RemoteQueue {
  /** Oldest first. */
  waiters: readonly RemoteWaiter[];
  /** The sender's number for the announcement, by which a late one is recognised. */
  sequence: number;
  validUntilMs: number;
  /** The timer that checks whether the announcement has expired. */
  readonly lapse: Deadline<ResourceKey>;
}

/**
 * The waiters that other servers have announced, with how long each has waited (its age). This server holds back its
 * own requests that arrived later. An age is never overestimated, so two servers cannot wait for each other.
 * Announcements may be lost, and expire unless they are repeated.
 */
export class Precedence {
  /** By resource and server. */
  readonly #queues = new Map<ResourceKey, Map<string, RemoteQueue>>();
  readonly #heardAtMs = new Map<string, number>();

  /** `onChanged` is called after every announcement, and when one expires. */
  constructor(
    private readonly ctx: CoreContext,
    private readonly onChanged: (key: ResourceKey) => void,
  ) {}

  /** Follows a topic that announces one waiter per resource and server. */
  follow(topic: Topic<PriorityWaiter>): this {
    this.ctx.peers.on(topic, ({ arrival, key, waits, waitedMs }, server) => {
      if (waits)
        this.update(
          key,
          server,
          [{ waitedMs, arrival, isWriter: true, semaphoreLimit: 0, position: 1 }],
          SILENCE_MS,
          0,
        );
      else this.#end(key, server);
    });
    return this;
  }

  /** Replaces a server's waiters for a resource, unless a later announcement has arrived first. */
  update(
    key: ResourceKey,
    server: string,
    waiters: readonly AnnouncedWaiter[],
    validMs: number,
    sequence: number,
  ): void {
    const nowMs = this.ctx.nowMs();
    const queues = this.#queues.get(key) ?? new Map<string, RemoteQueue>();
    const known = queues.get(server);
    if (known !== undefined && sequence < known.sequence) return;
    const estimates = new Map(known?.waiters.map(({ arrival, sinceMs }) => [arrival, sinceMs]));
    // A waiter without an `arrival` cannot be recognised again.
    estimates.delete(undefined);
    const remote = waiters.map(({ arrival, isWriter, semaphoreLimit, position, waitedMs }) => {
      const sinceMs = this.#estimate(nowMs, waitedMs, estimates.get(arrival));
      return { arrival, isWriter, semaphoreLimit, position, waitedMs, sinceMs };
    });
    const lapse = known?.lapse ?? new Deadline(key, () => this.#onLapse(key, server));
    queues.set(server, { waiters: remote, sequence, validUntilMs: nowMs + validMs, lapse });
    this.#queues.set(key, queues);
    this.#heardAtMs.set(server, nowMs);
    this.ctx.timers.set(lapse, nowMs + (remote.length === 0 ? validMs : SILENCE_MS));
    this.onChanged(key);
  }

  /**
   * Returns the start of a remote wait on this server's clock. The allowance for drift grows with the wait, so an
   * earlier estimate is usually better. That estimate must not exceed what the announced age allows. Otherwise, after
   * the sender's clock has stopped for a while, each server would consider the other's waiters older and wait for them.
   */
  #estimate(nowMs: number, waitedMs: number, earlierEstimateMs = Number.POSITIVE_INFINITY): number {
    const rate = 1 - this.ctx.settings.clockRateDrift;
    return Math.min(nowMs - waitedMs * rate, Math.max(earlierEstimateMs, nowMs - waitedMs / rate));
  }

  /** Whether another server has a valid announcement for the resource, even one without waiters. */
  isAnnounced(key: ResourceKey): boolean {
    return this.#queues.size > 0 && this.#queues.has(key);
  }

  /** Whether a waiter that satisfies the condition goes before a request that has waited since this time. */
  hasOlder(key: ResourceKey, sinceMs: number, margin: Margin, matches?: (waiter: RemoteWaiter) => boolean): boolean {
    if (this.#queues.size === 0) return false;
    for (const { waiters } of this.#queues.get(key)?.values() ?? []) {
      const first = matches === undefined ? waiters[0] : waiters.find(matches);
      if (first !== undefined && goesBefore(first.sinceMs, sinceMs, margin)) return true;
    }
    return false;
  }

  /** Returns the largest semaphore limit of the waiters that go before a request waiting since this time, or 0. */
  largestOlderLimit(key: ResourceKey, sinceMs: number): number {
    let largest = 0;
    for (const { waiters } of this.#queues.get(key)?.values() ?? []) {
      for (const waiter of waiters)
        if (goesBefore(waiter.sinceMs, sinceMs, 'slack')) largest = Math.max(largest, waiter.semaphoreLimit);
    }
    return largest;
  }

  /** Counts the waiters since before this time. Long queues are announced as samples, so it may be slightly too low. */
  countOlder(key: ResourceKey, sinceMs: number): number {
    let count = 0;
    for (const { waiters } of this.#queues.get(key)?.values() ?? []) {
      count += waiters.findLast((waiter) => goesBefore(waiter.sinceMs, sinceMs, 'exact'))?.position ?? 0;
    }
    return count;
  }

  /**
   * Ends an announcement that has expired, or whose server has been silent for `SILENCE_MS`. Otherwise checks later.
   */
  #onLapse(key: ResourceKey, server: string): void {
    const queue = this.#queues.get(key)?.get(server);
    invariant(queue !== undefined, 'L4', 'the timer of an announcement outlived it');
    const silentAtMs = (this.#heardAtMs.get(server) ?? Number.NEGATIVE_INFINITY) + SILENCE_MS;
    const endMs = Math.min(queue.validUntilMs, silentAtMs);
    if (endMs > this.ctx.nowMs()) this.ctx.timers.set(queue.lapse, endMs);
    else this.#end(key, server);
  }

  #end(key: ResourceKey, server: string): void {
    const queues = this.#queues.get(key);
    const queue = queues?.get(server);
    if (queues === undefined || queue === undefined) return;
    this.ctx.timers.cancel(queue.lapse);
    queues.delete(server);
    if (queues.size === 0) this.#queues.delete(key);
    const isSilent = (this.#heardAtMs.get(server) ?? 0) + SILENCE_MS <= this.ctx.nowMs();
    if (this.#queues.size === 0) this.#heardAtMs.clear();
    else if (isSilent) this.#heardAtMs.delete(server);
    this.onChanged(key);
  }
}
