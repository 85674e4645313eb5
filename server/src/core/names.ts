import type { Clock, Random } from './ports/clock.js';

/** A namespace and a resource name in one string. Built by `resourceKey` and split by `resourceParts`. */
export type ResourceKey = string & { readonly __brand: 'ResourceKey' };

/**
 * The first 16 bytes of the SHA-256 of a secret, as 32 hexadecimal digits. A client proves that it owns a lease or a
 * session with a random secret, of which servers and stores keep only this hash.
 */
export type Hash = string & { readonly __brand: 'Hash' };

/**
 * Returns the hash under which a revoked lease is stored. No secret has this hash, so a server that missed the
 * revocation cannot extend the lease, while one that knows of it can still find the lease. Idempotent.
 */
export function sealedHash(hash: Hash): Hash {
  return `${SEAL}${hash.slice(SEAL.length)}` as Hash;
}

/** Replaces the first digits of a revoked lease's hash. */
const SEAL = '00000000';

/** A lease's id: a UUIDv7 in canonical text form. */
export type LeaseId = string & { readonly __brand: 'LeaseId' };

/** A session's id: a UUIDv7 in canonical text form. A unary (sessionless) lock derives one from its caller's secret. */
export type SessionId = string & { readonly __brand: 'SessionId' };

/** The id of the frame that made a request. Also identifies the resulting lease. Unique within a session. */
export type RequestId = number;

/** Separates namespace and name; a byte that neither can contain. */
const SEPARATOR = '\u0000';

export function resourceKey(namespace: string, name: string): ResourceKey {
  return `${namespace}${SEPARATOR}${name}` as ResourceKey;
}

/** Follows the name in a semaphore's key. Names cannot contain it. */
const PERMITS = '\u0001';
/** Separates the resource from the token in a reader's key. */
const SHARED = '\u0002';

/** Returns the key of a semaphore, which is independent of the lock with the same name. */
export function permitsKey(resource: ResourceKey): ResourceKey {
  return `${resource}${PERMITS}` as ResourceKey;
}

/** Returns the key of one semaphore slot. Stores treat a slot as an exclusive lock. */
export function slotKey(permits: ResourceKey, slot: number): ResourceKey {
  return `${permits}${slot}` as ResourceKey;
}

/** Returns the keys of all slots of a semaphore with this limit. */
export function slotKeys(permits: ResourceKey, of: number): readonly ResourceKey[] {
  return Array.from({ length: of }, (_, slot) => slotKey(permits, slot));
}

/** Returns the slot number of a `slotKey`; `NaN` for a lock key or an owner key. */
export function slotOf(key: ResourceKey): number {
  return Number(key.slice(key.indexOf(PERMITS) + 1));
}

/** Whether the key belongs to a semaphore. */
export function isPermit(key: ResourceKey): boolean {
  return key.includes(PERMITS);
}

/**
 * Returns the owner key: an extra lock that a unary (sessionless) caller takes together with its slot, so that a
 * repeated call never gets a second permit. It sorts before all slots, so a store that refuses both reports this key.
 */
export function permitOwnerKey(permits: ResourceKey, owner: Hash): ResourceKey {
  return `${permits} of ${owner}` as ResourceKey;
}

/** Returns the key of one reader, for stores that keep a record per reader. */
export function sharedKey(resource: ResourceKey, token: bigint): ResourceKey {
  return `${resource}${SHARED}${token}` as ResourceKey;
}

/** Returns the resource of a `sharedKey`, and `undefined` for any other key. */
export function resourceOfShared(key: ResourceKey): ResourceKey | undefined {
  const at = key.indexOf(SHARED);
  return at < 0 ? undefined : (key.slice(0, at) as ResourceKey);
}

/** Returns the token of a `sharedKey`. */
export function tokenOfShared(key: ResourceKey): bigint {
  return BigInt(key.slice(key.indexOf(SHARED) + 1));
}

/** Whether the key names a lock rather than a semaphore, a slot or a reader. */
export function isLockKey(key: ResourceKey): boolean {
  return !key.includes(PERMITS) && !key.includes(SHARED);
}

/** Returns the key of the wait queue for a stored key: a slot's semaphore, a reader's lock, or the key itself. */
export function queueKey(key: ResourceKey): ResourceKey {
  const at = key.indexOf(PERMITS);
  return at < 0 ? (resourceOfShared(key) ?? key) : (key.slice(0, at + 1) as ResourceKey);
}

/** Returns the lock key with the same name. All other keys for that name sort directly after it. */
export function lockKey(key: ResourceKey): ResourceKey {
  const lock = queueKey(key);
  return lock.endsWith(PERMITS) ? (lock.slice(0, -PERMITS.length) as ResourceKey) : lock;
}

/** Splits a key for display, dropping any slot or reader suffix. */
export function resourceParts(key: ResourceKey): { readonly namespace: string; readonly name: string } {
  if (isLockKey(key)) return keyParts(key);
  const { namespace, name } = keyParts(key);
  const [plain = name] = name.includes(PERMITS) ? name.split(PERMITS) : name.split(SHARED);
  return { namespace, name: plain };
}

/** Splits a key for storage or paging, keeping any suffix in the name. */
export function keyParts(key: ResourceKey): { readonly namespace: string; readonly name: string } {
  const at = key.indexOf(SEPARATOR);
  return { namespace: key.slice(0, at), name: key.slice(at + 1) };
}

/** Whether the text exceeds `maxBytes` in UTF-8. Skips counting for short texts: a code unit takes at most 3 bytes. */
export function isLonger(text: string, maxBytes: number): boolean {
  return text.length * 3 > maxBytes && Buffer.byteLength(text) > maxBytes;
}

/** Safe as separators, because names and values contain no control characters. */
const BEFORE_VALUE = '\n';
const BEFORE_TERMS = '\t';

/** The description of a holder that a store keeps in its name field. */
export interface HolderName {
  readonly clientName: string;
  /** The value that the holder publishes, if any. */
  readonly value?: string | undefined;
  /** Opaque settings of a unary lock, stored with the holder's name; see `encodeTerms`. */
  readonly terms?: string | undefined;
}

/** Encodes a holder for a store's name field. An older server shows the parts it does not know as part of the name. */
export function holderText({ clientName, terms, value }: HolderName): string {
  const head = terms === undefined ? clientName : `${clientName}${BEFORE_TERMS}${terms}`;
  return value === undefined ? head : `${head}${BEFORE_VALUE}${value}`;
}

export function readHolderText(text: string): HolderName {
  const [head, value] = splitOnce(text, BEFORE_VALUE);
  const [clientName, terms] = splitOnce(head, BEFORE_TERMS);
  return terms === undefined ? { clientName, value } : { clientName, value, terms };
}

function splitOnce(text: string, separator: string): readonly [string, string?] {
  const at = text.indexOf(separator);
  return at < 0 ? [text] : [text.slice(0, at), text.slice(at + 1)];
}

const DIGITS = Buffer.from('0123456789abcdef', 'latin1');
const TIME_BYTES = 6;
const RANDOM_BYTES = 10;
/** Which of the sixteen bytes a dash precedes. */
const DASH_BEFORE: readonly boolean[] = Array.from({ length: 16 }, (_, byte) => [4, 6, 8, 10].includes(byte));

/** Scratch buffers for `uuidV7`. String concatenation takes three times as long. */
const octets = Buffer.alloc(TIME_BYTES + RANDOM_BYTES);
const text = Buffer.alloc(36, '-', 'latin1');

/** A UUIDv7 (RFC 9562): 48 bits of Unix milliseconds, then random bits. In canonical text form. */
export function uuidV7(clock: Clock, random: Random): string {
  octets.writeUIntBE(Math.floor(clock.wallMs()), 0, TIME_BYTES);
  octets.set(random.bytes(RANDOM_BYTES), TIME_BYTES);
  // Set the version (7) and the variant bits.
  octets[6] = 0x70 | ((octets[6] ?? 0) & 0x0f);
  octets[8] = 0x80 | ((octets[8] ?? 0) & 0x3f);
  let at = 0;
  for (let index = 0; index < octets.length; index += 1) {
    const octet = octets[index] ?? 0;
    if (DASH_BEFORE[index]) at += 1;
    text[at] = DIGITS[octet >> 4] ?? 0;
    text[at + 1] = DIGITS[octet & 0x0f] ?? 0;
    at += 2;
  }
  return text.toString('latin1');
}

const UUID_V7 = /^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/;

export function isUuidV7(candidate: string): boolean {
  return UUID_V7.test(candidate);
}
