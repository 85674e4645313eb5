import { isShared, withoutMark } from '#support/redlock/lock-values.js';
import {
  keysOf,
  type LeaseLocks,
  type LockValue,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';

const apart = new WeakMap<LeaseLocks, readonly LeaseLocks[]>();
const beside = new WeakSet<LeaseLocks>();

type WithValue = LeaseLocks & { readonly value?: LockValue };

/** Splits multi-resource entries into one per key, for the checkers. Results are cached, so identity is stable. */
export function splitByKey<Entry extends WithValue>(entries: readonly Entry[]): readonly Entry[] {
  const isPlain = entries.every(({ others, value }) => others === undefined && !isShared(value));
  return isPlain ? entries : entries.flatMap(locksOf);
}

/** Whether a split entry requests a read lock. */
export function isReadLock(entry: LeaseLocks): boolean {
  return beside.has(entry);
}

/** Repeats each vote for every key of its entry, because a node grants all or none. */
export function votesByKey<Vote>(entries: readonly LeaseLocks[], votes: readonly Vote[]): readonly Vote[] {
  return entries.flatMap((entry, index) => {
    const vote = votes[index];
    return vote === undefined ? [] : keysOf(entry).map(() => vote);
  });
}

/** Identifies a value at one key. All keys of a lease have the same value. */
export function valueAt(key: string, value: string): string {
  return `${key} ${value}`;
}

function locksOf<Entry extends WithValue>(entry: Entry): readonly Entry[] {
  const known = apart.get(entry) as readonly Entry[] | undefined;
  if (known !== undefined) return known;
  const { others: _others, ...rest } = entry;
  const value = entry.value && { value: withoutMark(entry.value) };
  const made = keysOf(entry).map((key) => ({ ...rest, ...value, key }) as Entry);
  if (isShared(entry.value)) for (const each of made) beside.add(each);
  apart.set(entry, made);
  return made;
}
