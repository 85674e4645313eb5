import { createHash } from 'node:crypto';
import type { WatchResponse } from '@holdfast/protocol';
import type { WatchedChanges } from '../watching/watch-call.js';

/**
 * The lock names of a partition group: the workers that divide a set of partitions through `client.runPartitions`. Each
 * worker holds a membership lock, whose value is the digest of its list of partitions, and one lock for each partition
 * that it owns, whose value is the worker's id. client/src/jobs/README.md has the rules for all SDKs.
 *
 * @internal
 */
export class GroupNames {
  /** The prefix of all the group's lock names. */
  readonly prefix: string;

  constructor(readonly group: string) {
    this.prefix = `${group}/partition`;
  }

  partition(partition: string): string {
    return `${this.prefix}/${partition}`;
  }

  worker(id: string): string {
    return `${this.prefix}-worker/${id}`;
  }
}

/** Identifies a set of partitions, whatever their order. @internal */
export function digestOf(partitions: readonly string[]): string {
  const sorted = partitions.map((partition) => Buffer.from(partition)).sort(Buffer.compare);
  return createHash('sha256').update(sorted.join('\n')).digest('hex').slice(0, 16);
}

/**
 * Returns the count of partitions that a worker was given. The count is part of the id, so that a partition's lock also
 * shows it after the worker has left. It is `undefined` for a list of names, and for releases before 0.18.0.
 *
 * @internal
 */
export function countOf(id: string): string | undefined {
  return id.split('-of-')[1];
}

/** @internal */
export interface Worker {
  readonly id: string;
  /** The digest of the worker's partitions. */
  readonly digest: string;
  readonly token: bigint;
}

type Holders = Map<string, { readonly value: string; readonly token: bigint }>;

/** The held locks of a group, as a watch last reported them. Yields once for each batch of changes. @internal */
export class GroupView implements WatchedChanges<GroupView> {
  #held: Holders = new Map();
  /** Collects the state from a new Watch call until it is complete, so that a partial state is never used. */
  #incoming: Holders | undefined;
  #hasChanged = false;

  constructor(private readonly names: GroupNames) {}

  begin(): void {
    this.#incoming = new Map();
  }

  apply({ complete, names }: WatchResponse): void {
    const held = this.#incoming ?? this.#held;
    for (const { holder, name, token } of names) {
      if (holder === undefined) held.delete(name);
      else held.set(name, { value: holder.value, token });
    }
    // The server sets `complete` once it has sent the whole initial state.
    if (this.#incoming !== undefined && !complete) return;
    this.#hasChanged ||= this.#incoming !== undefined || names.length > 0;
    this.#held = held;
    this.#incoming = undefined;
  }

  next(): GroupView | undefined {
    const hasChanged = this.#hasChanged;
    this.#hasChanged = false;
    return hasChanged ? this : undefined;
  }

  /** Returns the workers in the order of their membership locks' fencing tokens, then of their ids. */
  workers(): readonly Worker[] {
    const prefix = this.names.worker('');
    const workers: Worker[] = [];
    for (const [name, { token, value }] of this.#held) {
      const id = name.slice(prefix.length);
      if (name.startsWith(prefix) && !id.includes('/')) workers.push({ id, digest: value, token });
    }
    return workers.sort((one, other) => Number(one.token - other.token) || (one.id < other.id ? -1 : 1));
  }

  /**
   * Whether the group has finished rebalancing. Workers with equal digests must hold equally many partitions, to within
   * one. If any worker has the given `digest`, none of `partitions` may be free.
   */
  isSettled(digest: string, partitions: readonly string[]): boolean {
    const prefix = this.names.partition('');
    const held = new Map<string, number>();
    for (const [name, { value }] of this.#held)
      if (name.startsWith(prefix)) held.set(value, (held.get(value) ?? 0) + 1);
    const ranges = new Map<string, readonly [least: number, most: number]>();
    for (const worker of this.workers()) {
      const count = held.get(worker.id) ?? 0;
      const [least, most] = ranges.get(worker.digest) ?? [count, count];
      ranges.set(worker.digest, [Math.min(least, count), Math.max(most, count)]);
    }
    if ([...ranges.values()].some(([least, most]) => most - least > 1)) return false;
    return !ranges.has(digest) || partitions.every((partition) => this.ownerOf(partition) !== undefined);
  }

  /** Returns the id of a worker that holds a partition, and is not known to have the given count and its digest. */
  rivalOf(count: string, digest: string): string | undefined {
    const prefix = this.names.partition('');
    const isPeer = (id: string): boolean =>
      countOf(id) === count || this.#held.get(this.names.worker(id))?.value === digest;
    for (const [name, { value }] of this.#held) if (name.startsWith(prefix) && !isPeer(value)) return value;
    return undefined;
  }

  /** Returns the id of the worker that holds a partition; `undefined` if it is free. */
  ownerOf(partition: string): string | undefined {
    return this.#held.get(this.names.partition(partition))?.value;
  }
}

/**
 * Returns a function that finds the member for which a worker must wait. With another count, a record belongs to another
 * partition, so only one count works at a time. Members without a count never wait, and so go first. Without them, the
 * oldest member does.
 *
 * @internal
 */
export function precedence(members: readonly Worker[]): (worker: Omit<Worker, 'token'>) => string | undefined {
  const uncounted = members.filter(({ id }) => countOf(id) === undefined);
  const first = uncounted.length > 0 ? uncounted : members.slice(0, 1);
  return ({ digest, id }) => countOf(id) && first.find((member) => member.digest !== digest)?.id;
}

/**
 * Returns how many of `count` partitions are a worker's share. The remainder goes to the first workers, so a join never
 * raises another worker's share and a departure never lowers one.
 *
 * @internal
 */
export function shareOf(id: string, workers: readonly Worker[], count: number): number {
  const rank = workers.findIndex((worker) => worker.id === id);
  return Math.ceil((count - rank) / workers.length);
}
