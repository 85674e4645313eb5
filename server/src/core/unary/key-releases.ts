import type { CoreContext } from '../core-context.js';
import type { PastLease } from '../diagnostics/lease-history.js';
import type { LeaseEnds } from '../leases/lease-ends.js';
import type { MinimumHold } from '../leases/minimum-hold.js';
import { SHARED } from '../model/lock-kind.js';
import { isPending } from '../model/request-state.js';
import type { ResourceKey, SessionId } from '../names.js';
import { isString } from '../peers/shapes.js';
import { jsonTopic, type Topic } from '../peers/topic.js';
import { KEY_RELEASED } from '../peers/topics.js';
import type { ReleaseAnswer } from '../ports/index.js';
import { Deadline } from '../structures/timer-queue.js';
import type { KeyOwners } from './key-owners.js';
import { ReleasedKeys } from './released-keys.js';
import { heldMsOf, type StoredLock, type StoredLocks } from './stored-locks.js';
import { hashesOf, keysOf, type ReleaseOutcome, type UnaryLock } from './unary-lock.js';

/**
 * Releases of this server's own grants are announced in batches, because no other server is likely to need the news.
 */
const ANNOUNCE_AFTER_MS = 50;

/** Passes a holder's report of a loss on to the server that monitors the lease. */
const KEY_LOST: Topic<SessionId> = { ...jsonTopic('lost-key', isString<SessionId>), isThrottled: true };
/** A lease has moved away from this key. */
const KEY_MOVED: Topic<SessionId> = { ...jsonTopic('moved-key', isString<SessionId>), isThrottled: true };

/**
 * Releases unary locks, whose callers have no session, only a lock key, and may call any server. Also retires the key:
 * records it as released, so that a delayed `Acquire` with that key cannot take a lock that nobody would release. The
 * key is the caller's random secret, from which `lock.id` and the hashes of the stored lease are derived. Each release
 * is announced to the other servers, which then drop their own request or lease for that key.
 */
export class KeyReleases {
  readonly released: ReleasedKeys;
  readonly #isShared: boolean;
  readonly #unannounced: SessionId[] = [];
  readonly #announcement = new Deadline(
    this.#unannounced,
    (ids) => void this.ctx.peers.send(KEY_RELEASED, ...ids.splice(0)),
  );

  constructor(
    private readonly ctx: CoreContext,
    private readonly owners: KeyOwners,
    private readonly stored: StoredLocks,
    private readonly leaseEnds: LeaseEnds,
    private readonly minimumHold: Pick<MinimumHold, 'keepStored'>,
  ) {
    this.#isShared = ctx.ports.store.capabilities.severalServers;
    this.released = new ReleasedKeys(() => ctx.nowMs(), this.#isShared);
    ctx.peers.on(KEY_RELEASED, (id) => this.#onReleasedElsewhere(id));
    ctx.peers.on(KEY_LOST, (id) => this.#markLost(id));
    ctx.peers.on(KEY_MOVED, (id) => this.#onMoved(id));
  }

  /** Releases the lease, or cancels the wait for it, whichever server has it. `isLost` is the holder's report. */
  async release(lock: UnaryLock, isLost: boolean): Promise<ReleaseOutcome> {
    // The report goes first, because the next grant would end the other server's record.
    const isLostElsewhere = isLost && !this.#markLost(lock.id);
    if (isLostElsewhere) this.ctx.peers.send(KEY_LOST, lock.id);
    this.released.add(lock.id);
    const request = this.owners.get(lock.id)?.request;
    if (request !== undefined) {
      // One store call can free the lease and retire the key, if the lease is held here and has no minimum hold.
      // Otherwise another server may be granting the key concurrently, and the store must be searched as well.
      const retires = this.#isShared && request.state === 'held' && request.holdLeastMs === 0;
      request.retiresKey ||= retires;
      const outcome = await new Promise((resolve) => this.leaseEnds.releaseRequest(request, 'released', resolve));
      if (!this.#isShared) return outcome === 'unknown' ? outcome : 'released';
      if (retires && outcome === 'released') {
        // The first key of a batch starts the timer.
        if (this.#unannounced.push(lock.id) === 1)
          this.ctx.timers.set(this.#announcement, this.ctx.nowMs() + ANNOUNCE_AFTER_MS);
        return 'released';
      }
    }
    const recordedToken = request?.lease?.token;
    let answer = await this.#releaseStored(lock, recordedToken, isLost);
    // Another server may have granted the key during the first attempt. The key is retired now, so no further grant can
    // be confirmed, and a second attempt finds any that was.
    if (answer === 'gone' && this.#isShared) answer = await this.#releaseStored(lock, recordedToken, isLost);
    // An outage may have dropped the first report, and ended since.
    if (isLostElsewhere) this.ctx.peers.send(KEY_LOST, lock.id);
    this.ctx.peers.send(KEY_RELEASED, lock.id);
    return answer === 'unknown' ? answer : 'released';
  }

  /** Makes all servers refuse a key whose lease has moved, and end their records of it. Changes nothing in the store. */
  retireMoved(id: SessionId): void {
    this.#onMoved(id);
    this.ctx.peers.send(KEY_MOVED, id);
  }

  #onMoved(id: SessionId): void {
    const request = this.owners.get(id)?.request;
    if (request?.state === 'held') this.leaseEnds.remove(request, 'moved');
    this.#onReleasedElsewhere(id);
  }

  /** Makes the key's lease count as lost when it ends. Returns false if this server has no record of it. */
  #markLost(id: SessionId): boolean {
    const request = this.owners.get(id)?.request;
    if (request?.lease === undefined) return false;
    request.isLostToHolder = true;
    return true;
  }

  #onReleasedElsewhere(id: SessionId): void {
    // The format names no sender, so this may be the echo of a release that is still under way here.
    if (this.released.has(id)) return;
    this.released.add(id);
    const request = this.owners.get(id)?.request;
    if (request === undefined) return;
    // The other server has freed the lease, except a PostgreSQL advisory lock, which only this server can release.
    const isFreed = request.state === 'held' && this.ctx.ports.store.capabilities.resumeAfterRestart;
    if (isFreed) this.leaseEnds.remove(request, 'released');
    else if (isPending(request) || request.state === 'held') this.leaseEnds.releaseRequest(request, 'released');
  }

  /**
   * Releases what only the store knows. Reads it first, because it may have a minimum hold or be in any slot.
   * `recordedToken` is that of a lease whose end this server has already recorded.
   */
  async #releaseStored(lock: UnaryLock, recordedToken: bigint | undefined, isLost: boolean): Promise<ReleaseAnswer> {
    const found = await this.stored.find(lock);
    if (found.kind === 'unknown') return 'unknown';
    // The key is enough to release a lock, even if the call names the wrong mode or limit.
    if (found.kind === 'other') return await this.#releaseStored(found.lock, recordedToken, isLost);
    const { isRevoked, slots = [], terms } = found.kind === 'found' ? found : {};
    const heldMs = found.kind === 'found' ? heldMsOf(found, this.ctx.clock) : 0;
    const resources = await this.#lockedResources(lock, slots);
    if (resources === undefined) return 'unknown';
    // The resources stay taken for the rest of the minimum hold (`holdLeastMs`), unless the lease was revoked.
    const keepMs = isRevoked ? 0 : Math.floor((terms?.holdLeastMs ?? 0) - heldMs);
    let isKept = false;
    if (found.kind === 'found' && terms !== undefined && keepMs > 0) {
      const owner = { clientName: terms.clientName, identity: lock.identity };
      const lease = { owner, resources, hashes: hashesOf(lock), entitlement: found, heldMs };
      const kept = await new Promise((resolve) => this.minimumHold.keepStored(lease, keepMs, resolve));
      if (kept === 'unknown') return kept;
      isKept = kept === 'released';
    }
    const answer = await this.#free(lock, resources, found.kind === 'found' ? found : undefined);
    const hasEnded = isKept || answer === 'released';
    if (hasEnded && found.kind === 'found' && found.token !== recordedToken) this.#recordEnd(lock, found, isLost);
    return answer;
  }

  /** Records the release in the history and the log, because the server that granted the lease may have stopped. */
  #recordEnd({ id: sessionId, identity, resources, use }: UnaryLock, found: StoredLock, isLost: boolean): void {
    const { grantedAtWallMs, isRevoked, leaseId, slots, terms, token } = found;
    const heldMs = heldMsOf(found, this.ctx.clock);
    const holder = { clientName: terms?.clientName ?? '', identity, sessionId };
    const cause = isLost ? 'expired' : 'released';
    const end = isRevoked ? 'revoked' : cause;
    const past: PastLease = { ...holder, token, use, slot: slots[0], grantedAtWallMs, heldMs, end };
    for (const resource of resources) this.ctx.history.add(resource, past);
    if (this.ctx.settings.logsLeases !== true) return;
    this.ctx.telemetry.event({ kind: 'lease_ended', end: cause, heldMs, sessionId, leaseId, resources, token });
  }

  /** Returns the lock keys or slots that the key may hold, or `undefined` if the store cannot tell. */
  async #lockedResources(lock: UnaryLock, known: readonly number[]): Promise<readonly ResourceKey[] | undefined> {
    if (lock.use.kind !== 'permit') return lock.resources;
    if (known.length > 0) return keysOf(lock, known);
    const slots = await this.stored.slotsOf(lock);
    return 'message' in slots ? undefined : slots.map(({ resource }) => resource);
  }

  /** Retires the key, and deletes the records under its hashes with any token. `released`: it held all of them. */
  async #free(lock: UnaryLock, resources: readonly ResourceKey[], found?: StoredLock): Promise<ReleaseAnswer> {
    const release = {
      hashes: hashesOf(lock),
      token: undefined,
      foundToken: found?.token,
      ...(lock.use === SHARED && { mode: 'shared' as const }),
    };
    // A permit also has an `ownerKey` record. Only the first store entry retires the key.
    const { ownerKey } = found ?? lock;
    const keys = ownerKey && this.#isShared ? [ownerKey, ...resources] : resources;
    const free = (resource: ResourceKey, index: number): Promise<ReleaseAnswer> => {
      const retires = index === 0 && this.#isShared ? lock.id : undefined;
      return new Promise((resolve) => this.leaseEnds.freeStored({ ...release, resource, retires }, resolve));
    };
    const answers = await Promise.all(keys.map(free));
    if (answers.includes('unknown')) return 'unknown';
    return answers.includes('gone') || resources.length === 0 ? 'gone' : 'released';
  }
}
