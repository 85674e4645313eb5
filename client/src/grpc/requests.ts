/** Prepares protobuf requests for the comparison of a retry with the first call. */
import { isSequencer } from '../arguments/sequencer.js';
import type { UnaryMethod } from './messages.js';
import { mapMembers } from './plain-data.js';

const LONG_ZEROS = ['0', { low: 0, high: 0, unsigned: false }, { low: 0, high: 0, unsigned: true }];
/** How the libraries decode a field that was not sent. */
const ZEROS = ['', 0, false, null, [], {}, Buffer.alloc(0), new Uint8Array(), ...LONG_ZEROS];

/** Returns a request as a fingerprint. Sequencers are left out, because a retry may come under a new lease. */
export function comparable(value: unknown): unknown {
  if (isSequencer(value)) return undefined;
  if (typeof value === 'number' && !Number.isFinite(value)) return String(value);
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return value;
  if (value instanceof Map) return comparable(Object.fromEntries(value));
  // The messages of google-protobuf have the first method, and those of protobuf.js the second.
  const convert = Reflect.get(value, 'toObject') ?? Reflect.get(value, 'toJSON');
  if (typeof convert === 'function') return comparable(convert.call(value));
  // The fingerprint itself reads other classes, and refuses those that hide their state.
  return mapMembers(value, comparable);
}

/** Returns the values of a request's field that a handler cannot tell from a field that was not sent. */
export function defaultsOf(method: UnaryMethod<unknown>, field: string): readonly unknown[] {
  const decode = (bytes: Uint8Array = Buffer.alloc(0)): object => Object(method.requestDeserialize?.(bytes));
  const read = (message: object): Readonly<Record<string, unknown>> => Object(comparable(message));
  try {
    const empty = read(decode());
    if (Object.hasOwn(empty, field)) return empty[field] === undefined ? [] : [empty[field]];
    // A field with presence survives its encoding. One that only another version of the service knows does not.
    const sizeWith = (value: unknown): number | undefined =>
      method.requestSerialize?.(Object.assign(decode(), { [field]: value })).length;
    const emptySize = sizeWith(undefined);
    return emptySize !== undefined && ZEROS.every((zero) => sizeWith(zero) === emptySize) ? ZEROS : [];
  } catch {
    return [];
  }
}
