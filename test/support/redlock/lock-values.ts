// Reads the values of lock keys, for the checkers.
import type { LockValue } from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';

/** The prefix of a read lock's value, and of a request for one. */
const MARK = '~';
const LINE = /(\S+) (\d+)\n/g;

/** One reader of a read lock, and its expiry in node time. */
export interface StoredReader {
  readonly value: string;
  readonly endsUs: number;
}

export function isShared(text: string | undefined): text is string {
  return text?.startsWith(MARK) === true;
}

/** Returns the form in which a copy stores a disputed value. */
export function maskOf(value: string): LockValue {
  return `ffffffff${value.slice(8).replace(/:(?=\d)/, ':0')}` as LockValue;
}

/** Whether a stored value keeps a lease: as the lease, as its mask, or as a mask that no holder can release. */
export function keepsToken(value: string, token: bigint): boolean {
  return value.endsWith(`:${token}`) || value.endsWith(`:0${token}`) || /^f{32}:0/.test(value);
}

/** Returns a reader's value as the node stores it. */
export function withoutMark(value: LockValue): LockValue {
  return (isShared(value) ? value.slice(MARK.length) : value) as LockValue;
}

export function sharersIn(text: string | undefined, atUs: number): readonly StoredReader[] {
  const readers = [...(text ?? '').matchAll(LINE)].map(([, value = '', ends]) => ({ value, endsUs: Number(ends) }));
  return readers.filter(({ endsUs }) => endsUs > atUs);
}

/** Finds the reader with one of these values. A value without a token matches any token of its secret. */
export function findReader(readers: readonly StoredReader[], values: readonly string[]): StoredReader | undefined {
  return values
    .map((value) =>
      readers.find((each) => each.value === value || (value.endsWith(':') && each.value.startsWith(value))),
    )
    .find((reader) => reader !== undefined);
}
