import type { RequestFactory } from '../acquire/request-factory.js';
import type { CoreContext } from '../core-context.js';
import type { Failure } from '../failure.js';
import type { AcquireRequest } from '../frames.js';
import { tooMany, UNARY_LOCKS_FIELD } from '../limit-failures.js';
import type { LeaseRequest } from '../model/lease-request.js';
import { SHARED } from '../model/lock-kind.js';
import type { RequestId, SessionId } from '../names.js';
import { encodeTerms, type HolderTerms } from './holder-terms.js';
import { type KeyHost, KeyOwner } from './key-owner.js';
import type { StoredLock } from './stored-locks.js';
import { type AcquireTerms, hashesOf, type Outcome, type UnaryLock } from './unary-lock.js';

/** A key has only one request. */
const REQUEST_ID: RequestId = 1;
/** How long a client counts as active after its last lock has ended, and how many clients are counted at most. */
const ACTIVE_MS = 60_000;
const MAX_CLIENTS = 1_000;

/**
 * The table of the unary locks that wait at this server, or that it granted or took over. Such a lock has no session,
 * only a key that its caller chose. Each key has one `KeyOwner` with one request.
 */
export class KeyOwners implements KeyHost {
  readonly #byId = new Map<SessionId, KeyOwner>();
  /** When each client's last lock ended, the earliest first. */
  readonly #endedAtMs = new Map<string, number>();
  readonly #isShared: boolean;

  constructor(
    private readonly ctx: CoreContext,
    private readonly requests: RequestFactory,
  ) {
    this.#isShared = ctx.ports.store.capabilities.severalServers;
  }

  get size(): number {
    return this.#byId.size;
  }

  get(id: SessionId): KeyOwner | undefined {
    return this.#byId.get(id);
  }

  values(): IterableIterator<KeyOwner> {
    return this.#byId.values();
  }

  /** Identifies the clients that hold or wait for a lock here, or have just done so. */
  activeClients(): readonly string[] {
    const sinceMs = this.ctx.nowMs() - ACTIVE_MS;
    const clients = new Set([...this.#endedAtMs].flatMap(([client, atMs]) => (atMs > sinceMs ? [client] : [])));
    for (const owner of this.#byId.values()) if (clients.size < MAX_CLIENTS) clients.add(clientOf(owner));
    return [...clients];
  }

  /** Creates the request of a key that has none, if the limits allow it. */
  admit(lock: UnaryLock, terms: AcquireTerms): Outcome<KeyOwner> {
    const owner = this.#newOwner(lock, terms);
    const admitted = this.requests.admit(owner, REQUEST_ID, this.#requestOf(lock, terms), this.#checkLimit());
    return 'failure' in admitted ? admitted : this.#add(owner, admitted);
  }

  /** Creates the request for a lease that the store already has. No limit applies. */
  restore(lock: UnaryLock, terms: HolderTerms, found: StoredLock): KeyOwner {
    const owner = this.#newOwner(lock, terms);
    const request = { ...this.#requestOf(lock, { ...terms, waitMs: 0 }, found.slots), ownerKey: found.ownerKey };
    return this.#add(owner, this.requests.restore(owner, REQUEST_ID, request, found), found.token);
  }

  /** Lets the key make a new request while a store call for its old one is still in flight. */
  forget(owner: KeyOwner): void {
    if (this.#byId.get(owner.id) === owner) this.#byId.delete(owner.id);
  }

  nowMs(): number {
    return this.ctx.nowMs();
  }

  onEnded(owner: KeyOwner): void {
    this.forget(owner);
    const client = clientOf(owner);
    // Deleting first moves the client to the end of the map.
    this.#endedAtMs.delete(client);
    this.#endedAtMs.set(client, this.ctx.nowMs());
    if (this.#endedAtMs.size > MAX_CLIENTS) this.#endedAtMs.delete(this.#endedAtMs.keys().next().value ?? '');
    if (owner.absence !== undefined) this.ctx.timers.cancel(owner.absence);
    // The store's record of the key stays if the key has made a new request meanwhile.
    if (!this.#byId.has(owner.id)) this.ctx.ports.store.sessions?.ended(owner.id);
  }

  #checkLimit(): Failure | undefined {
    const { maxUnaryLocks } = this.ctx.settings;
    return this.size < maxUnaryLocks ? undefined : tooMany(UNARY_LOCKS_FIELD, this.size + 1, maxUnaryLocks);
  }

  #newOwner(lock: UnaryLock, terms: HolderTerms): KeyOwner {
    return new KeyOwner(lock, terms, this.ctx.quotas.of(lock.identity), this);
  }

  #add(owner: KeyOwner, request: LeaseRequest, token?: bigint): KeyOwner {
    owner.request = request;
    this.#byId.set(owner.id, owner);
    // The embedded store finds a key's lease by this record after a restart.
    this.ctx.ports.store.sessions?.opened(owner.id, owner.lock.idHash, token);
    return owner;
  }

  #requestOf(lock: UnaryLock, terms: AcquireTerms, slots: readonly number[] = []): AcquireRequest {
    const { holdLeastMs, maxHoldMs, ttlMs = this.ctx.settings.limits.defaultTtlMs, value, waitedMs, waitMs } = terms;
    const { names, use } = lock;
    // On a shared store, acquire under a provisional hash, so that undoing the grant cannot delete a delivered lease.
    const choices = this.#isShared ? lock.provisionalHashes : [];
    const hash = choices[Math.floor(this.ctx.ports.random.unit() * choices.length)] ?? lock.hash;
    return {
      names,
      ttlMs,
      waitMs,
      waitedMs,
      hash,
      earlierHashes: this.#isShared ? hashesOf(lock).filter((other) => other !== hash) : [],
      stableHash: this.#isShared ? lock.hash : undefined,
      ownerKey: this.#isShared ? lock.ownerKey : undefined,
      manualExtension: true,
      trace: terms.trace,
      terms: encodeTerms({ ...terms, ttlMs }),
      ...(value !== undefined && { value }),
      ...(holdLeastMs !== undefined && { holdLeastMs }),
      ...(maxHoldMs !== undefined && { maxHoldMs }),
      ...(use === SHARED && { isShared: true }),
      ...(use.kind === 'permit' && {
        permit: { of: use.of, weight: use.weight, slots, isResizable: use.isResizable === true },
      }),
    };
  }
}

function clientOf({ clientName, identity }: KeyOwner): string {
  return `${identity}\n${clientName}`;
}
