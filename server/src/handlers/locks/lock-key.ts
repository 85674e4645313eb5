// A caller of `LockService` has no session. It proves that it owns a lock with a lock key, a random text of its own
// choice. This file validates the key and derives from it the ids and hashes under which the lease is stored, so that
// every server finds the same lease from the key alone. See docs/internals/unary-locks.md.
import { hash } from 'node:crypto';
import type { Failure } from '../../core/failure.js';
import {
  EXCLUSIVE,
  isSameUse,
  type LockKind,
  MAX_PERMITS,
  MAX_WEIGHT,
  permitOf,
  SHARED,
} from '../../core/model/lock-kind.js';
import {
  type Hash,
  permitOwnerKey,
  permitsKey,
  type ResourceKey,
  resourceKey,
  type SessionId,
} from '../../core/names.js';
import type { UnaryLock } from '../../core/unary/unary-lock.js';
import type { Caller } from '../caller.js';

const MAX_KEY_BYTES = 256;
/**
 * Less than a UUID's 122 random bits, because the estimate depends on which characters happen to occur. 16 random bytes
 * in hex are estimated at 106.3 bits if they contain no letter.
 */
const MIN_ENTROPY_BITS = 106;
const MIN_DISTINCT_CHARACTERS = 8;
const LIMIT = 'text as random as a UUID and made for this lock, such as uuidgen prints';
/**
 * On a shared store, a new grant is stored under one of this many provisional hashes until it is delivered. A server
 * can then undo its failed acquire without deleting a lease that another server has delivered for the same key.
 */
const PROVISIONAL_SECRETS = 7;

/** Character classes and their sizes, for estimating the entropy of a key. */
const ALPHABETS: readonly (readonly [RegExp, number])[] = [
  [/[0-9]/, 10],
  [/[a-f]/, 6],
  [/[g-z]/, 20],
  [/[A-F]/, 6],
  [/[G-Z]/, 20],
  [/[^0-9a-zA-Z-]/, 2],
];

/** Refuses keys that are obviously not random. Any caller that presents the key controls the lock. */
export function checkKey(key: string): Failure | undefined {
  const bytes = Buffer.byteLength(key);
  if (bytes > MAX_KEY_BYTES) return invalid(`is ${bytes} bytes long`, `${LIMIT}, of at most ${MAX_KEY_BYTES} bytes`);
  if (key === '') return invalid('is empty', LIMIT);
  // Estimate the size of the key's alphabet from the character classes that occur in the key.
  const letters = ALPHABETS.reduce((sum, [some, count]) => sum + (some.test(key) ? count : 0), 0);
  const isRandom = key.length * Math.log2(Math.max(1, letters)) >= MIN_ENTROPY_BITS && isVaried(key);
  return isRandom ? undefined : invalid('is too easy to guess, and others may choose the same', LIMIT);
}

/** Like `checkKey`, for the key to which a lock moves. */
export function checkNewKey(newKey: string, key: string): Failure | undefined {
  const failure = newKey === key ? invalid('equals key', LIMIT) : checkKey(newKey);
  return failure && { ...failure, field: 'new_key', message: `new_${failure.message}` };
}

function isVaried(key: string): boolean {
  const seen: string[] = [];
  for (const character of key) {
    if (!seen.includes(character) && seen.push(character) === MIN_DISTINCT_CHARACTERS) return true;
  }
  return false;
}

/** Never quotes the key, which is a secret. */
function invalid(what: string, limit: string): Failure {
  return { reason: 'FIELD_INVALID', message: `key ${what}; allowed: ${limit}`, field: 'key', limit };
}

/** Receives the first bytes of each digest. It is reused, because allocating a Buffer costs as much as hashing. */
const secret = Buffer.alloc(16);

/** Derives a lock from its key. `maySearch` is asked before the costly search for another limit of a semaphore. */
export function lockOf(
  caller: Caller,
  namespace: string,
  names: readonly string[],
  key: string,
  use: LockKind = EXCLUSIVE,
  maySearch = (): boolean => true,
): UnaryLock {
  // `derive` hashes the JSON array ["holdfast lock", what, namespace, names, key]. `rest` is its constant tail.
  const rest = JSON.stringify([namespace, [...names].sort(), key]).slice(1);
  const derive = (what: string): Hash => {
    secret.write(hash('sha256', `["holdfast lock","${what}",${rest}`, 'binary'), 'binary');
    return caller.hashOf(secret);
  };
  return new KeyedLock(caller.identity, namespace, names, use, derive, maySearch);
}

/**
 * The ids and hashes that derive from a key. They are stored, so the derivation cannot change. The names are part of
 * the input, so one key can hold locks on different names. The mode (`use`) changes the lease's hashes, but a read lock
 * and a write lock share an id, so a key that is used for both is detected. Hashes are computed on demand, because most
 * calls need only the id.
 */
class KeyedLock implements UnaryLock {
  readonly id: SessionId;
  readonly resources: readonly ResourceKey[];
  /** For a semaphore: an extra lock, taken with the permit, so that a repeated call never gets a second permit. */
  readonly ownerKey: ResourceKey | undefined;
  #hash: Hash | undefined;
  #provisionalHashes: readonly Hash[] | undefined;

  constructor(
    readonly identity: string,
    readonly namespace: string,
    readonly names: readonly string[],
    readonly use: LockKind,
    private readonly derive: (what: string) => Hash,
    private readonly maySearch: () => boolean,
  ) {
    const keys = names.map((name) => resourceKey(namespace, name)).sort();
    this.id = uuid(derive(`${this.#idText} id`));
    this.resources = use.kind === 'permit' ? keys.map(permitsKey) : keys;
    const [first] = this.resources;
    this.ownerKey = use.kind === 'permit' && first ? permitOwnerKey(first, derive('permit owner')) : undefined;
  }

  get hash(): Hash {
    this.#hash ??= this.derive(leaseText(this.use));
    return this.#hash;
  }

  get provisionalHashes(): readonly Hash[] {
    this.#provisionalHashes ??= Array.from({ length: PROVISIONAL_SECRETS }, (_, index) =>
      this.derive(`${leaseText(this.use)} ${index + 1}`),
    );
    return this.#provisionalHashes;
  }

  /** The hash that the embedded store records with `id`, in place of a session's secret. */
  get idHash(): Hash {
    return this.derive(this.#idText);
  }

  /** Returns this key's lock in the other mode, if any, whose hash is stored. */
  otherUse(isStored: (hash: Hash) => boolean): UnaryLock | 'unknown' | undefined {
    if (this.use.kind === 'permit' && !this.maySearch()) return 'unknown';
    const use = otherUses(this.use).find((other) => isStored(this.derive(leaseText(other))));
    return use && new KeyedLock(this.identity, this.namespace, this.names, use, this.derive, this.maySearch);
  }

  get #idText(): string {
    return this.use.kind === 'permit' ? 'permit session' : 'session';
  }
}

/** Returns the label from which a lease's hash is derived. A permit takes `weight` out of `of` permits. */
function leaseText({ kind, of, weight }: LockKind): string {
  if (kind === 'permit') return weight === 1 ? `permit of ${of}` : `${weight} permits of ${of}`;
  return kind === 'shared' ? 'shared lease' : 'lease';
}

/**
 * Lists the other modes in which the same key may have been used. For a semaphore, varies either the limit or the
 * weight, because all pairs would be too many to hash.
 */
function otherUses(use: LockKind): readonly LockKind[] {
  if (use.kind !== 'permit') return [use === SHARED ? EXCLUSIVE : SHARED];
  return [
    ...Array.from({ length: MAX_WEIGHT }, (_, index) => permitOf(use.of, false, index + 1)),
    ...Array.from({ length: MAX_PERMITS }, (_, index) => permitOf(index + 1, false, use.weight)),
  ].filter((other) => !isSameUse(other, use));
}

/** Formats 32 hexadecimal digits as a UUIDv7, as session ids require. */
function uuid(digits: string): SessionId {
  const version = `7${digits.slice(13, 16)}`;
  const variant = `${'89ab'[Number.parseInt(digits.charAt(16), 16) & 3]}${digits.slice(17, 20)}`;
  // Unlike concatenation, `join` makes one flat string, which is smaller and quicker as a key of maps.
  return [digits.slice(0, 8), digits.slice(8, 12), version, variant, digits.slice(20)].join('-') as SessionId;
}
