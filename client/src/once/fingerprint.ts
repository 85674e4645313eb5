import { createHash, type Hash, hash } from 'node:crypto';
import { isAnyArrayBuffer, isTypedArray } from 'node:util/types';
import canonicalize from 'canonicalize';
import { invalid } from '../arguments/validation.js';
import { refuseLoss } from './as-json.js';

const MAX_BYTES = 2_048;
/**
 * The two formats of a fingerprint. A stored fingerprint has no version field, so the length of its hashes shows which
 * format it has.
 *
 * - `original` is what client version 0.2.0 computes. A request gets it whenever the hashes are the same as there, so
 *   that the records of all versions match.
 * - `extended` is for the other requests: those with binary data that is hashed as bytes, and those of which 0.2.0
 *   hashed another part. Such a request still matches its record from 0.2.0; see `originalText`.
 */
const HASH_LENGTH = { original: 22, extended: 24 } as const;
type Format = keyof typeof HASH_LENGTH;
/** The original format hashes a typed array as an object with a property per element. Longer ones cannot afford it. */
const MAX_ENUMERATED = 4_096;
const CHUNK_BYTES = 16_384;
/** Matches the source of a class with private fields, native or transpiled. */
const PRIVATE_FIELDS = /\bthis\.#|_classPrivateField|__private(?:Add|Get)/;

/**
 * Identifies a request by hashes of its canonical JSON, so that `Client.once` can refuse an idempotency key that is
 * reused for another request. An object gets one hash per property, so that an error can name the properties that
 * differ without revealing their values.
 */
export class Fingerprint {
  readonly text: string;
  /** Returns what 0.2.0 hashed for this request. Set only if `text` has the extended format. */
  readonly #originalValue: (() => unknown) | undefined;

  /** `originalValue` returns what 0.2.0 hashed for this request, if that was not `value`. */
  constructor(value: unknown, originalValue?: () => unknown) {
    try {
      const { root, hasHashedBytes } = new Snapshot(value, MAX_ENUMERATED);
      this.#originalValue = originalValue ?? (hasHashedBytes ? () => value : undefined);
      this.text = value === undefined ? '' : textOf(root, this.#originalValue ? 'extended' : 'original');
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      throw invalid('fingerprint', value, `JSON or bytes, such as { to: "accounts/7", cents: 500 }, but ${reason}`);
    }
  }

  matches(stored: string): boolean {
    if (stored === this.text) return true;
    return this.#originalValue !== undefined && isOriginal(stored) && stored === originalText(this.#originalValue);
  }
}

function isOriginal(fingerprint: string): boolean {
  const [firstHash = fingerprint] = membersOf(fingerprint)?.values() ?? [];
  return firstHash.length === HASH_LENGTH.original;
}

/** Computes a fingerprint as 0.2.0 did, however large its typed arrays are. Returns `undefined` if that fails. */
function originalText(value: () => unknown): string | undefined {
  try {
    return textOf(new Snapshot(value(), Number.POSITIVE_INFINITY).root, 'original');
  } catch {
    return undefined;
  }
}

/** Lists the properties in which two fingerprints of objects differ. */
export function differences(one: string, other: string): readonly string[] {
  const [first, second] = [membersOf(one), membersOf(other)];
  if (first === undefined || second === undefined) return [];
  const names = [...new Set([...first.keys(), ...second.keys()])];
  // The formats may differ, so only the shorter length is compared.
  const { original } = HASH_LENGTH;
  return names.filter((name) => first.get(name)?.slice(0, original) !== second.get(name)?.slice(0, original));
}

function membersOf(fingerprint: string): ReadonlyMap<string, string> | undefined {
  try {
    const entries = fingerprint.startsWith('{') ? Object.entries(JSON.parse(fingerprint)) : undefined;
    return entries && new Map(entries.map(([name, member]) => [name, String(member)]));
  } catch {
    // Clients in other languages may store any text.
    return undefined;
  }
}

/** A serialized scalar, an array of bytes, any other array, or an object with sorted properties. */
type Node = string | Buffer | Node[] | Map<string, Node>;

/** Reads a value as JSON would, but leaves buffers intact and throws for state that JSON would miss. */
class Snapshot {
  readonly root: Node;
  /** Whether binary data was replaced by its hash, which the original format does not do. */
  hasHashedBytes = false;
  readonly #ancestors = new Set<object>();

  constructor(
    value: unknown,
    private readonly maxEnumerated: number,
  ) {
    this.root = this.#read('', value) ?? 'null';
  }

  #read(name: string, given: unknown): Node | undefined {
    // This is the shape of `Buffer.toJSON()`, without copying the bytes into an array.
    if (Buffer.isBuffer(given)) return new Map<string, Node>().set('data', given).set('type', '"Buffer"');
    const toJSON = (given as { toJSON?: unknown } | undefined)?.toJSON;
    const value: unknown = typeof toJSON === 'function' ? toJSON.call(given, name) : given;
    if (isTypedArray(value) && value.length > 0 && value.length <= this.maxEnumerated) return this.#properties(value);
    if (isAnyArrayBuffer(value) || ArrayBuffer.isView(value)) {
      this.hasHashedBytes = true;
      return `bytes:${hash('sha256', bytesOf(value))}`;
    }
    // Python and Go also hash an integer as its digits.
    if (typeof value === 'bigint') return String(value);
    refuseLoss(name, value);
    if (typeof value !== 'object' || value === null) return JSON.stringify(value);
    if (this.#ancestors.has(value)) throw new TypeError(`${JSON.stringify(name)} is a circular reference`);
    if (hasPrivateState(value)) throw new TypeError(`a ${value.constructor.name} has private state and no toJSON()`);
    this.#ancestors.add(value);
    const node = Array.isArray(value)
      ? Array.from(value, (item, index) => this.#read(String(index), item) ?? 'null')
      : this.#properties(value);
    this.#ancestors.delete(value);
    return node;
  }

  #properties(value: object): Node {
    const properties = new Map<string, Node>();
    for (const name of Object.keys(value).sort()) {
      const node = this.#read(name, Reflect.get(value, name));
      if (node !== undefined) properties.set(name, node);
    }
    return properties;
  }
}

/** Views binary data as a buffer without copying it. */
export function bytesOf(data: ArrayBufferLike | ArrayBufferView): Buffer {
  return ArrayBuffer.isView(data) ? Buffer.from(data.buffer, data.byteOffset, data.byteLength) : Buffer.from(data);
}

function hasPrivateState(value: object): boolean {
  if (Array.isArray(value)) return false;
  for (
    let type = Object.getPrototypeOf(value);
    type && Object.getPrototypeOf(type);
    type = Object.getPrototypeOf(type)
  ) {
    if (Symbol.asyncIterator in type || PRIVATE_FIELDS.test(String(type.constructor))) return true;
    if ([Map, Set, Error, Blob, Promise, RegExp].includes(type.constructor)) return true;
  }
  return false;
}

/** Returns one hash per property as a JSON object if that fits into `MAX_BYTES`, and otherwise a single hash. */
function textOf(root: Node, format: Format): string {
  const hashLength = HASH_LENGTH[format];
  if (root instanceof Map && root.size * hashLength < MAX_BYTES) {
    const members = [...root].map(([name, node]) => [name, digest(node).slice(0, hashLength)]);
    const text = canonicalize(Object.fromEntries(members)) ?? '';
    if (Buffer.byteLength(text) <= MAX_BYTES) return text;
  }
  return digest(root).slice(0, hashLength);
}

/** Hashes the JSON text of a node. `pending` collects the text up to the next buffer. */
function digest(root: Node): string {
  if (typeof root === 'string') return hash('sha256', root, 'base64url');
  const sha = createHash('sha256');
  let pending = '';
  const write = (node: Node): void => {
    if (typeof node === 'string') pending += node;
    else if (Buffer.isBuffer(node)) {
      hashDecimals(sha.update(`${pending}[`), node);
      pending = ']';
    } else writeMembers(node);
  };
  const writeMembers = (node: Node[] | Map<string, Node>): void => {
    const [open, close] = Array.isArray(node) ? '[]' : '{}';
    let separator = '';
    pending += open;
    for (const [name, member] of node.entries()) {
      pending += typeof name === 'string' ? `${separator}${JSON.stringify(name)}:` : separator;
      write(member);
      separator = ',';
    }
    pending += close;
  };
  write(root);
  return sha.update(pending).digest('base64url');
}

/** The text of each byte, such as `,255`. It fits into 32 bits, so that one write stores it. */
const DECIMALS = Array.from({ length: 256 }, (_, byte) => `,${byte}`);
const DECIMAL_WORDS = Int32Array.from(DECIMALS, (text) => Buffer.from(text.padEnd(4)).readInt32LE());
const DECIMAL_LENGTHS = Uint8Array.from(DECIMALS, (text) => text.length);

/** Hashes bytes as the comma-separated numbers that 0.2.0 hashed, without building an array or a string. */
function hashDecimals(sha: Hash, bytes: Buffer): void {
  const chunk = new DataView(new ArrayBuffer(4 * Math.min(bytes.length, CHUNK_BYTES)));
  for (let start = 0; start < bytes.length; start += CHUNK_BYTES) {
    const end = Math.min(start + CHUNK_BYTES, bytes.length);
    let length = 0;
    for (let index = start; index < end; index += 1) {
      const byte = bytes[index] as number;
      chunk.setInt32(length, DECIMAL_WORDS[byte] as number, true);
      length += DECIMAL_LENGTHS[byte] as number;
    }
    // The first number has no comma before it.
    sha.update(bytesOf(chunk).subarray(start === 0 ? 1 : 0, length));
  }
}
