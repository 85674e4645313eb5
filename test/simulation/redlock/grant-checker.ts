import type {
  LockValue,
  NodeAcquireEntry,
  NodeId,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import type { RedlockSettings } from '../../../server/src/store/redlock/coordinator/settings.js';
import { valueAt } from './split-by-key.js';

export interface GrantCheckerPorts {
  readonly settings: Pick<RedlockSettings, 'clockRateDrift' | 'clockMarginMs'>;
  readonly quorum: number;
  /** The approximate time at the nodes. */
  nodesUs(): number;
  /** By the server's own clock. */
  nowMs(): number;
  /** Whether the server counts this node as a voter. */
  mayVote(node: NodeId): boolean;
  violated(guarantee: string, what: string, lock: string): void;
}

type SentEntry = Pick<NodeAcquireEntry, 'key' | 'value'>;

interface Call {
  /** When the first node was asked. */
  readonly sentMs: number;
  /** The nodes that accepted while they were voters. */
  readonly voters: Set<NodeId>;
}

/** A reply that the server is processing. */
interface PendingReply {
  readonly node: NodeId;
  readonly calls: readonly Call[];
}

/** Larger than any simulated offset between node clocks and tokens. */
const FAR_US = 1_800_000_000;

/**
 * Checks the grants of one server process against the replies that it received:
 * - a quorum of the nodes that it counts as voters accepted (I10);
 * - the lease is still valid when it is granted (S3);
 * - proposed tokens stay near the nodes' time, whatever ballots a node reports (S2).
 */
export class GrantChecker {
  readonly #calls = new Map<string, Call>();
  #reply: PendingReply | undefined;

  constructor(private readonly ports: GrantCheckerPorts) {}

  /** Records an acquire call that is sent to a node. */
  sent(entries: readonly SentEntry[]): void {
    for (const { key, value } of entries) {
      const call = valueAt(key, value);
      if (this.#calls.has(call)) continue;
      this.#calls.set(call, { sentMs: this.ports.nowMs(), voters: new Set() });
      const aheadUs = Number(value.slice(value.lastIndexOf(':') + 1)) - this.ports.nodesUs();
      if (Math.abs(aheadUs) < FAR_US) continue;
      this.ports.violated('S2', `${value} is proposed, ${aheadUs.toFixed()} µs ahead of the nodes`, key);
    }
  }

  /** Delivers a reply through `take`. Counts it afterwards, because its timestamp may disqualify the node. */
  deliver(
    node: NodeId,
    entries: readonly SentEntry[],
    votes: readonly { readonly kind: string }[],
    take: () => void,
  ): void {
    const accepted = entries.filter((_, index) => votes[index]?.kind === 'ok');
    const calls = accepted.flatMap(({ key, value }) => this.#calls.get(valueAt(key, value)) ?? []);
    // Reentrant: a call that this reply triggers may fail synchronously.
    if (calls.length > 0) this.#reply = { node, calls };
    take();
    if (calls.length > 0) this.#count();
  }

  /** Checks a grant. */
  granted(key: string, value: LockValue, ttlMs: number): void {
    this.#count();
    const call = this.#calls.get(valueAt(key, value));
    this.#calls.delete(valueAt(key, value));
    const { quorum, settings } = this.ports;
    const votes = call?.voters.size ?? 0;
    if (votes < quorum) {
      const what = `${value} was granted on the votes of ${votes} nodes that may vote`;
      this.ports.violated('I10', `${what}, where a quorum is ${quorum}`, key);
    }
    const validMs = ttlMs * (1 - settings.clockRateDrift) - settings.clockMarginMs;
    const takenMs = this.ports.nowMs() - (call?.sentMs ?? 0);
    if (takenMs < validMs) return;
    const what = `${value} was granted after ${takenMs.toFixed(1)} ms, and was valid for ${validMs.toFixed(1)} ms`;
    this.ports.violated('S3', what, key);
  }

  #count(): void {
    const reply = this.#reply;
    this.#reply = undefined;
    if (reply === undefined || reply.calls.length === 0 || !this.ports.mayVote(reply.node)) return;
    for (const { voters } of reply.calls) voters.add(reply.node);
  }
}
