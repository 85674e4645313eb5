import type { Clock, Timer } from '../../core/ports/index.js';
import type { YieldCall } from '../../core/unary/unary-lock.js';

const SWEEP_INTERVAL_MS = 100;
/** The share of a connection's streams that waiting calls may occupy. */
const WAITING_SHARE = 0.75;
/** Load balancers commonly allow 100 or 128 streams per client connection, which they spread over the replicas. */
const CROWDED_HOST_CALLS = 20;

/**
 * Keeps waiting `Acquire` calls from occupying every HTTP/2 stream of a client's channel, which would block the
 * `Extend` and `Release` calls they are waiting for. A periodic sweep makes the newest calls yield: they end early and
 * free their streams, while their requests stay queued for the client's next call.
 *
 * A load balancer hides the client's connection and its stream limit. So a host with many waiting calls also yields one
 * call per sweep, which keeps a full channel moving at a small, constant cost.
 */
export class WaitingCalls {
  readonly #byConnection: CallGroups;
  readonly #byHost: CallGroups;

  constructor(clock: Pick<Clock, 'after'>, maxStreamsPerConnection: number) {
    // A connection yields all calls above its limit at each sweep, and a host only one.
    this.#byConnection = new CallGroups(clock, Math.floor(maxStreamsPerConnection * WAITING_SHARE), Infinity);
    this.#byHost = new CallGroups(clock, CROWDED_HOST_CALLS, 1);
  }

  /** Tracks a call until the returned function is called. */
  add(peer: string, call: YieldCall): () => void {
    const leaveConnection = this.#byConnection.add(peer, call);
    const leaveHost = this.#byHost.add(peer.replace(/:\d+$/, ''), call);
    return () => {
      leaveConnection();
      leaveHost();
    };
  }
}

interface Group {
  readonly calls: Set<YieldCall>;
  sweep?: Timer | undefined;
}

/** Sweeps each group for as long as it has more calls than the limit. */
class CallGroups {
  readonly #groups = new Map<string, Group>();

  constructor(
    private readonly clock: Pick<Clock, 'after'>,
    private readonly limit: number,
    private readonly yieldsPerSweep: number,
  ) {}

  add(key: string, call: YieldCall): () => void {
    const group = this.#groups.getOrInsertComputed(key, () => ({ calls: new Set() }));
    group.calls.add(call);
    this.#schedule(group);
    return () => {
      group.calls.delete(call);
      if (group.calls.size > 0) return;
      group.sweep?.cancel();
      this.#groups.delete(key);
    };
  }

  #schedule(group: Group): void {
    if (group.calls.size > this.limit) group.sweep ??= this.clock.after(SWEEP_INTERVAL_MS, () => this.#sweep(group));
  }

  #sweep(group: Group): void {
    let remaining = this.yieldsPerSweep;
    // Newest first. Calling a `YieldCall` ends the waiting call, or returns false if it is about to be answered.
    for (const call of [...group.calls].slice(this.limit).reverse()) {
      if (call()) remaining -= 1;
      if (remaining === 0) break;
    }
    group.sweep = undefined;
    this.#schedule(group);
  }
}
