import type { Failure, FailureReason } from '../failure.js';
import type { LeaseRequest, Resource, Session } from '../model/lease-request.js';
import { baseKey, type ResourceKey } from '../names.js';
import type { Clock, CoreEvent } from '../ports/index.js';
import { OutageHistory } from './outage-history.js';

/** How long a problem is reported after it last occurred. */
export const RECENT_MS = 600_000;
const MAX_ENTRIES = 100;
const MINUTE_MS = 60_000;
/** A server that wakes from a stall finds streams that their clients have already given up. Those end sooner. */
const MIN_STREAM_MS = 1_000;
/** Failures that a correct client meets in normal operation, or that `doctor` reports by their cause. */
const NO_REJECTIONS: ReadonlySet<FailureReason> = new Set([
  'ASK_AGAIN',
  'DRAINING',
  'HELD',
  'LEASE_LOST',
  'LIMIT_REACHED',
  'ORDER_REFUSED',
  'SESSION_SUPERSEDED',
  'STORE_UNAVAILABLE',
]);

type LeaseLost = Extract<CoreEvent, { kind: 'lease_lost' }>;

/** A request that fails again if the client repeats it. */
export interface Rejection {
  readonly clientName: string;
  readonly failure: Failure;
}

/** A wait that has timed out or was given up, with the names of the clients. `holder` is empty if it is unknown. */
export interface Timeout {
  readonly resource: ResourceKey;
  readonly waiter: string;
  readonly holder: string;
  /** Whether the request was nested in the leases that kept it waiting. */
  readonly isOwn: boolean;
}

/** A lease that used up its maximum hold. */
export interface ExhaustedHold {
  readonly resource: ResourceKey;
  readonly clientName: string;
  readonly maxHoldMs: number;
}

/** A lease that its holder lost, under one of its names. */
export interface LostLock {
  readonly resource: ResourceKey;
  readonly clientName: string;
  readonly reason: LeaseLost['reason'];
  readonly heldMs: number;
}

/** An idempotency key that a client used with another fingerprint than its record has. */
export interface ReusedKey {
  readonly namespace: string;
  readonly key: string;
  readonly clientName: string;
}

/** A session's stream that ended although the session was not closed. */
export interface BrokenStream {
  readonly sessionId: string;
  readonly clientName: string;
  readonly lastedMs: number;
}

/** The latest of several like occurrences. */
export interface Recent<Problem> {
  readonly latest: Problem;
  readonly count: number;
  readonly agoMs: number;
}

/**
 * Remembers outages, lost leases, refused requests and timed-out waits, so that `holdfast doctor` needs no log.
 */
export class RecentProblems {
  /** Told of each failure that a limit caused. */
  onLimitReached: ((failure: Failure) => void) | undefined;
  readonly storeOutages: OutageHistory;
  readonly recordsOutages: OutageHistory;
  readonly #losses: Tally<LeaseLost>;
  readonly #lostLocks: Tally<LostLock>;
  readonly #reusedKeys: Tally<ReusedKey>;
  readonly #refusals: Tally<Failure>;
  /** One tally per reason, so that a flood of one kind cannot hide the others. */
  readonly #rejections = new Map<FailureReason, Tally<Rejection>>();
  readonly #timeouts: Tally<Timeout>;
  readonly #exhaustedHolds: Tally<ExhaustedHold>;
  readonly #brokenStreams: Tally<BrokenStream>;

  constructor(private readonly clock: Pick<Clock, 'nowMs'>) {
    this.storeOutages = new OutageHistory(clock, RECENT_MS);
    this.recordsOutages = new OutageHistory(clock, RECENT_MS);
    this.#timeouts = new Tally(clock);
    this.#exhaustedHolds = new Tally(clock);
    this.#losses = new Tally(clock);
    this.#lostLocks = new Tally(clock);
    this.#reusedKeys = new Tally(clock);
    this.#refusals = new Tally(clock);
    // A proxy cuts all its clients in turn, so each would be displaced before its next break.
    this.#brokenStreams = new Tally(clock, RECENT_MS / 2);
  }

  /**
   * Records a lost lease. `heardAtMs` is the client's last sign of life, so the losses of one outage share an entry.
   */
  lost(event: LeaseLost, heardAtMs: number): void {
    this.#losses.add(`${event.sessionId} ${heardAtMs} ${event.reason}`, event);
  }

  /** Records a lost lease under each of its names, unless an operator has revoked it. */
  lostLock(request: LeaseRequest, reason: LostLock['reason']): void {
    if (reason === 'revoked' || request.revokedUntilMs !== undefined) return;
    const { grantedAtMs, leaseId } = request.heldLease();
    const loss = { clientName: request.owner.clientName, reason, heldMs: this.clock.nowMs() - grantedAtMs };
    for (const { resource } of request.places)
      this.#lostLocks.add(`${leaseId} ${resource.key}`, { ...loss, resource: resource.key });
  }

  /** Counts by client, without the process id that ends a default name: each run of a command has another. */
  reusedKey({ clientName: fullName, key, namespace }: ReusedKey): void {
    const clientName = fullName.replace(/(?<=.)[:/]\d+$/, '');
    this.#reusedKeys.add(clientName, { namespace, key, clientName });
  }

  /** Records a failure that a limit caused, and ignores any other. */
  failed(failure: Failure): void {
    if (failure.reason !== 'LIMIT_REACHED') return;
    this.#refusals.add(`${failure.field} ${failure.limit}`, failure);
    this.onLimitReached?.(failure);
  }

  /** Records a failure under its client's name, unless its reason is in `NO_REJECTIONS`. */
  rejected(failure: Failure, clientName: string): void {
    const { field, reason } = failure;
    if (NO_REJECTIONS.has(reason)) return;
    const tally = this.#rejections.getOrInsertComputed(reason, () => new Tally(this.clock));
    tally.add(`${field} ${clientName}`, { clientName, failure });
  }

  /** A wait for several names counts for the first one that is held. Returns a function that retracts the record. */
  timedOut(request: LeaseRequest): () => void {
    // The outage is reported instead.
    if (this.storeOutages.isOngoing) return () => undefined;
    const { owner, places } = request;
    const nowMs = this.clock.nowMs();
    const { resource } = places.find((place) => place.resource.describeHolder(nowMs) !== undefined) ?? request;
    const key = baseKey(resource.key);
    const holder = resource.describeHolder(nowMs)?.clientName ?? '';
    return this.#timeouts.add(key, {
      resource: key,
      waiter: owner.clientName,
      holder,
      isOwn: waitsForItself(request, resource),
    });
  }

  /** Records a lease that has ended at or just before its maximum hold, unless its minimum hold kept it that long. */
  ended({ heldSinceMs, holdLeastMs, maxHoldMs, owner, resource, ttlMs }: LeaseRequest): void {
    if (maxHoldMs === undefined || heldSinceMs === undefined) return;
    const stopsAfterMs = maxHoldMs - stoppingMs(ttlMs, maxHoldMs);
    if (this.clock.nowMs() - heldSinceMs < stopsAfterMs || holdLeastMs >= stopsAfterMs) return;
    // The key has no client name, because each run of a command has a name of its own.
    this.#exhaustedHolds.add(`${maxHoldMs} ${owner.identity}`, {
      resource: resource.key,
      clientName: owner.clientName,
      maxHoldMs,
    });
  }

  /** Records a broken stream, except during an outage, in which clients reconnect in search of a server that works. */
  streamBroke(session: Pick<Session, 'clientName' | 'id'> & Partial<Pick<Session, 'firstId'>>, lastedMs: number): void {
    if (lastedMs < MIN_STREAM_MS || this.storeOutages.isOngoing) return;
    // An idle client has a new session for each stream.
    const { clientName, firstId: sessionId = session.id } = session;
    this.#brokenStreams.add(sessionId, { sessionId, clientName, lastedMs });
  }

  brokenStreams(): readonly Recent<BrokenStream>[] {
    return this.#brokenStreams.recent();
  }

  exhaustedHolds(): readonly Recent<ExhaustedHold>[] {
    return this.#exhaustedHolds.recent();
  }

  timeouts(): readonly Recent<Timeout>[] {
    return this.#timeouts.recent();
  }

  /** Returns one list per reason. */
  rejections(): readonly (readonly Recent<Rejection>[])[] {
    return [...this.#rejections.values()].map((tally) => tally.recent());
  }

  losses(): readonly Recent<LeaseLost>[] {
    return this.#losses.recent();
  }

  lostLocks(): readonly Recent<LostLock>[] {
    return this.#lostLocks.recent();
  }

  reusedKeys(): readonly Recent<ReusedKey>[] {
    return this.#reusedKeys.recent();
  }

  refusals(): readonly Recent<Failure>[] {
    return this.#refusals.recent();
  }
}

/**
 * Returns how long before its maximum hold a client with default settings may stop its work and release. That is the
 * time that `holdfast run` gives its command to exit, rounded up for clock drift, plus the abort margin.
 */
function stoppingMs(ttlMs: number, maxHoldMs: number): number {
  return Math.min(ttlMs, maxHoldMs) / 5 + Math.min(ttlMs / 20, 500);
}

/** Whether the leases that enclose a request leave no room for it. Other leases of its client are unrelated work. */
function waitsForItself({ perhapsUnder, under, use }: LeaseRequest, resource: Resource): boolean {
  const isOwn = ({ leaseId }: LeaseRequest): boolean => under.includes(leaseId) || perhapsUnder.includes(leaseId);
  const { holder } = resource;
  if (holder === undefined || !isOwn(holder)) return false;
  if (use.kind !== 'permit') return true;
  return resource.holders.reduce((sum, each) => sum + (isOwn(each) ? each.use.weight : 0), use.weight) > use.of;
}

interface Entry<Problem> {
  readonly latest: Problem;
  readonly atMs: number;
  /** The number of occurrences in each recent minute of the clock. */
  readonly counts: Map<number, number>;
}

/** Counts the recent occurrences by key, and keeps the keys that occurred last. */
class Tally<Problem> {
  readonly #entries = new Map<string, Entry<Problem>>();

  /** While the tally is full of keys that have occurred within `protectedMs`, it ignores new keys. */
  constructor(
    private readonly clock: Pick<Clock, 'nowMs'>,
    private readonly protectedMs = 0,
  ) {}

  /** Returns a function that takes the occurrence out of the count again. */
  add(key: string, latest: Problem): () => void {
    const atMs = this.clock.nowMs();
    const minute = Math.floor(atMs / MINUTE_MS);
    const counts = dropOld(this.#entries.get(key)?.counts ?? new Map(), atMs);
    counts.set(minute, (counts.get(minute) ?? 0) + 1);
    // Deleting first moves the key to the end, so that the map's first key is the least recent.
    this.#entries.delete(key);
    this.#entries.set(key, { latest, atMs, counts });
    const [oldest] = this.#entries;
    if (oldest !== undefined && this.#entries.size > MAX_ENTRIES) {
      this.#entries.delete(atMs - oldest[1].atMs < this.protectedMs ? key : oldest[0]);
    }
    return () => void counts.set(minute, (counts.get(minute) ?? 1) - 1);
  }

  recent(): readonly Recent<Problem>[] {
    const nowMs = this.clock.nowMs();
    return [...this.#entries.values()]
      .filter(({ atMs }) => nowMs - atMs <= RECENT_MS)
      .map(({ atMs, counts, latest }) => {
        const count = [...dropOld(counts, nowMs).values()].reduce((sum, each) => sum + each, 0);
        return { latest, count, agoMs: nowMs - atMs };
      })
      .filter(({ count }) => count > 0);
  }
}

function dropOld(counts: Map<number, number>, nowMs: number): Map<number, number> {
  for (const minute of counts.keys()) if ((minute + 1) * MINUTE_MS <= nowMs - RECENT_MS) counts.delete(minute);
  return counts;
}
