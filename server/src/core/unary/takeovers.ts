import { Grants } from '../acquire/grants.js';
import type { CoreContext } from '../core-context.js';
import type { Adoptions } from '../leases/adoptions.js';
import type { LeaseEnds } from '../leases/lease-ends.js';
import type { GrantTiming } from '../model/validity.js';
import type { SessionId } from '../names.js';
import { arrayOf, isNumber, isString, isTokenText, tupleOf } from '../peers/shapes.js';
import { jsonTopic } from '../peers/topic.js';
import { Deadline } from '../structures/timer-queue.js';
import type { HolderTerms } from './holder-terms.js';
import type { KeyOwner } from './key-owner.js';
import type { KeyOwners } from './key-owners.js';
import type { ReleasedKeys } from './released-keys.js';
import { heldMsOf, type StoredLock } from './stored-locks.js';
import type { UnaryLock } from './unary-lock.js';

/** Announcements are sent together, once per round. */
const ROUND_MS = 200;
/** How long a candidate waits for an answer. Rounds are counted, so that a stall of this server uses up only one. */
const WAIT_ROUNDS = 5;
/** Further leases become candidates at a later extension. */
const MAX_CANDIDATES = 20_000;

/** How strong a server's claim to monitor a lease is. Between equal ranks, the lower server id wins. */
const RANK = { candidate: 0, takenOver: 1, granted: 2 } as const;

type Announcement = readonly [key: SessionId, token: string, rank: number];
const MONITORED = jsonTopic('monitored-keys', arrayOf(tupleOf<Announcement>(isString, isTokenText, isNumber)));

/** An extension that the store has confirmed, of a lease that has no record at this server. */
export interface ForeignExtension {
  readonly lock: UnaryLock;
  readonly terms: HolderTerms;
  readonly found: StoredLock;
  readonly timing: GrantTiming;
}

/**
 * Sees to it that one server monitors each unary lock on a shared store: keeps the record that metrics, listings and
 * the log of losses come from. That is the granting server for as long as it runs.
 *
 * A server that extends a lease without a record announces itself as a candidate, and takes the lease over unless a
 * server with a stronger claim answers. If late or lost messages leave two records, the next announcement removes the
 * weaker one. A takeover changes no lease in the store, so no guarantee depends on it.
 */
export class Takeovers {
  readonly #grants: Grants;
  readonly #candidates = new Map<SessionId, { readonly extension: ForeignExtension; roundsLeft: number }>();
  readonly #takenOver = new WeakSet<KeyOwner>();
  /** The keys to announce in the next round, with their tokens. */
  readonly #unannounced = new Map<SessionId, bigint>();
  readonly #nextRound = new Deadline<Takeovers>(this, (takeovers) => takeovers.#runRound());

  constructor(
    private readonly ctx: CoreContext,
    private readonly owners: KeyOwners,
    private readonly released: ReleasedKeys,
    private readonly adoptions: Adoptions,
    private readonly leaseEnds: LeaseEnds,
  ) {
    this.#grants = new Grants(ctx);
    ctx.peers.on(MONITORED, (announcements, server) => {
      for (const announcement of announcements) this.#onAnnouncement(announcement, server);
    });
  }

  /** Makes this server a candidate for a lease that it has extended without a record. */
  onForeignExtension(extension: ForeignExtension): void {
    const { id } = extension.lock;
    if (!this.#mayTakeOver(id) || this.#candidates.size >= MAX_CANDIDATES) return;
    this.#candidates.set(id, { extension, roundsLeft: this.#candidates.get(id)?.roundsLeft ?? WAIT_ROUNDS });
    this.#announce(id, extension.found.token);
  }

  /** Creates a candidate's record without waiting for an answer, as for a key to which its lease has just moved. */
  takeOverNow(id: SessionId): void {
    const candidate = this.#candidates.get(id);
    this.#candidates.delete(id);
    if (candidate !== undefined && this.#mayTakeOver(id)) this.#takeOver(candidate.extension);
  }

  /** Announces a takeover again, because a server with a stronger claim may have missed it. */
  onOwnExtension(owner: KeyOwner): void {
    if (this.#takenOver.has(owner)) this.#announce(owner.id, owner.request.heldLease().token);
  }

  #mayTakeOver(id: SessionId): boolean {
    const { draining, ports, settings } = this.ctx;
    // A server that receives no messages would take over every lease, although the granting server still counts it.
    if (draining || ports.store.messagingFault !== undefined) return false;
    return this.owners.size < settings.maxUnaryLocks && this.owners.get(id) === undefined && !this.released.has(id);
  }

  /** Returns this server's rank for a lease, or `undefined` if it has no claim. */
  #rankFor(id: SessionId, token: bigint): number | undefined {
    const owner = this.owners.get(id);
    if (owner?.request.state === 'held' && owner.request.lease?.token === token) {
      return this.#takenOver.has(owner) ? RANK.takenOver : RANK.granted;
    }
    return this.#candidates.get(id)?.extension.found.token === token ? RANK.candidate : undefined;
  }

  #onAnnouncement([id, tokenText, otherRank]: Announcement, server: string): void {
    const token = BigInt(tokenText);
    const rank = this.#rankFor(id, token);
    if (rank === undefined) return;
    const owner = this.owners.get(id);
    const isStronger = rank === otherRank ? this.ctx.settings.serverId < server : rank > otherRank;
    if (isStronger) this.#announce(id, token);
    else if (rank === RANK.candidate) this.#candidates.delete(id);
    else if (owner !== undefined) this.leaseEnds.remove(owner.request, 'moved');
  }

  #announce(id: SessionId, token: bigint): void {
    this.#unannounced.set(id, token);
    this.#scheduleRound();
  }

  #scheduleRound(): void {
    if (!this.#nextRound.isPending) this.ctx.timers.set(this.#nextRound, this.ctx.nowMs() + ROUND_MS);
  }

  #runRound(): void {
    for (const [id, candidate] of this.#candidates) {
      candidate.roundsLeft -= 1;
      if (candidate.roundsLeft <= 0) this.takeOverNow(id);
    }
    const announcements = [...this.#unannounced].flatMap(([id, token]): Announcement[] => {
      const rank = this.#rankFor(id, token);
      return rank === undefined ? [] : [[id, String(token), rank]];
    });
    this.#unannounced.clear();
    if (announcements.length > 0) this.ctx.peers.send(MONITORED, announcements);
    if (this.#candidates.size > 0) this.#scheduleRound();
  }

  /** Creates the record as of the lease's last extension here. `OwnGrants` then keeps it in line with the store. */
  #takeOver({ found, lock, terms, timing }: ForeignExtension): void {
    const { ctx } = this;
    const { token } = found;
    const owner = this.owners.restore(lock, terms, found);
    const { request } = owner;
    ctx.marks.addAll(request);
    // The lease may have ended since that extension, and this server may have granted its successor.
    const isReplaced = request.places.some(
      ({ resource }) =>
        token < resource.lastTokenFor(request) || resource.conflictingHolders(request, token).length > 0,
    );
    if (isReplaced) {
      ctx.endRequest(request);
      return;
    }
    request.moveTo(lock.hash);
    request.transitionTo('adopting');
    this.adoptions.present(request, { ...found, heldMs: heldMsOf(found, ctx.clock) });
    for (const { resource } of request.places) resource.recordToken(token, request);
    this.#grants.hold(request, token, timing.fromMs);
    ctx.recordRenewal(request, timing.deadlines, timing.fromMs);
    this.#takenOver.add(owner);
    this.#unannounced.set(lock.id, token);
  }
}
