import type { CoreContext } from '../core-context.js';
import type { HolderTerms } from './holder-terms.js';
import type { KeyExtensions } from './key-extensions.js';
import type { KeyOwners } from './key-owners.js';
import type { KeyReleases } from './key-releases.js';
import { LOST } from './lock-failures.js';
import type { Search, StoredLocks } from './stored-locks.js';
import type { Takeovers } from './takeovers.js';
import type { HeldLock, Outcome, UnaryLock } from './unary-lock.js';

const GONE = { failure: LOST };

/** Asks to move the lease that has this token. The two locks differ only in their keys. */
export interface Move {
  readonly from: UnaryLock;
  readonly to: UnaryLock;
  readonly token: bigint;
}

export interface MoveParts {
  readonly owners: KeyOwners;
  readonly stored: StoredLocks;
  readonly extensions: KeyExtensions;
  readonly releases: KeyReleases;
  readonly takeovers: Takeovers;
}

/**
 * Moves unary locks to new keys, so that only one of the callers who know a key gets its lease. The store decides: an
 * adoption replaces the old key's hash, after which no other move matches. A call that finds the lease under its new
 * key is a repetition.
 */
export class KeyMoves {
  constructor(
    private readonly ctx: CoreContext,
    private readonly parts: MoveParts,
  ) {}

  /** Moves a lease and restarts its TTL. A revoked lease counts as lost, because no adoption decides who has it. */
  async move(move: Move, caller: HolderTerms): Promise<Outcome<HeldLock>> {
    const isShared = this.ctx.ports.store.capabilities.severalServers;
    const held = await (isShared ? this.#moveStored(move, caller) : this.#moveRecorded(move, caller));
    return 'failure' in held || (held.token === move.token && !held.isRevoked) ? held : GONE;
  }

  /** Moves a lease on a shared store. This server then monitors it in place of the server that granted it. */
  async #moveStored(move: Move, caller: HolderTerms): Promise<Outcome<HeldLock>> {
    const { releases, stored, takeovers } = this.parts;
    const { from, to, token } = move;
    const isOtherLease = (search: Search): boolean => search.kind === 'found' && search.token !== token;
    // The old key is read first, because another copy of this call may move the lease between the two reads.
    let found = await stored.find(from);
    if (found.kind === 'none' || isOtherLease(found)) found = await stored.find(to);
    if (isOtherLease(found)) return GONE;
    const held = await this.#adopt(move, caller, found);
    if ('failure' in held || held.isRevoked) return held;
    releases.retireMoved(from.id);
    takeovers.takeOverNow(to.id);
    return held;
  }

  /** Moves a lease on a store's only server, which replaces its record of the lease. */
  async #moveRecorded(move: Move, caller: HolderTerms): Promise<Outcome<HeldLock>> {
    const { extensions, owners, releases, stored } = this.parts;
    const { from, to, token } = move;
    // An extension recreates the record of a lease from before a restart.
    const held = await extensions.extend(from, caller, 'extend');
    if ('failure' in held && held.failure !== LOST) return held;
    const request = owners.get(from.id)?.request;
    const isMovable = request?.state === 'held' && request.revokedUntilMs === undefined;
    if ('failure' in held || held.token !== token || !isMovable || owners.get(to.id) !== undefined) {
      return await extensions.extend(to, caller, 'extend');
    }
    const found = stored.describeRecord(request);
    releases.retireMoved(from.id);
    return await this.#adopt(move, caller, found);
  }

  #adopt({ from, to }: Move, caller: HolderTerms, found: Search): Promise<Outcome<HeldLock>> {
    // A store that has lost writes may show the lease under the old key, although another caller has moved it.
    // A permit leaves its owner record behind, because the record's name derives from the old key.
    const lease = found.kind === 'found' ? { ...found, mayBeUndone: true, ownerKey: undefined } : found;
    return this.parts.extensions.extendFound(to, caller, 'extend', lease, from);
  }
}
