import type { Clock, Timer } from '../../../core/ports/index.js';
import type { LockValue, NodeToken } from './nodes/redis-node.js';
import type { TrackedLease } from './tracked-leases.js';

/** The wait before each try. Most leases end sooner, and a rival that has lost a race has deleted its value by then. */
const DEFER_MS = 1_000;
const MAX_TRIES = 3;
/** The pause between two batches. */
const PACE_MS = 100;
const BATCH = 128;
const MAX_GAPS = 50_000;
/** A node that misses an extension usually has the lease, or gets a copy. Such gaps must not hold up those of grants. */
const MAX_GAPS_FOR_RENEWALS = 2_000;

/** One key of a lease that a quorum has accepted without some nodes. */
export interface Gap {
  readonly key: string;
  readonly value: LockValue;
  readonly token: NodeToken;
  readonly isShared: boolean;
  readonly ttlMs: number;
  readonly lease: TrackedLease;
  /** The expiry that the quorum has accepted, on the server's clock. */
  readonly untilMs: number;
  /** A bit mask of the nodes that have not accepted. */
  readonly missed: number;
  readonly tries?: number;
  readonly isRenewal?: boolean;
}

interface RepairPorts {
  readonly clock: Pick<Clock, 'nowMs' | 'after'>;
  /** Returns a bit mask of the nodes that could take a repair now. */
  votingNodes(): number;
  /** Extends the leases to `untilMs`, which repairs them. Adds the gaps that remain, and calls `done` for each lease. */
  extend(gaps: readonly Gap[], done: () => void): void;
}

/**
 * Repairs a lease as soon as a node that it has missed votes. Until then the lease may be on a bare quorum, where the
 * next restart of a node would end it, and its holder's next extension can be many seconds away.
 */
export class RepairQueue {
  readonly #gaps = new Map<string, { readonly gap: Gap; readonly dueMs: number }>();
  #timer: Timer | undefined;
  #unanswered = 0;
  #isClosed = false;

  constructor(private readonly ports: RepairPorts) {}

  /** Replaces any earlier gap of the same key and lease. A gap that finds no room waits for the next extension. */
  add(gap: Gap): void {
    const { clock } = this.ports;
    const id = `${gap.value} ${gap.key}`;
    const hasRoom = this.#gaps.has(id) || this.#gaps.size < (gap.isRenewal ? MAX_GAPS_FOR_RENEWALS : MAX_GAPS);
    if (this.#isClosed || !hasRoom || gap.tries === MAX_TRIES) return;
    this.#gaps.set(id, { gap, dueMs: clock.nowMs() + DEFER_MS });
    this.#timer ??= clock.after(DEFER_MS, () => this.#sendBatch());
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  #sendBatch(): void {
    const { clock } = this.ports;
    const [nowMs, voting] = [clock.nowMs(), this.#unanswered === 0 ? this.ports.votingNodes() : 0];
    const batch: Gap[] = [];
    for (const [id, { gap, dueMs }] of this.#gaps) {
      const hasEnded = gap.lease.over || gap.untilMs < nowMs + PACE_MS;
      const isDue = !hasEnded && dueMs <= nowMs && (gap.missed & voting) !== 0 && batch.length < BATCH;
      if (isDue) batch.push({ ...gap, tries: (gap.tries ?? 0) + 1 });
      if (isDue || hasEnded) this.#gaps.delete(id);
    }
    this.#timer = this.#gaps.size > 0 ? clock.after(PACE_MS, () => this.#sendBatch()) : undefined;
    // A repair that raises a ballot fails those of the lock's other readers. Newest first, that happens only once.
    batch.sort((one, other) => other.token - one.token);
    this.#unanswered += batch.length;
    if (batch.length > 0) this.ports.extend(batch, () => (this.#unanswered -= 1));
  }
}
