import type { LockValue, NodeId } from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';

/**
 * Checks that a server process never proposes a token twice for one lock (S2). Otherwise a delayed abort of the first
 * acquire could delete the lease from the second.
 */
export class ProposalChecker {
  /** The last token that each node was asked to take for each lock. */
  readonly #last = new Map<NodeId, Map<string, string>>();

  constructor(private readonly violated: (guarantee: string, what: string, lock: string) => void) {}

  /** Checks an acquire that is sent to a node. Each node receives an acquire once. */
  sent(node: NodeId, entries: readonly { readonly key: string; readonly value: LockValue }[]): void {
    if (entries.length === 0) return;
    const last = this.#last.get(node) ?? new Map<string, string>();
    this.#last.set(node, last);
    for (const { key, value } of entries) {
      const token = value.slice(value.lastIndexOf(':') + 1);
      if (last.get(key) === token) this.violated('S2', `token ${token} is proposed to ${node} for a second time`, key);
      last.set(key, token);
    }
  }
}
