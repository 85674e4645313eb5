import type { ResumeEntry } from '../frames.js';
import { type Hash, type RequestId, sealedHash } from '../names.js';
import type { StoredLease } from '../ports/index.js';

/**
 * Finds the grants from before a server restart that never reached their client: the session's stored leases whose
 * requests the client lists as unanswered. A stored lease that the client does not list proves nothing, and is left to
 * expire. It may be a minimum hold, or newer than the list, because a restart forgets which attempts to connect the
 * client has abandoned.
 */
export class UndeliveredGrants {
  readonly found: { readonly requestId: RequestId; readonly lease: StoredLease }[] = [];
  /** All records of a multi-resource lease share one hash. */
  readonly #stored: Map<Hash, StoredLease[]>;

  constructor(leases: readonly StoredLease[] = []) {
    this.#stored = Map.groupBy(leases, ({ hash }) => hash);
  }

  /** Adds the records of an entry to `found`, if it is the first to name them and its request is unanswered. */
  match({ stage, request, requestId }: ResumeEntry): void {
    if (this.#stored.size === 0) return;
    const hashes = [...request.earlierHashes, request.hash];
    // A revoked lease is stored under its `sealedHash`.
    for (const hash of [...hashes, ...hashes.map(sealedHash)]) {
      const leases = this.#stored.get(hash) ?? [];
      this.#stored.delete(hash);
      if (stage === 'open') this.found.push(...leases.map((lease) => ({ requestId, lease })));
    }
  }
}
