import { MAX_PERMITS } from '../../../../core/model/lock-kind.js';
import { type Hash, isPermit, queueKey, type ResourceKey, slotKey } from '../../../../core/names.js';
import { type HolderRecord, storedSlot, type UnknownHolders } from '../../../../core/ports/inspection.js';
import { takeFirst } from '../../../../core/storage/store-reader.js';
import { isMask } from '../copy/masks.js';
import type { LockKeys } from '../keys.js';
import { MAX_ENTRIES, type NodeLease, type ReadEntry } from '../nodes/redis-node.js';
import type { VoterSet } from '../voters.js';
import { decodeMetadata } from './metadata.js';
import type { NodeQueries } from './node-queries.js';

const MAX_PENDING_KEYS = 65_536;
const MAX_READS = 3;
/** Urgent reads, for which an extension or release waits, leave this much of a batch to the others. */
const RESERVED_ENTRIES = MAX_ENTRIES / 4;
const FREE: Tally = { kind: 'tally', confirmed: [], uncertain: [] };
const OVERLOADED: UnknownHolders = { kind: 'unknown', message: 'too many reads are waiting for Redis; retry later' };

type Reading = Tally | UnknownHolders;

interface PendingRead {
  readonly result: Promise<Reading>;
  readonly resolve: (reading: Reading | Promise<Reading>) => void;
}

/**
 * Reads who holds a lock from a quorum of Redis nodes, one batch at a time so that reads cannot crowd out grants and
 * extensions. Callers share a read only until it is sent, so no result is older than its request.
 */
export class LockReader {
  readonly #urgent = new Map<ResourceKey, PendingRead>();
  readonly #others = new Map<ResourceKey, PendingRead>();
  #draining = false;

  constructor(
    private readonly nodes: NodeQueries,
    private readonly keys: LockKeys,
  ) {}

  /**
   * Reads one lock. A lease is uncertain if it has a quorum only when the silent nodes store it too. A grant or release
   * in flight also looks like that, so the read is repeated, and only leases that stay uncertain are reported as such.
   */
  async read(resource: ResourceKey, isUrgent: boolean): Promise<Reading> {
    // A resource that has no valid Redis key cannot be held.
    if (this.keys.problemOf(resource, this.keys.keyOf(resource)) !== undefined) return FREE;
    let reading = await this.#enqueue(resource, isUrgent);
    for (let reads = 1; reads < MAX_READS && reading.kind === 'tally' && reading.uncertain.length > 0; reads += 1) {
      const seen = new Set([...reading.confirmed, ...reading.uncertain].map(({ token }) => token));
      const next = await this.#enqueue(resource, isUrgent);
      if (next.kind === 'unknown') return next;
      reading = { ...next, uncertain: next.uncertain.filter(({ token }) => seen.has(token)) };
    }
    return reading;
  }

  #enqueue(resource: ResourceKey, isUrgent: boolean): Promise<Reading> {
    const queue = isUrgent ? this.#urgent : this.#others;
    const pending = queue.get(resource);
    if (pending !== undefined) return pending.result;
    if (queue.size >= MAX_PENDING_KEYS) return Promise.resolve(OVERLOADED);
    const { promise: result, resolve } = Promise.withResolvers<Reading>();
    queue.set(resource, { result, resolve });
    if (!this.#draining) void this.#drain();
    return result;
  }

  async #drain(): Promise<void> {
    this.#draining = true;
    // Lets the caller add its other keys to the first batch.
    await Promise.resolve();
    while (this.#urgent.size + this.#others.size > 0) await this.#readBatch();
    this.#draining = false;
  }

  #entryOf(resource: ResourceKey): ReadEntry {
    const key = this.keys.keyOf(resource);
    // True for the key of a whole semaphore, and false for the key of one of its slots (permits).
    const isSemaphore = isPermit(resource) && queueKey(resource) === resource;
    if (!isSemaphore) return { key };
    const { suffix } = this.keys;
    // The node builds each slot's key as `key + slot number + suffix`.
    return { key: key.slice(0, key.length - suffix.length), slots: { count: MAX_PERMITS, suffix } };
  }

  async #readBatch(): Promise<void> {
    const urgent = takeFirst(this.#urgent, MAX_ENTRIES - Math.min(this.#others.size, RESERVED_ENTRIES));
    const batch = [...urgent, ...takeFirst(this.#others, MAX_ENTRIES - urgent.length)];
    const entries = batch.map(([resource]) => this.#entryOf(resource));
    const answer = await this.nodes.onQuorum((ask) => ask('read', entries));
    for (const [index, [resource, { resolve }]] of batch.entries()) {
      if (answer.kind === 'unknown') {
        resolve(answer);
        continue;
      }
      const byNode = answer.results.flatMap((votes) => (votes[index]?.kind === 'ok' ? [votes[index].leases] : []));
      // A node refuses the rest of a batch once its reply is large, and refused keys are queued again. That always
      // makes progress, because a node reads at least the first key.
      resolve(
        byNode.length < answer.results.length
          ? this.#enqueue(resource, index < urgent.length)
          : tally(resource, byNode, answer.voterSet),
      );
    }
  }
}

/** A stored lease or mask: `hash:token`, with `~` in front for a reader. Another program's lock does not match. */
const LEASE_VALUE = /^(~?)([0-9a-f]{32}):0?(\d{1,16})$/;

/** The leases on one resource, according to at least a quorum of nodes. */
interface Tally {
  readonly kind: 'tally';
  /** Leases that a quorum stores. */
  readonly confirmed: readonly HolderRecord[];
  /** Leases that have a quorum only if silent nodes store them too, or masks stand for them. */
  readonly uncertain: readonly HolderRecord[];
}

/** One node's copy of a lease. */
interface Copy {
  readonly stored: NodeLease;
  readonly hash: Hash | undefined;
  readonly token: bigint | undefined;
  readonly isShared: boolean;
}

/**
 * Merges the Redis nodes' answers to a read of one resource, by counting how many nodes store each lease. Copies match
 * by token, because a client that resumes its session changes the secret's hash node by node.
 */
function tally(resource: ResourceKey, byNode: readonly (readonly NodeLease[])[], voterSet: VoterSet): Tally {
  const byLease = new Map<string, [Copy, ...Copy[]]>();
  for (const stored of byNode.flat()) {
    const [, mark, hash, digits] = LEASE_VALUE.exec(stored.value) ?? [];
    const token = digits === undefined ? undefined : BigInt(digits);
    const copy: Copy = {
      stored,
      hash: isMask(stored.value) ? undefined : (hash as Hash | undefined),
      token,
      isShared: mark === '~',
    };
    const id = [stored.slot, mark, digits].join();
    byLease.set(id, [copy, ...(byLease.get(id) ?? [])]);
  }
  const silent = voterSet.size - byNode.length;
  // A reader's mask stands for one token. Any other may stand for every lease of its lock or slot.
  const wholeMasks = [...byLease.values()].flat().filter(({ isShared, stored }) => !isShared && isMask(stored.value));
  const confirmed: HolderRecord[] = [];
  const uncertain: HolderRecord[] = [];
  for (const copies of byLease.values()) {
    const abstaining = wholeMasks.filter(
      (mask) => mask.stored.slot === copies[0].stored.slot && !copies.includes(mask),
    );
    if (copies.length + abstaining.length + silent < voterSet.quorum) continue;
    const certain = copies.filter(({ stored }) => !isMask(stored.value));
    (certain.length >= voterSet.quorum ? confirmed : uncertain).push(merge(resource, copies, voterSet.quorum));
  }
  return { kind: 'tally', confirmed, uncertain };
}

function merge(requested: ResourceKey, copies: readonly [Copy, ...Copy[]], quorum: number): HolderRecord {
  const [{ token, isShared, stored: first }] = copies;
  const resource = first.slot === undefined ? requested : slotKey(requested, first.slot);
  // A node that missed a resume has an outdated hash and metadata, so the most common copy comes first.
  const support = ({ hash, stored }: Copy): number =>
    copies.filter((other) => other.hash === hash && other.stored.metadata === stored.metadata).length;
  const ranked = copies.toSorted((one, other) => support(other) - support(one));
  const metadata = ranked.map(({ stored }) => stored.metadata).find(Boolean);
  const details = decodeMetadata(metadata ?? '');
  const expiries = copies.map(({ stored }) => (stored.expiresInMs < 0 ? Infinity : stored.expiresInMs));
  // The lease ends when fewer than a quorum of copies remain.
  const remainingMs = Math.min(...expiries.sort((one, other) => other - one).slice(0, quorum));
  return {
    resource,
    mode: isShared ? 'shared' : 'exclusive',
    slot: storedSlot(resource),
    token,
    hashes: [...new Set(ranked.flatMap(({ hash }) => hash ?? []))],
    remainingMs: remainingMs === Infinity ? undefined : remainingMs,
    // A token is the nodes' time of the grant, in microseconds.
    details: details && { ...details, grantedAtWallMs: Math.floor(Number(token) / 1_000) },
  };
}
