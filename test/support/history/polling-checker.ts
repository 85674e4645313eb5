import { type ResourceKey, resourceKey, type SessionId } from '../../../server/src/core/names.js';
import { PeerChannel } from '../../../server/src/core/peers/peer-channel.js';
import type { LeaseStore } from '../../../server/src/core/ports/index.js';
import { QUEUE } from '../../../server/src/core/queues/queue-announcer.js';
import { ObservedStore, type StoreResult } from './observed-store.js';
import type { QueueObserver, WatchedServer } from './queue-observer.js';

/** The 200 ms that L1 allows between store calls, measured by the slowest simulated clock (5% slow). */
const LONGEST_PAUSE_MS = 200 / 0.95;
/** Extra backoff after the store was unavailable. */
const UNAVAILABLE_BACKOFF_MS = 300;
/** How long another server's announcement lasts if its cancellation is lost. */
const RESERVED_MS = 350;
/** How long L1 lets a server keep a free resource for a unary caller between two calls, by the slowest clock. */
const EXPECTED_MS = 250 / 0.95;
/** Margin on a TTL, which the server measures by its own clock. */
const LONGER = 1.1;

/** What a server has learned about a resource from its store. */
interface Known {
  /** Store calls in flight. */
  calls: number;
  /** The last time at which the server had a reason not to call the store. */
  reasonMs: number;
  /** Single-server stores only: when the record that caused a refusal expires. */
  refusedUntilMs: number;
  /** Until when the server may keep the resource for a unary caller. */
  keptUntilMs: number;
  /** The open `Acquire` calls of unary callers that want this resource together with others. */
  multiResourceCalls: number;
  /** Resources that have had readers are not checked. */
  isShared: boolean;
  /** Since when the waiters that other servers have announced have waited, and until when that counts. */
  announced: { readonly sinceMs: number; readonly untilMs: number }[];
  /** The holder at this server. */
  holder: { readonly sessionId: SessionId; readonly token: bigint; untilMs: number } | undefined;
}

/** One run of a server process. */
interface ServerRun {
  readonly hasPeers: boolean;
  readonly known: Map<ResourceKey, Known>;
  /** The true time and the server's clock at the last check. */
  checkedAt?: readonly [trueMs: number, clockMs: number];
  /** The time that the server's clock has missed in suspends. Its waiters are younger by that much. */
  readonly gaps: { readonly atMs: number; readonly missedMs: number }[];
}

export interface PollingCheckerPorts {
  nowMs(): number;
  violated(guarantee: string, what: string, resource: string): void;
}

/**
 * Checks L1: while a connected client waits for a resource without a local holder, the server keeps polling the store.
 * A server that has heard of an older waiter leaves that to its server. With several servers, a disconnected holder does not count, because it may have released elsewhere.
 *
 * The store's answers do not matter, so this holds under every fault that leaves the server running.
 */
export class PollingChecker {
  readonly #lives = new Map<string, ServerRun>();

  constructor(
    private readonly queues: Pick<
      QueueObserver,
      'isConnected' | 'disconnectedForMs' | 'mayBeReserved' | 'mayBeReservedElsewhere' | 'waitedFor'
    >,
    private readonly ports: PollingCheckerPorts,
  ) {}

  /** Wraps the store of a server that is starting. A late message from its previous run counts as another server's. */
  begins(server: string, store: LeaseStore, serverId = server): LeaseStore {
    const life: ServerRun = { hasPeers: store.capabilities.severalServers, known: new Map(), gaps: [] };
    this.#lives.set(server, life);
    const peers = new PeerChannel('', { nowMs: () => 0, atTurnEnd: () => undefined }, undefined);
    peers.on(QUEUE, ([key, , , , [first]], sender) => {
      if (first === undefined || sender === serverId) return;
      const known = this.#known(life, key);
      const nowMs = this.ports.nowMs();
      const current = known.announced.filter(({ untilMs }) => untilMs > nowMs - LONGEST_PAUSE_MS);
      known.announced = [...current, { sinceMs: nowMs - first[0] * LONGER, untilMs: nowMs + RESERVED_MS * LONGER }];
    });
    return new ObservedStore(store, {
      heard: (payload) => peers.receive(payload),
      called: (resource, isShared) => {
        const known = this.#known(life, resource);
        known.calls += 1;
        known.isShared ||= isShared;
      },
      answered: (resource, result) => {
        const known = this.#known(life, resource);
        known.calls -= 1;
        this.#hasReason(known);
        this.#note(life, known, result);
      },
      noted: (resource, result) => this.#note(life, this.#known(life, resource), result),
    });
  }

  /** Records that a server has told a unary caller to repeat its `Acquire`. */
  expectsCaller(server: string, resources: readonly ResourceKey[]): void {
    const life = this.#lives.get(server);
    if (life === undefined) return;
    for (const resource of resources) this.#known(life, resource).keptUntilMs = this.ports.nowMs() + EXPECTED_MS;
  }

  /** Records a unary `Acquire`, which may reserve its resources if it has several. Call the result at its answer. */
  acquires(server: string, resources: readonly ResourceKey[]): () => void {
    const life = this.#lives.get(server);
    const wanted = life !== undefined && resources.length > 1 ? resources.map((key) => this.#known(life, key)) : [];
    for (const known of wanted) known.multiResourceCalls += 1;
    return () => {
      for (const known of wanted) known.multiResourceCalls -= 1;
    };
  }

  /** Lists the resources that have an exclusive waiter at a server. */
  waitedFor(server: WatchedServer): ReturnType<QueueObserver['waitedFor']> {
    return this.queues.waitedFor(server);
  }

  /** Call at least every `slackMs`. `goesOn`: the server is running and not paused. */
  check(server: WatchedServer, goesOn: boolean, slackMs: number): void {
    const life = this.#lives.get(server.name);
    if (life === undefined) return;
    const missedMs = this.#noteGap(server, life);
    if (!goesOn || missedMs > 0) {
      // A stopped clock delays the server's timers. A short suspend can fall between two checks.
      const delayMs = goesOn ? missedMs : slackMs;
      for (const known of life.known.values()) {
        if (goesOn) known.reasonMs += delayMs;
        else this.#hasReason(known, UNAVAILABLE_BACKOFF_MS);
        if (known.holder !== undefined) known.holder.untilMs += delayMs;
        known.refusedUntilMs += delayMs;
        known.keptUntilMs += delayMs;
      }
    }
    if (!goesOn) return;
    const nowMs = this.ports.nowMs();
    for (const { resource, sinceMs } of this.queues.waitedFor(server)) {
      // Multi-resource requests are bypassed and get reservations instead (L2).
      if (resource.includes('+')) continue;
      const key = resourceKey('default', resource);
      const known = this.#known(life, key);
      const callerMayReserve = this.#lives.values().some((each) => each.known.get(key)?.multiResourceCalls);
      // A reason found by polling may last until just before the next poll.
      if (callerMayReserve || this.queues.mayBeReservedElsewhere(server, resource))
        this.#hasReason(known, RESERVED_MS + slackMs);
      else if (known.isShared || this.queues.mayBeReserved(server, resource)) this.#hasReason(known, slackMs);
      else if (known.calls > 0) this.#hasReason(known);
      else if (this.#isHeld(server, life, known)) this.#hasReason(known, slackMs);
      // The holder may have connected and left since the last poll. The pause starts when it leaves.
      else if (known.holder !== undefined)
        this.#hasReason(known, -this.queues.disconnectedForMs(server, known.holder.sessionId));
      const seemsSinceMs = life.gaps.reduce((sum, gap) => sum + (gap.atMs > sinceMs ? gap.missedMs : 0), sinceMs);
      const older = known.announced.filter((other) => other.sinceMs < seemsSinceMs).map(({ untilMs }) => untilMs);
      const idleMs = nowMs - Math.max(known.reasonMs, known.refusedUntilMs, sinceMs, ...older);
      if (idleMs <= LONGEST_PAUSE_MS || nowMs <= known.keptUntilMs) continue;
      const what = `${server.name} has not asked for ${resource} for ${idleMs.toFixed()} ms`;
      this.ports.violated('L1', `${what}, despite a connected waiter and no local holder`, resource);
      this.#hasReason(known);
    }
  }

  /** Returns the time that the server's clock has missed since the last check. */
  #noteGap(server: WatchedServer, life: ServerRun): number {
    const [atMs, clockMs] = [this.ports.nowMs(), server.nowMs()];
    const [lastMs, lastClockMs] = life.checkedAt ?? [atMs, clockMs];
    life.checkedAt = [atMs, clockMs];
    if (atMs - lastMs <= LONGER * (clockMs - lastClockMs)) return 0;
    const missedMs = atMs - lastMs - (clockMs - lastClockMs);
    life.gaps.push({ atMs, missedMs });
    return missedMs;
  }

  #isHeld({ name }: WatchedServer, { hasPeers }: ServerRun, { holder }: Known): boolean {
    if (holder === undefined || holder.untilMs < this.ports.nowMs()) return false;
    return !hasPeers || this.queues.isConnected(name, holder.sessionId);
  }

  #hasReason(known: Known, forMs = 0): void {
    known.reasonMs = Math.max(known.reasonMs, this.ports.nowMs() + forMs);
  }

  #known({ known }: ServerRun, resource: ResourceKey): Known {
    const found = known.get(resource);
    if (found !== undefined) return found;
    const fresh: Known = {
      calls: 0,
      announced: [],
      refusedUntilMs: 0,
      keptUntilMs: 0,
      multiResourceCalls: 0,
      isShared: false,
      reasonMs: this.ports.nowMs(),
      holder: undefined,
    };
    known.set(resource, fresh);
    return fresh;
  }

  #note({ hasPeers }: ServerRun, known: Known, result: StoreResult): void {
    const { holder } = known;
    switch (result.kind) {
      case 'granted': {
        const { sessionId, ttlMs } = result.grantee;
        known.holder = { sessionId, token: result.token, untilMs: this.ports.nowMs() + LONGER * ttlMs };
        return;
      }
      case 'renewed':
        if (holder?.token === result.token) holder.untilMs = this.ports.nowMs() + LONGER * result.ttlMs;
        return;
      case 'over':
        if (holder?.token === result.token) known.holder = undefined;
        if (result.isUnknown) this.#hasReason(known, UNAVAILABLE_BACKOFF_MS);
        return;
      case 'unknown':
        this.#hasReason(known, UNAVAILABLE_BACKOFF_MS);
        return;
      case 'held elsewhere':
        // With a single server, nothing can free the resource unnoticed.
        if (!hasPeers) known.refusedUntilMs = Math.max(known.refusedUntilMs, this.ports.nowMs() + result.retryAfterMs);
        return;
      case 'nothing':
        return;
    }
  }
}
