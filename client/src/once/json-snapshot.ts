import { hash } from 'node:crypto';
import { isAnyArrayBuffer, isTypedArray } from 'node:util/types';
import { PRIVATE_FIELDS, refuseLoss } from './as-json.js';

/** A serialized scalar, an array of bytes, any other array, or an object with sorted properties. */
export type JsonNode = string | Buffer | JsonNode[] | Map<string, JsonNode>;

/** Reads a value as JSON would, but leaves buffers intact and throws for state that JSON would miss. */
export class JsonSnapshot {
  readonly root: JsonNode;
  /** Whether binary data was replaced by its hash. */
  hasHashedBytes = false;
  readonly #ancestors = new Set<object>();

  /** A typed array of up to `maxEnumerated` elements is read as an object, and any other is replaced by its hash. */
  constructor(
    value: unknown,
    private readonly maxEnumerated: number,
  ) {
    this.root = this.#read('', value) ?? 'null';
  }

  #read(name: string, given: unknown): JsonNode | undefined {
    // This is the shape of `Buffer.toJSON()`, without copying the bytes into an array.
    if (Buffer.isBuffer(given)) return new Map<string, JsonNode>().set('data', given).set('type', '"Buffer"');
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

  #properties(value: object): JsonNode {
    const properties = new Map<string, JsonNode>();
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
