import { isShared, sharersIn } from '#support/redlock/lock-values.js';
import type { ModelRedis } from '#support/redlock/model-redis.js';
import type { ReleaseEntry } from '../../../server/src/core/ports/index.js';
import { LockKeys } from '../../../server/src/store/redlock/coordinator/keys.js';
import {
  type LockValue,
  lockValue,
  type NodeAcquireEntry,
  type NodeHandOffEntry,
  type NodeId,
  type RepairEntry,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import type { RedlockSettings } from '../../../server/src/store/redlock/coordinator/settings.js';
import { valueAt } from './split-by-key.js';

const NOTHING: readonly never[] = [];

/** A leftover counts only if it is seen twice, this far apart. */
const CHECK_INTERVAL_MS = 50;
/** The time allowed to send a pending release after a node reconnects. */
const RELEASE_DELAY_MS = 50;
/** The time allowed to retry a release that a node failed. */
const AGAIN_MS = 350;

export interface LeftoverCheckerPorts {
  nowMs(): number;
  /** Whether another server has repaired this value; see `valueAt`. */
  isRepaired(value: string): boolean;
  /** Whether a quorum of nodes votes at this server, not counting these. */
  hasQuorumWithout(nodes: readonly NodeId[]): boolean;
  violated(what: string, lock: string): void;
}

interface PendingCall {
  readonly node: NodeId;
  readonly sentMs: number;
  /** Whether a lease's TTL shortens the call's deadline. */
  readonly hasTtl: boolean;
}

/**
 * Checks I6 for one server process: failed acquires and released leases leave no key on a reachable node. A node is
 * reachable if it answered a much later call and nothing was lost in between.
 *
 * Repairs by another server are exempt. That server may process an old extension before a quorum has seen the release,
 * and correctly repair the lease on a node that has. The node then keeps it until it expires. The same goes for a
 * value that a copy has written, but only on the copy's target.
 */
export class LeftoverChecker {
  /** Values that the server requested but does not hold, and since when. Oldest first. */
  readonly #leftSinceMs = new Map<string, number>();
  /** Every key ever requested. Much cheaper to scan than the values. */
  readonly #locks = new Set<string>();
  /** Granted values. Sending one to a slow node after the grant is not a new acquire. */
  readonly #held = new Set<string>();
  /** Values that are allowed to remain. */
  readonly #excused = new Set<string>();
  /** The leftovers seen on each node, and since when. */
  readonly #seen = new Map<ModelRedis, ReadonlyMap<string, number>>();
  /** When each node should have received all pending releases. */
  readonly #releasedByMs = new Map<ModelRedis, number>();
  readonly #pending = new Set<PendingCall>();
  readonly #deadlineMs: number;
  readonly #keys: LockKeys;
  readonly #graceMs: number;
  readonly #keptMs: number;

  constructor(
    settings: RedlockSettings,
    private readonly ports: LeftoverCheckerPorts,
  ) {
    this.#keys = new LockKeys(settings.keyTemplate);
    // Two rounds, each with the longest time that an acquire waits for its nodes.
    this.#graceMs = 2 * Math.min(settings.nodeDeadlineMs, settings.maxTtlMs / 10) + RELEASE_DELAY_MS;
    this.#deadlineMs = settings.nodeDeadlineMs;
    this.#keptMs = 3 * settings.maxTtlMs;
  }

  /** Records a call that may set these values. */
  asked(entries: readonly (NodeAcquireEntry | NodeHandOffEntry)[]): void {
    for (const { key, value } of entries) {
      const asked = valueAt(key, value);
      if (!this.#excused.has(asked) && !this.#held.has(asked)) this.#leave(key, asked);
    }
  }

  /**
   * Exempts duplicated calls. A late duplicate may be accepted where the original was refused, or repair a released
   * lease on a minority. It then stays until it expires.
   */
  copied(entries: readonly (NodeAcquireEntry | NodeHandOffEntry | RepairEntry)[]): void {
    for (const { key, value } of entries) this.#excuse(valueAt(key, value));
  }

  granted(key: string, value: LockValue): void {
    const held = valueAt(key, value);
    this.#held.add(held);
    this.#leftSinceMs.delete(held);
  }

  released({ resource, hashes, token }: ReleaseEntry): void {
    if (token === undefined) return;
    const key = this.#keys.keyOf(resource);
    for (const hash of hashes) {
      const value = valueAt(key, lockValue(hash, Number(token)));
      this.#held.delete(value);
      if (!this.#excused.has(value)) this.#leave(key, value);
    }
  }

  /** Records a call to a node. Call the result when it is answered. */
  sent(node: NodeId, hasTtl: boolean): () => void {
    const call = { node, sentMs: this.ports.nowMs(), hasTtl };
    this.#pending.add(call);
    return () => void this.#pending.delete(call);
  }

  /** Records a lost connection. */
  lost(redis: ModelRedis): void {
    this.#waitFor(redis, RELEASE_DELAY_MS);
  }

  /** Records a failed call. */
  failed(redis: ModelRedis): void {
    this.#waitFor(redis, AGAIN_MS);
  }

  /** Checks a node that has answered a call sent at `sentMs`. */
  answered(redis: ModelRedis, sentMs: number): void {
    if (sentMs <= (this.#releasedByMs.get(redis) ?? Number.NEGATIVE_INFINITY)) return;
    const nowMs = this.ports.nowMs();
    if (this.#mayHoldBackReleases(nowMs)) return;
    const known = this.#seen.get(redis);
    let seen: Map<string, number> | undefined;
    for (const key of this.#locks) {
      for (const value of valuesIn(redis.keys.get(key))) {
        const there = valueAt(key, value);
        const leftMs = this.#leftSinceMs.get(there);
        if (leftMs === undefined || this.ports.isRepaired(there) || redis.copied.values.has(value)) continue;
        if (sentMs <= leftMs + this.#graceMs || sentMs > leftMs + this.#keptMs) continue;
        const sinceMs = known?.get(there) ?? nowMs;
        seen ??= new Map();
        seen.set(there, sinceMs);
        if (nowMs < sinceMs + CHECK_INTERVAL_MS) continue;
        this.ports.violated(`${redis.id} still has ${value}, which was aborted or released`, key);
      }
    }
    if (seen !== undefined) this.#seen.set(redis, seen);
    else if (known !== undefined) this.#seen.delete(redis);
  }

  /** Without a quorum that answers, releases wait up to one node deadline behind a call without a TTL (L1). */
  #mayHoldBackReleases(nowMs: number): boolean {
    const slow = [...this.#pending].filter(({ sentMs }) => nowMs - sentMs > RELEASE_DELAY_MS);
    const isAwaited = slow.some(
      ({ hasTtl, sentMs }) => !hasTtl && nowMs - sentMs <= this.#deadlineMs + RELEASE_DELAY_MS,
    );
    return isAwaited && !this.ports.hasQuorumWithout(slow.map(({ node }) => node));
  }

  #waitFor(redis: ModelRedis, forMs: number): void {
    this.#releasedByMs.set(redis, Math.max(this.#releasedByMs.get(redis) ?? 0, this.ports.nowMs() + forMs));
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

/** Returns a key's exclusive value, or the values of all its readers. */
function valuesIn(text: string | undefined): readonly string[] {
  if (text === undefined) return NOTHING;
  return isShared(text) ? sharersIn(text, 0).map(({ value }) => value) : [text];
}
