import type {
  ExtendVote,
  LockValue,
  NodeReleaseEntry,
  ReleaseVote,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import { announce } from './model-waiters.js';
import { ballotOf, nowUs, type ScriptContext } from './script-context.js';

/** The prefix of a read lock's value, and of a request for one. */
const MARK = '~';
const LINE = /(\S+) (\d+)\n/g;

/** One reader of a read lock, and its expiry in node time. */
export interface ModelReader {
  readonly value: string;
  readonly endsUs: number;
}

export function isShared(text: string | undefined): text is string {
  return text?.startsWith(MARK) === true;
}

export function isMask(text: string | undefined): boolean {
  return /^f{8}[0-9a-f]*:0\d/.test(text ?? '');
}

/** Returns the form in which a copy stores a disputed value. */
export function maskOf(value: string): LockValue {
  return `ffffffff${value.slice(8).replace(/:(?=\d)/, ':0')}` as LockValue;
}

/** Whether a stored value keeps a lease: as the lease, as its mask, or as a mask that no holder can release. */
export function keepsToken(value: string, token: bigint): boolean {
  return value.endsWith(`:${token}`) || value.endsWith(`:0${token}`) || /^f{32}:0/.test(value);
}

/** Whether the node abstains from a vote on a lease with these values. */
export function isMasked(ctx: ScriptContext, lock: string, values: readonly string[]): boolean {
  const there = ctx.keys.get(lock);
  return isMask(there) || findReader(sharersIn(there, nowUs(ctx)), values.map(maskOf)) !== undefined;
}

/** Returns a reader's value as the node stores it. */
export function withoutMark(value: LockValue): LockValue {
  return (isShared(value) ? value.slice(MARK.length) : value) as LockValue;
}

export function sharersIn(text: string | undefined, atUs: number): readonly ModelReader[] {
  const readers = [...(text ?? '').matchAll(LINE)].map(([, value = '', ends]) => ({ value, endsUs: Number(ends) }));
  return readers.filter(({ endsUs }) => endsUs > atUs);
}

/** Finds the reader with one of these values. A value without a token matches any token of its secret. */
export function findReader(readers: readonly ModelReader[], values: readonly string[]): ModelReader | undefined {
  return values
    .map((value) =>
      readers.find((each) => each.value === value || (value.endsWith(':') && each.value.startsWith(value))),
    )
    .find((reader) => reader !== undefined);
}

/** Stores the readers. The key expires with the last of them. */
export function storeReaders(ctx: ScriptContext, lock: string, readers: readonly ModelReader[]): void {
  ctx.outOfMemory = false;
  if (readers.length === 0) {
    ctx.keys.delete(lock);
    return;
  }
  const lines = readers
    .map(({ endsUs, value }) => `${value} ${endsUs}\n`)
    .sort()
    .join('');
  const latestUs = Math.max(...readers.map(({ endsUs }) => endsUs));
  ctx.keys.set(lock, `${MARK}\n${lines}`, Math.ceil((latestUs - nowUs(ctx)) / 1_000));
}

/** Extends a reader and sets its value. */
export function extendReader(
  ctx: ScriptContext,
  lock: string,
  { expiryMs, presented = [], value }: KeptShare,
): ExtendVote {
  const readers = sharersIn(ctx.keys.get(lock), nowUs(ctx));
  const own = findReader(readers, [value]) ?? findReader(readers, presented);
  if (own === undefined && isMasked(ctx, lock, [value, ...presented])) return { kind: 'masked' };
  if (own === undefined) return { kind: 'missing', ballot: ballotOf(ctx, lock) };
  const endsUs = Math.max(own.endsUs, nowUs(ctx) + Math.ceil(expiryMs) * 1_000);
  const isSwapped = !ctx.without.has('adoption swap');
  const kept = { value: isSwapped ? value : own.value, endsUs };
  storeReaders(
    ctx,
    lock,
    readers.map((reader) => (reader === own ? kept : reader)),
  );
  return { kind: 'ok' };
}

interface KeptShare {
  readonly value: string;
  readonly presented?: readonly string[];
  readonly expiryMs: number;
}

/** Removes a reader, and frees the lock if it was the last. Returns `undefined` if no reader matches. */
export function releaseReader(ctx: ScriptContext, { key, values, waits }: NodeReleaseEntry): ReleaseVote | undefined {
  const readers = sharersIn(ctx.keys.get(key), nowUs(ctx));
  const left = readers.filter((reader) => findReader([reader], [...values, ...values.map(maskOf)]) === undefined);
  if (left.length === readers.length) return undefined;
  storeReaders(ctx, key, left);
  return { kind: 'released', wanted: left.length === 0 && announce(ctx, key, waits) };
}
