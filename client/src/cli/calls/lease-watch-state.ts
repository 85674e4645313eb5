import { type HeldLease, HeldLease_SessionState, type NameHolder, type WatchResponse } from '@holdfast/protocol';
import type { ListedLease } from './lease-listing.js';

/** Leases by place: a key that identifies an exclusive lock, a semaphore slot or one reader. */
export type LeasesByPlace = ReadonlyMap<string, ListedLease>;

/** The previous and current leases of the places that changed. */
export interface LeaseDiff {
  readonly before: LeasesByPlace;
  readonly now: LeasesByPlace;
}

const SESSION_STATES: ReadonlyMap<HeldLease_SessionState, ListedLease['sessionState']> = new Map([
  [HeldLease_SessionState.SESSION_STATE_DETACHED, 'detached'],
  [HeldLease_SessionState.SESSION_STATE_UNCLAIMED, 'unclaimed'],
  [HeldLease_SessionState.SESSION_STATE_KEPT, 'kept'],
]);

type Part = Pick<ListedLease, 'mode'> & { readonly slot?: number };

type NameUpdate = WatchResponse['names'][number];

/**
 * Keeps the current leases for `holdfast watch`, and yields what changed. After each reconnection `begin` is called and
 * the server sends its whole state again. A lease that is missing from that state has ended in the meantime.
 *
 * A response reports locks in `names`, and semaphore permits and readers in `parts`.
 */
export class LeaseWatchState {
  readonly #leases = new Map<string, ListedLease>();
  /** The places that changed since the last `next`, with their previous leases. */
  readonly #changed = new Map<string, ListedLease | undefined>();
  /** The places received on this call, until its initial state is complete. */
  #received: Set<string> | undefined;

  constructor(
    private readonly clock: { wallMs(): number },
    private readonly namespace: string,
  ) {}

  begin(): void {
    this.#received = new Set();
  }

  apply({ complete, names, parts }: WatchResponse): void {
    for (const part of parts) {
      const slot = part.permit?.value;
      if (slot === undefined) this.#applyUpdate(this.#shareOf(part), part, { mode: 'shared' });
      else this.#applyUpdate(this.#placeOf(part, `slot ${slot}`), part, { slot });
    }
    for (const name of names) {
      // The first reader is also reported as the name's holder; do not count it twice.
      const isShared = this.#leases.has(this.#shareOf(name));
      this.#applyUpdate(this.#placeOf(name, ''), isShared ? { ...name, holder: undefined } : name, {});
    }
    if (!complete || this.#received === undefined) return;
    for (const place of [...this.#leases.keys()]) if (!this.#received.has(place)) this.#set(place, undefined);
    this.#received = undefined;
  }

  next(): LeaseDiff | undefined {
    if (this.#changed.size === 0) return undefined;
    const places = [...this.#changed];
    this.#changed.clear();
    const before = places.flatMap(([place, lease]) => (lease === undefined ? [] : [[place, lease] as const]));
    const now = places.flatMap(([place]) => {
      const lease = this.#leases.get(place);
      return lease === undefined ? [] : [[place, lease] as const];
    });
    return { before: new Map(before), now: new Map(now) };
  }

  #applyUpdate(place: string, update: NameUpdate, part: Part): void {
    this.#received?.add(place);
    const before = this.#leases.get(place);
    // Ignore stale updates from a lagging server. Token 0 means that the server has never seen a holder.
    const isOld =
      before !== undefined && update.token < before.token && (update.holder !== undefined || update.token !== 0n);
    if (isOld || (before === undefined && update.holder === undefined)) return;
    this.#set(place, update.holder && this.#leaseOf(update, update.holder, part, before));
  }

  #set(place: string, lease: ListedLease | undefined): void {
    if (!this.#changed.has(place)) this.#changed.set(place, this.#leases.get(place));
    if (lease === undefined) this.#leases.delete(place);
    else this.#leases.set(place, lease);
  }

  #leaseOf(
    { name, namespace, token }: NameUpdate,
    { clientName, lease, leaseId, value }: NameHolder,
    { mode, slot }: Part,
    before: ListedLease | undefined,
  ): ListedLease {
    // An update without details keeps the details that were last reported for the same lease.
    const known = before?.token === token ? before : undefined;
    // A restarted server does not know the semaphore's limit.
    const of = lease?.permitsOf || before?.permit?.of || 0;
    return {
      namespace: namespace || this.namespace,
      name,
      leaseId,
      token,
      clientName,
      ...(lease === undefined ? (known ? timesOf(known) : this.#unknown()) : heldLease(lease)),
      suspectedDeadlock: [],
      ...(value && { value }),
      ...(mode && { mode }),
      ...(slot !== undefined && { permit: { slot, of } }),
    };
  }

  /** Returns placeholder details for a lease whose server is down. */
  #unknown(): ReturnType<typeof timesOf> {
    const times = { grantedAtWallMs: this.clock.wallMs(), ttlMs: 0, remainingMs: 0, waiters: 0 };
    return { ...times, identity: '', sessionId: '', sessionState: 'attached' };
  }

  #placeOf({ name, namespace }: Pick<NameUpdate, 'name' | 'namespace'>, part: string): string {
    return [namespace, name, part].join('\u0000');
  }

  /** Returns the place of a reader, which its fencing token identifies. */
  #shareOf(update: NameUpdate): string {
    return this.#placeOf(update, `token ${update.token}`);
  }
}

type Times = Pick<
  ListedLease,
  'grantedAtWallMs' | 'identity' | 'remainingMs' | 'sessionId' | 'sessionState' | 'ttlMs' | 'waiters'
>;

function timesOf({ grantedAtWallMs, identity, remainingMs, sessionId, sessionState, ttlMs, waiters }: Times): Times {
  return { grantedAtWallMs, identity, remainingMs, sessionId, sessionState, ttlMs, waiters };
}

function heldLease({ grantedAtMs, sessionState, ...lease }: HeldLease): Times {
  const state = SESSION_STATES.get(sessionState) ?? 'attached';
  return timesOf({ ...lease, grantedAtWallMs: Number(grantedAtMs), sessionState: state });
}
