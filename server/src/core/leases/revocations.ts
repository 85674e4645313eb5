import type { CoreContext } from '../core-context.js';
import type { LeaseRequest, Resource } from '../model/lease-request.js';
import { EXCLUSIVE } from '../model/lock-kind.js';
import { storeExpiry } from '../model/validity.js';
import { baseKey, type Hash, permitsKey, queueKey, type ResourceKey, resourceOfShared, sealedHash } from '../names.js';
import { isBoolean, isNumber, isString, isTokenText, objectOf } from '../peers/shapes.js';
import { jsonTopic } from '../peers/topic.js';
import { LEASE_REVOKED, type RevocationNotice as Notice } from '../peers/topics.js';
import type { HolderRecord, StoredLease } from '../ports/index.js';
import { Deadline } from '../structures/timer-queue.js';
import type { LeaseEnds } from './lease-ends.js';
import type { Leftover, MinimumHold } from './minimum-hold.js';

/** Bounds the remembered revocations. Beyond it, a revoked lease that moves to this server is reported as lost. */
const MAX_MARKS = 10_000;
/** The most leases that get a notice each. A notice costs a message, and a pass over the holders at each server. */
const MAX_NOTICES = 32;
/** The `leftMs` of a notice that covers many leases. Servers do not remember it, as for a lease with no time left. */
const NOT_REMEMBERED = 0;

/** Names one reader. `LEASE_REVOKED` would apply to the older readers of its name too. */
const READER_REVOKED = jsonTopic(
  'reader-revoked',
  objectOf<Notice>({ resource: isString, token: isTokenText, leftMs: isNumber, now: isBoolean }),
);

/** The result of a revocation. */
export interface Revoked {
  readonly clientName: string;
  /** How many other readers or permit holders were revoked too. */
  readonly others?: number;
  readonly token: bigint;
  /** The client was connected, and so was notified. */
  readonly isNotified: boolean;
  /** Only a minimum hold keeps the resource taken, and only an immediate revocation frees it. */
  readonly isKept?: true;
  /** 0 if the resource is already free. */
  readonly freeWithinMs: number;
  /** The store cannot tell which client holds the lease. Only an immediate revocation has an effect. */
  readonly isHolderUnknown?: true;
  /** On the embedded store: resolves with whether a restart would keep the revocation. */
  readonly isDurable?: Promise<boolean>;
}

/** Remembers a revocation, in case the client resumes the lease at this server. */
interface Mark {
  readonly lease: string;
  readonly untilMs: number;
  /** The lease must end at once. */
  isImmediate: boolean;
}

/**
 * Revokes leases for an operator. The client is notified and the lease is never extended again, so it ends at its
 * current deadline. Only an immediate revocation ends a lease at once, while its client may still rely on it.
 *
 * Notices to other servers may be lost, so the guarantee comes from sealing: the stored lease is moved to a hash that
 * matches no client's secret, and a server that missed the notice cannot extend it.
 */
export class Revocations {
  readonly #marks = new Map<string, Mark>();

  constructor(
    private readonly ctx: CoreContext,
    private readonly leaseEnds: LeaseEnds,
    private readonly minimum: MinimumHold,
  ) {
    // A message can be late by any time. So a lease that moves here gets none of the time that a peer reports.
    ctx.peers.on(LEASE_REVOKED, (notice) => this.#onNotice(notice, holdersNamedBy, 0));
    ctx.peers.on(READER_REVOKED, (notice) => this.#onNotice(notice, onlyHolder, 0));
  }

  /**
   * Revokes the leases that this server has on a name, which on a single-server store are all of them. Describes the
   * one that ends last, or returns `undefined` if there is none.
   */
  revoke(key: ResourceKey, isImmediate: boolean): Revoked | undefined {
    const resource = this.ctx.resources.named(key);
    const held = resource === undefined ? [] : this.#revokeHeld(resource, isImmediate);
    const revoked = [...held, ...this.#revokeUnheld(key, held.length > 0 ? resource?.key : undefined, isImmediate)];
    const [first] = revoked;
    if (first === undefined) return undefined;
    const last = revoked.reduce((one, next) => (next.freeWithinMs > one.freeWithinMs ? next : one));
    // The protected database must reject the greatest token to fence off all of these holders.
    const token = revoked.reduce((greatest, each) => (each.token > greatest ? each.token : greatest), last.token);
    // Writes become durable in their order.
    const isDurable = revoked.findLast((each) => each.isDurable !== undefined)?.isDurable;
    return {
      ...last,
      token,
      ...(isDurable && { isDurable }),
      ...(revoked.length > 1 && { others: revoked.length - 1 }),
    };
  }

  /** Like `revoke`, for the one lease of a record. */
  revokeOnly({ resource: key, token = 0n }: HolderRecord, isImmediate: boolean): Revoked | undefined {
    const resource = this.ctx.resources.at(key);
    const holder = resource?.holderAt(key, token);
    if (resource !== undefined && holder !== undefined && holder.state !== 'releasing') {
      this.#remember(key, token, holder.freeWithinMs(this.ctx.nowMs()), isImmediate);
      return this.#revokeOne(resource, holder, isImmediate);
    }
    const isTarget = (lease: StoredLease | Leftover): boolean =>
      lease.token === token && (resourceOfShared(lease.resource) ?? lease.resource) === key;
    return this.#revokeUnheld(baseKey(key), queueKey(key), isImmediate, isTarget)[0];
  }

  /**
   * Revokes the stored leases of one lock or semaphore, here and at every server that receives the notice. The notice
   * for a reader covers all older readers, unless `sparesOthers` is set.
   */
  announce(records: readonly HolderRecord[], isImmediate: boolean, sparesOthers = false): void {
    const notices = noticesFor(records, isImmediate);
    const isOneReader = sparesOthers && records.some(({ mode }) => mode === 'shared');
    this.ctx.peers.send(isOneReader ? READER_REVOKED : LEASE_REVOKED, ...notices);
    for (const notice of notices) this.#onNotice(notice, isOneReader ? onlyHolder : holdersNamedBy, notice.leftMs);
  }

  /** Deletes exactly these leases from the store, for holders whose own server has not done so. */
  async release(records: readonly HolderRecord[]): Promise<void> {
    const releases = records.map(({ resource, mode, hashes, token }) => {
      const entry = { resource, hashes, token, ...(mode === 'shared' && { mode }) };
      return new Promise((resolve) => this.leaseEnds.freeStored(entry, resolve));
    });
    await Promise.all(releases);
  }

  #revokeHeld(resource: Resource, isImmediate: boolean): readonly Revoked[] {
    const holders = resource.holders.filter(({ state }) => state !== 'releasing');
    const nowMs = this.ctx.nowMs();
    const notices = holders.map((holder) => {
      const [key, { token }, leftMs] = [keyAt(resource, holder), holder.heldLease(), holder.freeWithinMs(nowMs)];
      this.#remember(key, token, leftMs, isImmediate);
      return toNotice(key, token, leftMs, isImmediate);
    });
    this.ctx.peers.send(LEASE_REVOKED, ...notices);
    return holders.map((holder) => this.#revokeOne(resource, holder, isImmediate));
  }

  #revokeOne(resource: Resource, holder: LeaseRequest, isImmediate: boolean): Revoked {
    const { token } = holder.heldLease();
    const { clientName, detachedAtMs } = holder.owner;
    const isDurable = this.ctx.ports.store.sealForRestart?.(holder.claims(), token);
    this.#revokeHere(resource, holder, isImmediate);
    const freeWithinMs = isImmediate ? 0 : holder.freeWithinMs(this.ctx.nowMs());
    return { clientName, token, isNotified: detachedAtMs === undefined, freeWithinMs, ...(isDurable && { isDurable }) };
  }

  #onNotice(notice: Notice, select: typeof holdersNamedBy, leftMs: number): void {
    const token = BigInt(notice.token);
    if (notice.leftMs > NOT_REMEMBERED) this.#remember(notice.resource, token, leftMs, notice.now);
    const [kept] = notice.now ? this.minimum.keptFrom(notice.resource) : [];
    if (kept?.resource === notice.resource && kept.token === token) this.minimum.free(kept.resource);
    const resource = this.ctx.resources.at(notice.resource);
    if (resource === undefined) return;
    for (const holder of select(resource, notice.resource, token)) this.#revokeHere(resource, holder, notice.now);
  }

  /** Applies a remembered revocation to a lease that a client resumes. */
  onResumed(request: LeaseRequest): void {
    const { token } = request.heldLease();
    for (const key of request.keys) request.revokedUntilMs ??= this.#marks.get(leaseKey(key, token))?.untilMs;
  }

  /** Enforces a revocation that arrived while the store was confirming a resumed lease, which prevented sealing. */
  onAdopted(request: LeaseRequest): void {
    if (request.revokedUntilMs === undefined || request.state !== 'held') return;
    const { token } = request.heldLease();
    if (request.keys.some((key) => this.#marks.get(leaseKey(key, token))?.isImmediate))
      this.leaseEnds.revokeNow(request);
    else this.#seal(request);
  }

  /** Notifies the client if the lease was revoked. */
  notify(request: LeaseRequest): void {
    if (request.revokedUntilMs !== undefined) request.owner.notify(request, { kind: 'revoke_requested' });
  }

  #revokeHere(resource: Resource, holder: LeaseRequest, isImmediate: boolean): void {
    if (holder.state === 'releasing') return;
    const { token } = holder.heldLease();
    const isNew = holder.revokedUntilMs === undefined;
    if (isNew && (holder.extending || holder.state === 'adopting')) this.#allowForCallInFlight(holder);
    holder.revokedUntilMs ??= holder.deadlines.serverMs;
    if (isNew || isImmediate) {
      const { leaseId, owner } = holder;
      this.ctx.telemetry.event({
        kind: 'lease_revoked',
        sessionId: owner.id,
        clientName: owner.clientName,
        identity: owner.identity,
        leaseId,
        resource: resource.key,
        token,
        now: isImmediate,
      });
    }
    if (isImmediate) this.leaseEnds.revokeNow(holder);
    else if (isNew) {
      this.#seal(holder);
      this.notify(holder);
    }
  }

  /** An extension in flight is not passed on to the client, but may still raise the store's expiry. */
  #allowForCallInFlight(holder: LeaseRequest): void {
    const nowMs = this.ctx.nowMs();
    const storeMs = storeExpiry(this.ctx.settings, nowMs, holder.durationFrom(nowMs));
    holder.raiseDeadlines({ ...holder.deadlines, storeMs });
  }

  /** Stops other servers from extending the lease. This server refuses extensions whatever the store answers. */
  #seal(holder: LeaseRequest): void {
    if (holder.state !== 'held') return;
    const { token } = holder.heldLease();
    // For a revoked lease, `adopter` returns the sealed hash, and the store's `adopt` moves the lease there.
    const grantee = holder.adopter(this.ctx.nowMs());
    const entry = { claims: holder.claims(), presented: holder.allHashes(), token, grantee };
    this.ctx.store.adopt(entry, () => undefined);
  }

  /**
   * Revokes minimum holds, and the embedded store's leases that have no holder here: nobody has resumed them after a
   * restart, or their adoption is unconfirmed, which a client can keep up. `only` selects the lock or the semaphore with
   * this name, if the caller knows which.
   */
  #revokeUnheld(
    name: ResourceKey,
    only: ResourceKey | undefined,
    isImmediate: boolean,
    isWanted: (lease: StoredLease | Leftover) => boolean = () => true,
  ): readonly Revoked[] {
    const { store } = this.ctx.ports;
    const kept = [...leasesNamed(name, this.minimum.keptFrom(name))];
    const [granted, keptTokens] = [this.#hashesBeingGranted(name), new Set(kept.map(({ token }) => token))];
    const stored = [...leasesNamed(name, store.sessions ? store.storedLeases(name) : [])].filter(
      (lease) => !this.#hasHolder(lease) && !granted.has(lease.hash) && !keptTokens.has(lease.token),
    );
    // A lock and a semaphore may share a name. Without `only`, the lock wins, because its key sorts first.
    const target = only ?? [...stored, ...kept].map(({ resource }) => queueKey(resource)).sort()[0];
    const isTarget = (lease: StoredLease | Leftover): boolean => queueKey(lease.resource) === target && isWanted(lease);
    // A weighted lease has a record for each of its slots, and counts once.
    const byLease = new Map<string, Revoked>();
    const targets = stored.filter(isTarget);
    // A lease on several names is revoked as a whole.
    const sessionIds = [...new Set(targets.map(({ sessionId }) => sessionId))];
    const unclaimed = sessionIds.flatMap((id) => store.sessions?.earlier(id)?.leases ?? []);
    const parts = Map.groupBy(unclaimed, ({ token }) => token);
    for (const lease of targets) {
      byLease.set(lease.leaseId, this.#revokeStored(lease, parts.get(lease.token) ?? [], isImmediate));
    }
    for (const lease of kept.filter(isTarget)) byLease.set(lease.leaseId, this.#revokeKept(lease, isImmediate));
    return [...byLease.values()];
  }

  #hasHolder({ resource: key, token }: StoredLease): boolean {
    return this.ctx.resources.at(key)?.holderAt(resourceOfShared(key) ?? key, token) !== undefined;
  }

  /** Returns the hashes of the grants that the waiters for a name are about to receive. */
  #hashesBeingGranted(name: ResourceKey): ReadonlySet<Hash> {
    const waiters = [name, permitsKey(name)].flatMap((key) => [
      ...(this.ctx.resources.get(key)?.waiters.owners() ?? []),
    ]);
    return new Set(waiters.flatMap(({ request }) => (request.state === 'acquiring' ? request.allHashes() : [])));
  }

  #revokeStored(lease: StoredLease, parts: readonly StoredLease[], isImmediate: boolean): Revoked {
    const { clientName, greatestToken, hash, remainingMs, resource, token } = lease;
    const freeWithinMs = isImmediate ? 0 : remainingMs;
    const revoked = { clientName, token: greatestToken ?? token, isNotified: false, freeWithinMs };
    if (greatestToken !== undefined && !isImmediate) return { ...revoked, isHolderUnknown: true };
    this.#remember(resourceOfShared(resource) ?? resource, token, remainingMs, isImmediate);
    const claims = [lease, ...parts].map((part) => ({ resource: part.resource, mode: 'exclusive' as const }));
    const isDurable = this.ctx.ports.store.sealForRestart?.(claims, token);
    if (isImmediate) this.leaseEnds.freeStored({ resource, hashes: [hash], token });
    return { ...revoked, ...(isDurable && { isDurable }) };
  }

  #revokeKept({ clientName, remainingMs, resource, token }: Leftover, isImmediate: boolean): Revoked {
    const isFree = isImmediate && this.minimum.free(resource);
    return { clientName, token, isNotified: false, isKept: true, freeWithinMs: isFree ? 0 : remainingMs };
  }

  #remember(resource: ResourceKey, token: bigint, leftMs: number, isImmediate: boolean): void {
    const lease = leaseKey(resource, token);
    const earlier = this.#marks.get(lease);
    if (earlier !== undefined) earlier.isImmediate ||= isImmediate;
    if (earlier !== undefined || this.#marks.size >= MAX_MARKS) return;
    const mark = { lease, untilMs: this.ctx.nowMs() + leftMs, isImmediate };
    this.#marks.set(lease, mark);
    this.ctx.timers.set(
      new Deadline<Mark>(mark, (over) => this.#marks.delete(over.lease)),
      mark.untilMs + this.ctx.settings.limits.maxTtlMs,
    );
  }
}

/** Whether the store shows a lease as revoked. `sealedHash` leaves a hash unchanged only if it is already sealed. */
export function isSealed({ hashes }: HolderRecord): boolean {
  return hashes.length > 0 && hashes.every((hash) => hash === sealedHash(hash));
}

/** Yields the leading leases that belong to a name, from leases in key order. */
function* leasesNamed<Lease extends { readonly resource: ResourceKey }>(
  name: ResourceKey,
  leases: Iterable<Lease>,
): Generator<Lease> {
  for (const lease of leases) {
    if (baseKey(lease.resource) !== name) return;
    yield lease;
  }
}

/** Returns the stored key of a lease. Tokens are unique per slot, not per semaphore. */
function keyAt(resource: Resource, { places }: LeaseRequest): ResourceKey {
  return places.find((place) => place.resource === resource)?.key ?? resource.key;
}

/**
 * Returns one notice per lease or, for many leases, a single notice that covers all tokens up to the greatest. Servers
 * do not remember such a notice, so a holder that then moves to another server is told that its lease is lost.
 */
function noticesFor(records: readonly HolderRecord[], isImmediate: boolean): readonly Notice[] {
  if (records.length <= MAX_NOTICES) {
    return records.map(({ resource, token = 0n, remainingMs = 0 }) =>
      toNotice(resource, token, remainingMs, isImmediate),
    );
  }
  const newest = records.reduce((one, other) => ((other.token ?? 0n) > (one.token ?? 0n) ? other : one));
  return [toNotice(queueKey(newest.resource), newest.token ?? 0n, NOT_REMEMBERED, isImmediate)];
}

function toNotice(resource: ResourceKey, token: bigint, leftMs: number, isImmediate: boolean): Notice {
  return { resource, token: String(token), leftMs: Math.ceil(leftMs), now: isImmediate };
}

function leaseKey(resource: ResourceKey, token: bigint): string {
  return `${resource} ${token}`;
}

function onlyHolder(resource: Resource, key: ResourceKey, token: bigint): readonly LeaseRequest[] {
  const holder = resource.holderAt(key, token);
  return holder === undefined ? [] : [holder];
}

/** Returns the holders that a notice names. For readers or a whole semaphore, that is all up to the token. */
function holdersNamedBy(resource: Resource, key: ResourceKey, token: bigint): readonly LeaseRequest[] {
  const one = resource.holderAt(key, token);
  if (resource.key !== key || one?.use === EXCLUSIVE) return one === undefined ? [] : [one];
  return resource.holders.filter(({ lease, use }) => use !== EXCLUSIVE && (lease?.token ?? token) <= token);
}
