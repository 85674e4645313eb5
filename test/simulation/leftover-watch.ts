import type { ReleaseBid } from '../../server/src/core/ports.js';
import { LockKeys } from '../../server/src/store/redlock/coordinator/keys.js';
import {
  type AcquireEntry,
  type HandOffEntry,
  type LockValue,
  lockValue,
  type RepairEntry,
} from '../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import type { RedlockSettings } from '../../server/src/store/redlock/coordinator/settings.js';
import type { ModelRedis } from '../support/redlock/model-redis.js';
import { isShared, sharersIn } from '../support/redlock/model-sharing.js';
import { valueAt } from './lock-by-lock.js';

const NOTHING: readonly never[] = [];

/** A leftover that is seen twice, so far apart, was not about to be deleted. */
const LOOKS_APART_MS = 50;
/** What could not be told is told as soon as the node is there again, … */
const TOLD_MS = 50;
/** … and what it failed to do is tried again after a while. */
const AGAIN_MS = 350;

export interface LeftoverWatchPorts {
  nowMs(): number;
  /** Another server has put this back at a node that missed it; see `valueAt`. */
  isPutBack(value: string): boolean;
  violated(what: string, lock: string): void;
}

/**
 * What one life of a server leaves at nodes: of a bid that came to nothing, and of a lease that was given back, nothing stays
 * at a node that the server reaches (I6). Whether it does is seen from its calls: a node that has answered what was sent long
 * after the bid, with nothing lost in between, could have been told.
 *
 * Another server may extend a lease by what its client sent there before it moved and gave the lease back. Where a quorum has not
 * heard of that yet, it rightly puts the lease back at a node that has, which then keeps it until it expires.
 */
export class LeftoverWatch {
  /** Values at locks that the server has asked for, and does not, or not any more, hold; since when. The oldest first. */
  readonly #leftSinceMs = new Map<string, number>();
  /** Keys of the locks that were ever asked for: far fewer than there are values of them. */
  readonly #locks = new Set<string>();
  /** Values that are to stay: what is sent to a slow node after the decision is no other bid. */
  readonly #held = new Set<string>();
  /** Values that may be left. */
  readonly #excused = new Set<string>();
  /** What a node was seen to have still, and since when. */
  readonly #seen = new Map<ModelRedis, ReadonlyMap<string, number>>();
  /** By when whatever has to be told to a node is told. */
  readonly #tellableMs = new Map<ModelRedis, number>();
  /** Calls about no lease of this server's that have no answer yet. Releases wait behind them, for a node deadline at most. */
  readonly #questions = new Set<{ readonly sentMs: number }>();
  readonly #deadlineMs: number;
  readonly #keys: LockKeys;
  readonly #graceMs: number;
  readonly #keptMs: number;

  constructor(
    settings: RedlockSettings,
    private readonly ports: LeftoverWatchPorts,
  ) {
    this.#keys = new LockKeys(settings.keyTemplate);
    // No bid waits longer for its nodes, and none has more than two rounds.
    this.#graceMs = 2 * Math.min(settings.nodeDeadlineMs, settings.maxTtlMs / 10) + TOLD_MS;
    this.#deadlineMs = settings.nodeDeadlineMs;
    this.#keptMs = 3 * settings.maxTtlMs;
  }

  /** A call that may set these values leaves. */
  asked(entries: readonly (AcquireEntry | HandOffEntry)[]): void {
    for (const { key, value } of entries) {
      const asked = valueAt(key, value);
      if (!this.#excused.has(asked) && !this.#held.has(asked)) this.#leave(key, asked);
    }
  }

  /**
   * A late copy of a call may be accepted where the call was refused, and then stays until it expires; that of a repair may put
   * back what was given back, on a minority.
   */
  copied(entries: readonly (AcquireEntry | HandOffEntry | RepairEntry)[]): void {
    for (const { key, value } of entries) this.#excuse(valueAt(key, value));
  }

  granted(key: string, value: LockValue): void {
    const held = valueAt(key, value);
    this.#held.add(held);
    this.#leftSinceMs.delete(held);
  }

  released({ resource, hashes, token }: ReleaseBid): void {
    if (token === undefined) return;
    const key = this.#keys.keyOf(resource);
    for (const hash of hashes) {
      const value = valueAt(key, lockValue(hash, Number(token)));
      this.#held.delete(value);
      if (!this.#excused.has(value)) this.#leave(key, value);
    }
  }

  /** A question leaves for a node; the result is called with its answer. */
  questioned(): () => void {
    const question = { sentMs: this.ports.nowMs() };
    this.#questions.add(question);
    return () => void this.#questions.delete(question);
  }

  /** What was sent to a node is lost with its connection. */
  lost(redis: ModelRedis): void {
    this.#waitFor(redis, TOLD_MS);
  }

  /** A node could not do what it was asked. */
  failed(redis: ModelRedis): void {
    this.#waitFor(redis, AGAIN_MS);
  }

  /** A node has answered what was sent then. */
  answered(redis: ModelRedis, sentMs: number): void {
    if (sentMs <= (this.#tellableMs.get(redis) ?? Number.NEGATIVE_INFINITY)) return;
    const nowMs = this.ports.nowMs();
    for (const question of this.#questions) {
      const ageMs = nowMs - question.sentMs;
      if (ageMs > TOLD_MS && ageMs <= this.#deadlineMs + TOLD_MS) return;
    }
    const known = this.#seen.get(redis);
    let seen: Map<string, number> | undefined;
    for (const key of this.#locks) {
      for (const value of valuesIn(redis.keys.get(key))) {
        const there = valueAt(key, value);
        const leftMs = this.#leftSinceMs.get(there);
        if (leftMs === undefined || this.ports.isPutBack(there)) continue;
        if (sentMs <= leftMs + this.#graceMs || sentMs > leftMs + this.#keptMs) continue;
        const sinceMs = known?.get(there) ?? nowMs;
        seen ??= new Map();
        seen.set(there, sinceMs);
        if (nowMs < sinceMs + LOOKS_APART_MS) continue;
        this.ports.violated(`${redis.id} still has ${value}, of which nothing came or is left`, key);
      }
    }
    if (seen !== undefined) this.#seen.set(redis, seen);
    else if (known !== undefined) this.#seen.delete(redis);
  }

  #waitFor(redis: ModelRedis, forMs: number): void {
    this.#tellableMs.set(redis, Math.max(this.#tellableMs.get(redis) ?? 0, this.ports.nowMs() + forMs));
  }

  #leave(key: string, value: string): void {
    const nowMs = this.ports.nowMs();
    this.#locks.add(key);
    this.#leftSinceMs.delete(value);
    this.#leftSinceMs.set(value, nowMs);
    for (const [oldest, sinceMs] of this.#leftSinceMs) {
      if (nowMs <= sinceMs + this.#keptMs) return;
      this.#leftSinceMs.delete(oldest);
    }
  }

  #excuse(value: string): void {
    this.#excused.add(value);
    this.#leftSinceMs.delete(value);
  }
}

/** What stands at a lock: one value, or those of all who share it. */
function valuesIn(text: string | undefined): readonly string[] {
  if (text === undefined) return NOTHING;
  return isShared(text) ? sharersIn(text, 0).map(({ value }) => value) : [text];
}
