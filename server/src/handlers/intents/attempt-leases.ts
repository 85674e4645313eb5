import { intentLeaseName } from '../../access/intent-names.js';
import type { Failure } from '../../core/failure.js';
import { NO_SESSION } from '../../core/leases/minimum-hold.js';
import { type ResourceKey, resourceKey } from '../../core/names.js';
import type { HolderRecord, HoldersAnswer, LeaseInspection } from '../../core/ports/inspection.js';
import type { ServerCoreApi } from '../../core/session-api.js';
import type { Intent, IntentAttempt } from '../../idempotency/intent.js';
import { IntentsUnavailableError } from '../../idempotency/intent-store.js';

/** The retry delay after `LEASE_LOST`. A client that lost its connection has usually reconnected by then. */
const RETRY_MS = 100;

/**
 * Checks whether an attempt, which is one run of an idempotent operation, still holds the lease on its idempotency key.
 * The operation's record (its intent) cannot show that, because leases are stored separately. Methods reject with
 * `IntentsUnavailableError` if the lease store cannot tell.
 */
export class AttemptLeases {
  #batch: { readonly keys: ResourceKey[]; readonly answers: Promise<readonly HoldersAnswer[]> } | undefined;

  constructor(
    private readonly core: Pick<ServerCoreApi, 'leaseOn'>,
    private readonly inspection: Pick<LeaseInspection, 'holders'>,
  ) {}

  /** Fails unless the attempt holds its lease. Otherwise a delayed call could restart an abandoned attempt. */
  async checkHeld(attempt: IntentAttempt): Promise<Failure | undefined> {
    if (await this.isHeld(attempt)) return undefined;
    const { key, leaseId, token } = attempt;
    const message = `lease not held: ${intentLeaseName(key)} has no lease ${leaseId} with token ${token}; acquire it again`;
    return { reason: 'LEASE_LOST', message, retryAfterMs: RETRY_MS };
  }

  /** Whether a record is unfinished and the store still has the lease of its latest attempt. */
  async isRunning(intent: Intent): Promise<boolean> {
    return intent.end === undefined && (await this.#stored(intent)) !== undefined;
  }

  /** Returns when the attempt got its lease, if it still has that. After a takeover, its record does not tell. */
  async grantedAtMs(attempt: IntentAttempt): Promise<number | undefined> {
    return (await this.#stored(attempt))?.details?.grantedAtWallMs;
  }

  /** Whether the attempt still holds its lease, and holds it exclusively. */
  async isHeld(attempt: IntentAttempt): Promise<boolean> {
    return this.isHeldHere(attempt) ?? (await this.#stored(attempt)) !== undefined;
  }

  /** Like `isHeld`, and also checks the identity. Returns `undefined` unless the holder is connected to this server. */
  isHeldHere(attempt: IntentAttempt): boolean | undefined {
    const local = this.core.leaseOn(resourceOf(attempt));
    if (local?.token !== attempt.token || local.sessionState !== 'attached' || local.remainingMs <= 0) return undefined;
    return local.leaseId === attempt.leaseId && local.identity === attempt.identity && local.use?.mode !== 'shared';
  }

  async #stored(attempt: IntentAttempt): Promise<HolderRecord | undefined> {
    const answer = await this.#read(resourceOf(attempt));
    if (answer?.kind !== 'known') throw new IntentsUnavailableError(`cannot read the lease: ${answer?.message}`);
    // The fencing token identifies a grant. The lease id may be missing if an older server made the grant. A record
    // with `NO_SESSION` belongs to a lease that has already ended.
    return answer.holders.find(
      ({ mode, token, details }) =>
        mode === 'exclusive' &&
        token === attempt.token &&
        (details?.leaseId ?? attempt.leaseId) === attempt.leaseId &&
        details?.sessionId !== NO_SESSION,
    );
  }

  /** Combines the reads of one batch or page into a single store call. */
  async #read(key: ResourceKey): Promise<HoldersAnswer | undefined> {
    if (this.#batch === undefined) {
      const keys: ResourceKey[] = [];
      // The store call waits for a microtask, so that the reads that start until then can add their keys.
      const answers = Promise.resolve().then(() => {
        this.#batch = undefined;
        return this.inspection.holders(keys);
      });
      this.#batch = { keys, answers };
    }
    const index = this.#batch.keys.push(key) - 1;
    return (await this.#batch.answers)[index];
  }
}

function resourceOf({ namespace, key }: IntentAttempt): ResourceKey {
  return resourceKey(namespace, intentLeaseName(key));
}
