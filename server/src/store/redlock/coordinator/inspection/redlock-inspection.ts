import { baseKey, keyParts, type ResourceKey } from '../../../../core/names.js';
import {
  type HolderQuery,
  type HolderRecord,
  type HoldersAnswer,
  isListed,
  type LeaseInspection,
  positionOf,
  type UnknownHolders,
} from '../../../../core/ports/inspection.js';
import type { LockKeys } from '../keys.js';
import { MAX_ENTRIES } from '../nodes/redis-node.js';
import { LockReader } from './lock-reader.js';
import type { AskNode, NodeQueries } from './node-queries.js';

/** One step visits about 5,000 keys. Each step queues behind renewals, so small steps would make a scan slow. */
const MAX_SCAN_STEPS = 2_000;
/** Names kept beyond a page's limit, for later pages and to replace locks that are released before they are read. */
const SPARE_NAMES = 100_000;
const MAX_CACHED_SCANS = 4;
const MAX_WAITING_LISTINGS = 64;

const BUSY: UnknownHolders = { kind: 'unknown', message: 'too many listings are waiting for Redis; retry later' };
const UNCERTAIN: UnknownHolders = {
  kind: 'unknown',
  message: 'holder uncertain: the Redis nodes that answered disagree, and the others are unavailable',
};

/** The sorted keys that one scan found. */
interface Scan {
  readonly kind: 'scan';
  readonly resources: readonly ResourceKey[];
  /** False if the scan may have found more keys than it kept, so that later keys need another scan. */
  readonly isComplete: boolean;
  /** Where the latest page that used this scan began. */
  after: string;
}

/**
 * Looks up and lists lock holders on a quorum of Redis nodes. Listings scan the keyspace rather than an index, which
 * would cost every grant.
 */
export class RedlockInspection implements LeaseInspection {
  readonly #reader: LockReader;
  #lastListing: Promise<unknown> = Promise.resolve();
  #listings = 0;
  readonly #scans = new Map<string, Scan>();

  constructor(
    private readonly nodes: NodeQueries,
    private readonly keys: LockKeys,
  ) {
    this.#reader = new LockReader(nodes, keys);
  }

  holders(resources: readonly ResourceKey[], isUrgent = false): Promise<readonly HoldersAnswer[]> {
    return Promise.all(resources.map((resource) => this.#read([resource], 'fail', isUrgent)));
  }

  /** Runs one listing at a time. */
  async list(query: HolderQuery): Promise<HoldersAnswer> {
    if (this.#listings >= MAX_WAITING_LISTINGS) return BUSY;
    this.#listings += 1;
    const listing = this.#lastListing.then(() => this.#page(query));
    this.#lastListing = listing;
    const answer = await listing;
    this.#listings -= 1;
    return answer;
  }

  async #read(
    resources: readonly ResourceKey[],
    ifUncertain: 'fail' | 'include',
    isUrgent = false,
  ): Promise<HoldersAnswer> {
    const found: (readonly HolderRecord[])[] = [];
    for (const reading of await Promise.all(resources.map((resource) => this.#reader.read(resource, isUrgent)))) {
      if (reading.kind === 'unknown') return reading;
      if (reading.uncertain.length > 0 && ifUncertain === 'fail') return UNCERTAIN;
      found.push(reading.confirmed, reading.uncertain);
    }
    return { kind: 'known', holders: inOrder(found.flat()) };
  }

  /** Returns up to `limit` holders whose position (sort key, see `positionOf`) comes after `after`. */
  async #page(query: HolderQuery): Promise<HoldersAnswer> {
    const { after, limit } = query;
    let page: readonly HolderRecord[] = [];
    // `from` is the first key still to read. It starts at the lock of `after`, which may have more holders.
    let from = after === undefined ? '' : baseKey(after);
    for (;;) {
      const scan = await this.#findKeys(query, from);
      if (scan.kind === 'unknown') return scan;
      const { resources } = scan;
      for (let at = countBefore(resources, from); at < resources.length; at += MAX_ENTRIES) {
        const batch = resources.slice(at, at + MAX_ENTRIES);
        // A listing must not omit a lease that may be held, nor fail because of one.
        const answer = await this.#read(batch, 'include');
        if (answer.kind === 'unknown') return answer;
        page = inOrder([...page, ...answer.holders.filter((each) => positionOf(each) > (after ?? ''))]).slice(0, limit);
        // Appending NUL gives the smallest string after the last key read.
        from = `${batch.at(-1)}\u0000`;
        // A full page is final only if no unread key sorts before its last holder. A lock's readers sort after the
        // slots of a semaphore with the same name, although the lock's key is read first.
        const last = page[limit - 1];
        if (last !== undefined && positionOf(last) < from) return { kind: 'known', holders: page };
      }
      if (scan.isComplete) return { kind: 'known', holders: page };
    }
  }

  /**
   * Scans the nodes, or reuses the scan of an earlier page of the same listing: that scan saw every lease that is held
   * throughout. A page that is read again gets a new scan, so that a refresh shows new leases.
   */
  async #findKeys(query: HolderQuery, from: string): Promise<Scan | UnknownHolders> {
    const id = JSON.stringify([query.listingId, query.namespace, query.namePrefix]);
    const cached = this.#scans.get(id);
    const { after = '' } = query;
    if (cached && cached.after < after && (cached.isComplete || from <= (cached.resources.at(-1) ?? ''))) {
      cached.after = after;
      return cached;
    }

    const capacity = query.limit + SPARE_NAMES;
    // Every lease is on a quorum, so at least one node of any quorum has its key.
    let found = new Set<ResourceKey>();
    const add = (key: string): void => {
      const resource = this.keys.resourceOf(key);
      if (resource === undefined || resource < from || !matches(query, resource)) return;
      if (found.add(resource).size > 2 * capacity) found = new Set(smallest(found, capacity));
    };
    const prefix = this.keys.prefixOf(query.namespace, query.namePrefix);
    const scanned = await this.nodes.onQuorum((ask) => scanNode(ask, prefix, add));
    if (scanned.kind === 'unknown') return scanned;
    const resources = smallest(found, capacity);
    const scan: Scan = { kind: 'scan', after, resources, isComplete: resources.length < capacity };
    this.#scans.delete(id);
    // Cache the scan only if it fills this page, so that another page may follow. Then evict the oldest scans.
    if (query.listingId !== undefined && resources.length >= query.limit) this.#scans.set(id, scan);
    for (const oldest of [...this.#scans.keys()].slice(0, -MAX_CACHED_SCANS)) this.#scans.delete(oldest);
    return scan;
  }
}

/** Passes each lock key of one node to `add`. Returns the reason if the node fails; any object means success. */
async function scanNode(ask: AskNode, prefix: string, add: (key: string) => void): Promise<object | string> {
  let cursor = '0';
  for (let step = 0; step < MAX_SCAN_STEPS; step += 1) {
    const votes = await ask('scan', [{ key: prefix, cursor }]);
    if (typeof votes === 'string') return votes;
    for (const vote of votes) {
      vote.keys.forEach(add);
      cursor = vote.cursor;
    }
    if (cursor === '0') return votes;
  }
  return 'has too many keys to list';
}

function matches(query: HolderQuery, resource: ResourceKey): boolean {
  const { namespace, name } = keyParts(resource);
  if (query.namespace !== '' && query.namespace !== namespace) return false;
  return name.startsWith(query.namePrefix) && isListed(resource);
}

/** Counts the sorted resources that come before `from`. */
function countBefore(resources: readonly ResourceKey[], from: string): number {
  let [low, high] = [0, resources.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((resources[middle] as ResourceKey) < from) low = middle + 1;
    else high = middle;
  }
  return low;
}

function smallest(resources: ReadonlySet<ResourceKey>, count: number): ResourceKey[] {
  return [...resources].sort().slice(0, count);
}

/** Sorts by position. Of two uncertain holders of one lock, keeps the one with the newer token. */
function inOrder(records: readonly HolderRecord[]): readonly HolderRecord[] {
  const byToken = records.toSorted((one, other) => Number(one.token ?? 0) - Number(other.token ?? 0));
  const byPosition = new Map(byToken.map((record) => [positionOf(record), record]));
  return [...byPosition].sort(([one], [other]) => (one < other ? -1 : 1)).map(([, record]) => record);
}
