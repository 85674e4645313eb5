import type { NodeId } from '../nodes/redis-node.js';

/** A report stays on a node for five seconds, so polls that are further apart than this may miss one. */
const MAX_POLL_GAP_MS = 4_000;

/**
 * Tracks until when other servers may have used the members that this server finds replaced. During a rolling deploy
 * they still grant on the old machines, so a bootstrap must count its quarantine from then. The evidence is the list of
 * reachable members that every server leaves on each node that it polls.
 */
export class UseElsewhere {
  readonly #lastPolls = new Map<NodeId, { readonly receivedMs: number; readonly used: readonly NodeId[] }>();
  readonly #untilMs = new Map<NodeId, number>();

  /** Notes a poll of `node`. Of the replaced members, others reach those in `used`, and `moved` have a new address. */
  polled(node: NodeId, receivedMs: number, used: readonly NodeId[], moved: readonly NodeId[]): void {
    const last = this.#lastPolls.get(node) ?? { receivedMs, used: [] };
    const unwatched = receivedMs - last.receivedMs > MAX_POLL_GAP_MS ? moved : [];
    // A use that the previous poll showed may have lasted until now.
    for (const id of [...used, ...last.used, ...unwatched]) this.#untilMs.set(id, receivedMs);
    this.#lastPolls.set(node, { receivedMs, used });
  }

  untilMs(ids: readonly NodeId[]): number {
    return Math.max(...ids.map((id) => this.#untilMs.get(id) ?? Number.NEGATIVE_INFINITY));
  }
}
