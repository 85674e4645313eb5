import type { ResourceKey } from '../../../server/src/core/names.js';
import type { Run } from './run.js';

/** A lease as its client knows it. */
export interface Reliance {
  readonly who: string;
  readonly resources: readonly ResourceKey[];
  readonly token: bigint;
  readonly isShared: boolean;
  remainingMs(): number;
}

export interface Keeper {
  /** For how long the store keeps a lease, or grants nothing in its place. */
  keptMs(resource: ResourceKey, lease: Reliance): number;
}

/** The events after which a store may have forgotten a revocation, as the guarantees say. */
const LOSES_WRITES = /failover|wipe/;

/**
 * Checks that the store keeps each lease for as long as its client relies on it (S1, S3), the tokens (S2), and that no
 * revoked lease is extended (S4).
 */
export class Oracle {
  /** Every lease of the run, with the latest deadline that its client has had. */
  readonly #leases = new Map<Reliance, number>();
  /** When the revoked leases end at the latest, by token. */
  readonly #revoked = new Map<bigint, number>();

  constructor(
    private readonly run: Run,
    private readonly store: Keeper,
  ) {}

  add(lease: Reliance): void {
    if (lease.remainingMs() <= 0) return;
    this.run.note(`${lease.who} holds token ${lease.token}`);
    for (const other of this.#leases.keys()) {
      if ((lease.isShared && other.isShared) || !other.resources.some((key) => lease.resources.includes(key))) continue;
      if (other.remainingMs() > 0) this.run.fail(`two holders: ${other.who} and ${lease.who}`);
      if (other.token >= lease.token) this.run.fail(`token out of order: ${lease.token} follows ${other.token}`);
    }
    this.#leases.set(lease, 0);
  }

  /** Adds the minimum hold of a lease that was just added. */
  addHold(hold: Reliance): void {
    this.#leases.set(hold, 0);
  }

  /** Records a revocation that a server has confirmed. */
  revoked(token: bigint, freeWithinMs: number): void {
    if (!this.#revoked.has(token)) this.#revoked.set(token, this.run.world.nowMs + freeWithinMs);
  }

  /** Lets the leases that have been revoked so far end that much later. */
  postponeRevocations(byMs: number): void {
    for (const [token, endMs] of this.#revoked) this.#revoked.set(token, endMs + byMs);
  }

  /** Also releases the held messages after a grant or an extension, when they can do the most harm. */
  check(): void {
    const { run } = this;
    for (const [lease, knownMs] of this.#leases) {
      const remainingMs = lease.remainingMs();
      if (remainingMs <= 0) continue;
      if (run.world.nowMs + remainingMs > knownMs + 1) {
        this.#leases.set(lease, run.world.nowMs + remainingMs);
        run.flush();
      }
      const isOverdue = run.world.nowMs + remainingMs > (this.#revoked.get(lease.token) ?? Infinity) + 1;
      if (isOverdue && ![...run.schedule.values()].some((choice) => LOSES_WRITES.test(choice)))
        run.fail(`revoked lease extended: ${lease.who} relies on ${remainingMs.toFixed()} ms`);
      for (const resource of lease.resources) {
        const keptMs = Math.max(0, this.store.keptMs(resource, lease));
        if (keptMs >= remainingMs) continue;
        run.fail(
          `lease not kept: ${lease.who} relies on ${remainingMs.toFixed()} ms, the store has ${keptMs.toFixed()}`,
        );
      }
    }
  }
}
