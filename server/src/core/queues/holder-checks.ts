import type { CoreContext } from '../core-context.js';
import type { LeaseRequest, Resource } from '../model/lease-request.js';
import type { HoldersAnswer } from '../ports/inspection.js';
import { StoreReader } from '../storage/store-reader.js';
import { Deadline } from '../structures/timer-queue.js';
import { REREAD_MS } from '../time/timing.js';

interface Check {
  /** When the last answered read began, and how many holders it found. */
  readAtMs: number;
  holders: number;
  isReading: boolean;
  readonly reread: Deadline<Resource>;
}

/**
 * Reads a resource's holders from the store, for requests that are held back behind an older waiter at another server.
 * This server does not try to acquire for such a request, so no refusal shows whether there is a holder.
 */
export class HolderChecks {
  readonly #checks = new WeakMap<Resource, Check>();
  readonly #reader: StoreReader;

  constructor(
    private readonly ctx: CoreContext,
    private readonly onChecked: (resource: Resource) => void,
  ) {
    this.#reader = new StoreReader({ holders: (keys) => ctx.ports.store.inspection.holders(keys) }, ctx.clock);
  }

  /**
   * Whether a read since the request's arrival found no room: any holder for a lock, or too many for a semaphore's
   * limit (`use.of`).
   */
  isTaken(resource: Resource, { arrivedAtMs, use }: LeaseRequest): boolean {
    const check = this.#checks.get(resource);
    if (check === undefined || check.readAtMs < arrivedAtMs) return false;
    return check.holders + use.weight > (use.kind === 'permit' ? use.of : 1);
  }

  /** Reads the holders now if the last read is older than the request, and otherwise after a pause. */
  refresh(resource: Resource, { arrivedAtMs }: LeaseRequest): void {
    const { isReading, readAtMs, reread } = this.#checkOf(resource);
    if (readAtMs < arrivedAtMs) this.read(resource);
    else if (!isReading && !reread.isPending) this.ctx.timers.set(reread, this.ctx.nowMs() + REREAD_MS);
  }

  /** Starts a read unless one is in flight, and calls `onChecked` when the store has answered. */
  read(resource: Resource): void {
    const check = this.#checkOf(resource);
    if (check.isReading) return;
    check.isReading = true;
    const readAtMs = this.ctx.nowMs();
    this.#reader.read(resource.key, (answer) => {
      check.isReading = false;
      check.readAtMs = readAtMs;
      check.holders = answer.kind === 'known' ? answer.holders.length : 0;
      this.#describe(resource, answer);
      this.onChecked(resource);
    });
  }

  #checkOf(resource: Resource): Check {
    return this.#checks.getOrInsertComputed(resource, () => ({
      readAtMs: Number.NEGATIVE_INFINITY,
      holders: 0,
      isReading: false,
      reread: new Deadline(resource, () => this.read(resource)),
    }));
  }

  /** Remembers the first holder, so that denials and queue positions can name it. */
  #describe(resource: Resource, answer: HoldersAnswer): void {
    const details = answer.kind === 'known' ? answer.holders[0]?.details : undefined;
    if (details === undefined) return;
    const { clientName, grantedAtWallMs, leaseId, value } = details;
    const heldMs = grantedAtWallMs && Math.max(0, this.ctx.clock.wallMs() - grantedAtWallMs);
    resource.storedHolder = { holder: { clientName, heldMs, leaseId, value }, learnedAtMs: this.ctx.nowMs() };
  }
}
