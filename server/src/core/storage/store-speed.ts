import type { PeerChannel } from '../peers/peer-channel.js';
import { isBoolean } from '../peers/shapes.js';
import { jsonTopic } from '../peers/topic.js';
import type { CorePorts } from '../ports/index.js';

const STORE_FAST = jsonTopic('store-fast', isBoolean);
/** A server counts as slow for this long after the answer to a slow call. */
const SLOW_FOR_MS = 5_000;

/** Tells a store that is slow for all servers from one that is slow only here; see ../README.md. */
export class StoreSpeed {
  #reportedAtMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly ports: Pick<CorePorts, 'clock' | 'store'>,
    private readonly peers: PeerChannel,
  ) {
    peers.on(STORE_FAST, () => {
      this.#reportedAtMs = ports.clock.nowMs();
    });
  }

  /** Tells the other servers of a fast call, if this server could take over their leases. */
  reportFastCall(): void {
    const { capabilities, nodes } = this.ports.store;
    const canTakeOver = capabilities.resumeAfterRestart && nodes?.blockingReason() === undefined;
    if (canTakeOver && !this.#isSlow()) this.peers.send(STORE_FAST, true);
  }

  /**
   * Whether this server is slow, and another has reported a fast call since a wait for the store began. An earlier
   * report may predate a slowdown of all servers.
   */
  hasFasterPeer(waitingSinceMs: number): boolean {
    return this.#reportedAtMs > waitingSinceMs && this.#isSlow();
  }

  #isSlow(): boolean {
    const answeredAtMs = this.ports.store.nodes?.slowAnswerAtMs;
    return answeredAtMs !== undefined && this.ports.clock.nowMs() - answeredAtMs < SLOW_FOR_MS;
  }
}
