import { type Hash, type ResourceKey, sharedKey } from '../../../server/src/core/names.js';
import type {
  AcquireAnswer,
  AcquireEntry,
  AdoptAnswer,
  AdoptEntry,
  ExtendAnswer,
  ExtendEntry,
  Grantee,
  HandOffAnswer,
  HandOffEntry,
  NodeLock,
  ReleaseAnswer,
  ReleaseEntry,
  StoredLease,
} from '../../../server/src/core/ports/index.js';
import { RETIRED_MS } from '../../../server/src/core/ports/store.js';
import { coverMs, type ExpiryRule } from '../../../server/src/core/storage/expiry-rule.js';
import { claimed } from '../../../server/src/store/postgres/operations/claimed-resources.js';

/** Minimum retry delay after a denial. */
const SOON_MS = 5;
/** How long a server's wait registration lasts. */
const WANTS_LAST_MS = 1_000;

interface Row {
  readonly token: bigint;
  readonly expiresMs: number;
  readonly hash: Hash | undefined;
  readonly grantee: Grantee | undefined;
  readonly grantedMs: number;
  /** The readers of this resource. A row with readers has no hash of its own. */
  readonly shares?: readonly Share[];
}

interface Share {
  readonly grantee: Grantee;
  readonly grantedMs: number;
  readonly token: bigint;
  readonly hash: Hash;
  readonly expiresMs: number;
}

type Lease = Pick<Share, 'grantee' | 'token'>;

/** A change that a crash or failover may undo. */
interface Change {
  readonly atMs: number;
  readonly resource: ResourceKey;
  readonly before: Row | undefined;
}

const FREE: Row = {
  token: 0n,
  expiresMs: Number.NEGATIVE_INFINITY,
  hash: undefined,
  grantee: undefined,
  grantedMs: Number.NEGATIVE_INFINITY,
};

/** A rule that a control run leaves out. */
export type DatabaseRule =
  | 'pause after a failover'
  | 'check the holder'
  | 'flush before granting'
  | 'refuse a retired key';

/**
 * Models the PostgreSQL store's rows and SQL functions, with one transaction per entry. A conformance test compares it
 * with a real database.
 */
export class ModelDatabase {
  /** Called within the transaction for each lease that is granted, and each that is released or replaced. */
  observer: ((change: 'granted' | 'ended', resource: ResourceKey, lease: Lease) => void) | undefined;
  readonly #rows = new Map<ResourceKey, Row>();
  readonly #wants = new Map<ResourceKey, Map<string, number>>();
  /** When each retired lock key is forgotten. The table is unlogged. */
  readonly #retired = new Map<string, number>();
  readonly #changes: Change[] = [];
  /** Number of changes flushed to disk. */
  #flushed = 0;
  #resumesMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly nowMs: () => number,
    private readonly terms: ExpiryRule,
    private readonly without: readonly DatabaseRule[] = [],
  ) {}

  /** Remaining time of the grant pause. */
  get pauseLeftMs(): number {
    return Math.max(0, this.#resumesMs - this.nowMs());
  }

  get held(): readonly ResourceKey[] {
    return [...this.#rows].flatMap(([resource, row]) => (this.#stands(row) ? [resource] : []));
  }

  /** Returns the unexpired leases in key order, beginning at `start`. */
  leasesFrom(start: string): readonly StoredLease[] {
    const lease = (resource: ResourceKey, { grantee, hash, token, grantedMs, expiresMs }: Row): StoredLease[] =>
      grantee === undefined || hash === undefined
        ? []
        : [{ ...grantee, resource, hash, token, grantedAtWallMs: grantedMs, remainingMs: expiresMs - this.nowMs() }];
    return [...this.#rows]
      .flatMap(([key, row]) => [
        ...lease(key, row),
        ...this.#shares(row).flatMap((share) => lease(sharedKey(key, share.token), share)),
      ])
      .filter(({ resource, remainingMs }) => resource >= start && remainingMs > 0)
      .sort((one, other) => (one.resource < other.resource ? -1 : 1));
  }

  /** For how long the database keeps a lease, or grants nothing. A reader needs both of its records. */
  keptMs(resource: ResourceKey, token: bigint): number {
    const row = this.#row(resource);
    const lease = (row.shares ?? [row]).find((each) => each.token === token);
    return Math.max(this.pauseLeftMs, Math.min(row.expiresMs, lease?.expiresMs ?? 0) - this.nowMs());
  }

  lockOf(resource: ResourceKey): NodeLock {
    const row = this.#row(resource);
    if (!this.#stands(row)) return { id: 'postgres', state: 'free' };
    const { clientName = '', leaseId = '' } = row.grantee ?? {};
    const shared = row.shares !== undefined && { shared: this.#shares(row).map(({ token }) => token) };
    return { id: 'postgres', state: 'held', token: row.token, holder: { leaseId, clientName }, ...shared };
  }

  freeSlots(server: string, keys: readonly ResourceKey[], waits: boolean): readonly number[] {
    const slots = keys.flatMap((key, slot) => (this.#stands(this.#row(key)) ? [] : [slot]));
    if (slots.length === 0 && waits) for (const key of keys) this.#want(key, server);
    return slots;
  }

  acquire(server: string, entry: AcquireEntry): AcquireAnswer {
    const pause = this.#pause();
    // During a pause, only the function for a single exclusive lock still looks at the row.
    if (entry.claims[0]?.mode === 'shared') return pause ?? this.#share(server, entry);
    if (pause !== undefined && entry.claims.length > 1) return pause;
    const resources = claimed(entry);
    const rows = resources.map((resource) => this.#row(resource));
    const own = [entry.grantee.hash, ...entry.earlierHashes];
    const isOwn = ({ hash }: Row): boolean => hash !== undefined && own.includes(hash);
    const at = rows.findIndex((row) => this.#stands(row) && !isOwn(row) && !this.#isWithout('check the holder'));
    const [first] = rows;
    const taken = resources[at];
    const holder = rows[at];
    if (taken !== undefined && holder !== undefined) return this.#held(server, entry, taken, holder);
    const isWhole = rows.every((row) => this.#stands(row) && isOwn(row) && row.token === first?.token);
    if (isWhole && first?.hash !== undefined && !this.#withholdsGrants())
      return { kind: 'mine', hash: first.hash, token: first.token };
    if (pause !== undefined) return pause;
    const token = this.#nextToken(rows);
    for (const resource of resources) {
      this.#grant(resource, entry.grantee, token);
      this.#wants.get(resource)?.delete(server);
    }
    this.#flush();
    return { kind: 'granted', token };
  }

  #held(server: string, entry: AcquireEntry, resource: ResourceKey, holder: Row): AcquireAnswer {
    if (entry.waits) for (const each of claimed(entry)) this.#want(each, server);
    const { leaseId, clientName = '' } = holder.grantee ?? {};
    const heldMs = this.nowMs() - holder.grantedMs;
    const retryAfterMs = Math.max(SOON_MS, holder.expiresMs - this.nowMs());
    return { kind: 'held', resource, holder: { leaseId, clientName, heldMs }, retryAfterMs };
  }

  /** Grants a shared lease alongside other readers. */
  #share(server: string, entry: AcquireEntry): AcquireAnswer {
    const { earlierHashes, grantee } = entry;
    const rows = claimed(entry).map((resource) => [resource, this.#row(resource)] as const);
    const other = rows.find(([, row]) => this.#stands(row) && row.shares === undefined);
    if (other !== undefined && !this.#isWithout('check the holder')) return this.#held(server, entry, ...other);
    const own = [grantee.hash, ...earlierHashes];
    const [first = []] = rows.map(([, row]) => this.#shares(row).filter(({ hash }) => own.includes(hash)));
    const mine = first.find(({ token }) =>
      rows.every(([, row]) => this.#shares(row).some((share) => share.token === token)),
    );
    if (mine !== undefined) return { kind: 'mine', hash: mine.hash, token: mine.token };
    const token = this.#nextToken(rows.map(([, row]) => row));
    const share = {
      token,
      grantee,
      grantedMs: this.nowMs(),
      hash: grantee.hash,
      expiresMs: this.#expiry(grantee.ttlMs),
    };
    for (const [resource, row] of rows) {
      const expiresMs = this.#stands(row) ? row.expiresMs : Number.NEGATIVE_INFINITY;
      const shared = { token, hash: undefined, grantee, grantedMs: this.nowMs(), expiresMs };
      this.#keepShares(resource, shared, [...this.#shares(row), share]);
      this.#wants.get(resource)?.delete(server);
    }
    this.#flush();
    return { kind: 'granted', token };
  }

  /** Returns the unexpired readers. */
  #shares(row: Row): readonly Share[] {
    return this.#stands(row) ? (row.shares ?? []).filter(({ expiresMs }) => expiresMs > this.nowMs()) : [];
  }

  #keepShares(resource: ResourceKey, row: Row, shares: readonly Share[]): void {
    const expiresMs = Math.max(row.expiresMs, ...shares.map((share) => share.expiresMs));
    this.#change(resource, { ...row, shares, expiresMs });
  }

  /** Updates the reader that matches the token and a hash, on each resource. Returns false if it is missing. */
  #changeShare(
    resources: readonly ResourceKey[],
    token: bigint,
    hashes: readonly Hash[],
    to: { readonly hash?: Hash; readonly ttlMs: number },
  ): boolean {
    const isMeant = (share: Share): boolean => share.token === token && hashes.includes(share.hash);
    const rows = resources.map((resource) => [resource, this.#row(resource)] as const);
    if (!rows.every(([, row]) => this.#shares(row).some(isMeant))) return false;
    for (const [resource, row] of rows) {
      const changed = ({ expiresMs, hash, ...share }: Share): Share => ({
        ...share,
        ...{ token, hash: to.hash ?? hash, expiresMs: Math.max(expiresMs, this.#expiry(to.ttlMs)) },
      });
      const shares = this.#shares(row).map((share) => (isMeant(share) ? changed(share) : share));
      this.#keepShares(resource, row, shares);
    }
    this.#flush();
    return true;
  }

  extend({ resource, hash, mode, token, ttlMs }: ExtendEntry): ExtendAnswer {
    if (mode === 'shared') return this.#changeShare([resource], token, [hash], { ttlMs }) ? 'renewed' : 'lost';
    const row = this.#row(resource);
    if (row.hash !== hash || row.token !== token || !this.#stands(row)) return 'lost';
    this.#change(resource, { ...row, expiresMs: Math.max(row.expiresMs, this.#expiry(ttlMs)) });
    this.#flush();
    return 'renewed';
  }

  handOff(server: string, { resource, from, retires, to }: HandOffEntry): HandOffAnswer {
    this.#retire(retires);
    const pause = this.#pause();
    const row = this.#row(resource);
    const wanted = this.#isWanted(resource, server);
    if (row.hash !== from.hash || row.token !== from.token) {
      return pause !== undefined && row.hash === to.hash ? pause : { kind: 'lost' };
    }
    if (pause !== undefined) return pause;
    const token = this.#nextToken([row]);
    const previous = this.#stands(row) ? 'released' : 'gone';
    this.#grant(resource, to, token);
    this.#flush();
    return { kind: 'granted', token, previous, wanted };
  }

  /** The database reports a retired key, but adopts its lease all the same. */
  adopt(entry: AdoptEntry): AdoptAnswer {
    const answer = this.#adopt(entry);
    const isRetired = (this.#retired.get(entry.grantee.sessionId) ?? 0) > this.nowMs();
    return entry.unlessRetired && isRetired && !this.#isWithout('refuse a retired key')
      ? { kind: 'lost', isRetired }
      : answer;
  }

  #retire(id: string | undefined): void {
    if (id !== undefined) this.#retired.set(id, this.nowMs() + RETIRED_MS);
  }

  #adopt(entry: AdoptEntry): AdoptAnswer {
    const { delivers, grantee, presented, token } = entry;
    if (delivers && this.#withholdsGrants()) return { kind: 'lost' };
    const proofs = [...presented, grantee.hash];
    if (entry.claims[0]?.mode === 'shared') {
      return this.#changeShare(claimed(entry), token, proofs, grantee) ? { kind: 'adopted', token } : { kind: 'lost' };
    }
    const found = claimed(entry).map((resource) => [resource, this.#row(resource)] as const);
    const isThere = found.every(
      ([, row]) => row.token === token && row.hash !== undefined && proofs.includes(row.hash) && this.#stands(row),
    );
    if (!isThere) return { kind: 'lost' };
    for (const [resource, row] of found) {
      const expiresMs = Math.max(row.expiresMs, this.#expiry(grantee.ttlMs));
      this.#change(resource, { ...row, hash: grantee.hash, grantee, expiresMs });
    }
    this.#flush();
    return { kind: 'adopted', token };
  }

  /** Releases a lease, durably only after a later flush. `wanted` reports a waiter at another server. */
  release(server: string, entry: ReleaseEntry): { readonly answer: ReleaseAnswer; readonly wanted: boolean } {
    const { resource, hashes, retires, token, waits } = entry;
    this.#retire(retires);
    const row = this.#row(resource);
    if (entry.mode === 'shared') return this.#unshare(server, entry, row);
    const isThere = row.hash !== undefined && hashes.includes(row.hash) && (token === undefined || row.token === token);
    if (waits === true) this.#want(resource, server);
    if (!isThere) return { answer: 'gone', wanted: false };
    this.#change(resource, { ...FREE, token: row.token, grantedMs: row.grantedMs });
    return { answer: this.#stands(row) ? 'released' : 'gone', wanted: this.#isWanted(resource, server) };
  }

  #unshare(
    server: string,
    { hashes, resource, token }: ReleaseEntry,
    row: Row,
  ): { readonly answer: ReleaseAnswer; readonly wanted: boolean } {
    const shares = this.#shares(row);
    const left = shares.filter((share) => !hashes.includes(share.hash) || (token ?? share.token) !== share.token);
    if (left.length === shares.length) return { answer: 'gone', wanted: false };
    if (left.length > 0) this.#keepShares(resource, { ...row, expiresMs: Number.NEGATIVE_INFINITY }, left);
    else this.#change(resource, { ...FREE, token: row.token, grantedMs: row.grantedMs });
    return { answer: 'released', wanted: this.#isWanted(resource, server) };
  }

  /** Discards unflushed changes. */
  crash(): void {
    this.#retired.clear();
    this.#undo(this.#flushed);
  }

  /** Fails over to a standby that lacks the last `lagMs` of changes. */
  failOver(lagMs: number, longestTtlMs: number): void {
    this.#retired.clear();
    const fromMs = this.nowMs() - lagMs;
    const first = this.#changes.findIndex(({ atMs }) => atMs > fromMs);
    if (first >= 0) this.#undo(first);
    if (this.#isWithout('pause after a failover')) return;
    this.#resumesMs = Math.max(this.#resumesMs, this.#expiry(longestTtlMs));
  }

  #isWithout(rule: DatabaseRule): boolean {
    return this.without.includes(rule);
  }

  #withholdsGrants(): boolean {
    return this.pauseLeftMs > 0;
  }

  #pause(): { readonly kind: 'unavailable'; readonly message: string } | undefined {
    return this.pauseLeftMs > 0 ? { kind: 'unavailable', message: 'nothing is granted yet' } : undefined;
  }

  #row(resource: ResourceKey): Row {
    return this.#rows.get(resource) ?? FREE;
  }

  #stands({ expiresMs }: Row): boolean {
    return expiresMs > this.nowMs();
  }

  #expiry(ttlMs: number): number {
    return this.nowMs() + coverMs(ttlMs, this.terms);
  }

  #nextToken(rows: readonly Row[]): bigint {
    const last = rows.reduce((most, { token }) => (token > most ? token : most), 0n);
    const byClock = BigInt(Math.floor(this.nowMs() * 1_000));
    return byClock > last ? byClock : last + 1n;
  }

  #grant(resource: ResourceKey, grantee: Grantee, token: bigint): void {
    const [grantedMs, expiresMs] = [this.nowMs(), this.#expiry(grantee.ttlMs)];
    this.#change(resource, { token, hash: grantee.hash, grantee, grantedMs, expiresMs });
  }

  #change(resource: ResourceKey, row: Row): void {
    const [had, has] = [leasesOf(this.#row(resource)), leasesOf(row)];
    this.#changes.push({ atMs: this.nowMs(), resource, before: this.#rows.get(resource) });
    this.#rows.set(resource, row);
    const isIn = (leases: readonly Lease[], lease: Lease): boolean => leases.some(({ token }) => token === lease.token);
    for (const lease of had) if (!isIn(has, lease)) this.observer?.('ended', resource, lease);
    for (const lease of has) if (!isIn(had, lease)) this.observer?.('granted', resource, lease);
  }

  #flush(): void {
    if (!this.#isWithout('flush before granting')) this.#flushed = this.#changes.length;
  }

  #undo(first: number): void {
    for (const { resource, before } of this.#changes.splice(first).reverse()) {
      if (before === undefined) this.#rows.delete(resource);
      else this.#rows.set(resource, before);
    }
    this.#flushed = this.#changes.length;
  }

  #want(resource: ResourceKey, server: string): void {
    const wants = this.#wants.get(resource) ?? new Map<string, number>();
    this.#wants.set(resource, wants.set(server, this.nowMs() + WANTS_LAST_MS));
  }

  #isWanted(resource: ResourceKey, server: string): boolean {
    const wants = [...(this.#wants.get(resource) ?? [])];
    return wants.some(([other, untilMs]) => other !== server && untilMs > this.nowMs());
  }
}

function leasesOf({ grantee, hash, shares = [], token }: Row): readonly Lease[] {
  return hash === undefined || grantee === undefined ? shares : [{ grantee, token }];
}
