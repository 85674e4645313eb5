/**
 * Converts protobuf responses for idempotency records. A response takes three forms:
 *
 * 1. The handler's *response* is an object, which the first caller gets.
 * 2. The *record* has the bytes of that response.
 * 3. A *replay* is the object decoded from the record, which grpc-js encodes again for a later caller.
 *
 * Decoding can lose information, so a transaction commits only if its replay would carry the values of its response.
 */
import { isDeepStrictEqual } from 'node:util';
import { MAX_TRANSACTIONAL_BYTES } from '../middleware/idempotent-calls.js';
import type { IntentResult } from '../once/records.js';
import { encodeResult } from '../once/result.js';
import { withDecimalKeys } from './map-keys.js';
import { isPlainObject, mapMembers } from './plain-data.js';

/** The part of a method's definition in grpc-js that an idempotent handler uses. */
export interface UnaryMethod<Response> {
  /** The method's path, such as `/bank.Ledger/Deposit`. */
  readonly path: string;
  /** Encodes a request. */
  requestSerialize?(request: unknown): Uint8Array;
  /** Decodes a request. */
  requestDeserialize?(bytes: Uint8Array): unknown;
  /** Encodes a response. */
  responseSerialize(response: Response): Uint8Array;
  /** Decodes a response. */
  responseDeserialize(bytes: Uint8Array): unknown;
}

/** Records a response in its wire format, because JSON would change its bytes and its 64-bit integers. Never throws. */
export function encodeResponse(
  method: UnaryMethod<unknown>,
  response: unknown,
  maxBytes = MAX_TRANSACTIONAL_BYTES,
): IntentResult {
  try {
    if (!isMessage(method, response)) return { missing: 'it is not a message' };
    return encodeResult({ $protobuf: serialize(method, response).toString('base64') }, maxBytes);
  } catch (error) {
    return { missing: `it cannot be serialized: ${JSON.stringify(String(error))}` };
  }
}

/** Like `encodeResponse`, but a response that is invalid or cannot be replayed throws, which rolls the work back. */
export function encodeResponseBeforeCommit(method: UnaryMethod<unknown>, response: unknown): IntentResult {
  const encoded = encodeResponse(method, response);
  if ('missing' in encoded) {
    throw new TypeError(`invalid response: the transaction must return the response message, but ${encoded.missing}`);
  }
  if (survivesReplay(method, response)) return encoded;
  throw new TypeError('invalid response: a replay would change a value. For large integers, load with `longs: String`');
}

/**
 * Returns the message for the result of `once`, which is the handler's own response if that could not be recorded.
 * Prefers what the handler has `returned` in this call, if that was recorded.
 */
export function decodeResponse(method: UnaryMethod<unknown>, result: unknown, returned: unknown): unknown {
  const { $protobuf } = Object(result);
  if (typeof $protobuf === 'string') {
    const own = returned === undefined ? undefined : encodeResponse(method, returned);
    if (own !== undefined && 'json' in own && own.json === JSON.stringify(result)) return returned;
    return replayOf(method, Buffer.from($protobuf, 'base64'));
  }
  if (isMessage(method, result)) return result;
  throw new TypeError('invalid response: the handler must return the response message. Its key is recorded as done');
}

function serialize(method: UnaryMethod<unknown>, response: unknown): Buffer {
  return Buffer.from(method.responseSerialize(response));
}

function roundTrip(method: UnaryMethod<unknown>, response: unknown): unknown {
  return method.responseDeserialize(serialize(method, response));
}

/** ts-proto represents a wrapper type, such as `StringValue`, by its bare value. */
function isMessage(method: UnaryMethod<unknown>, response: unknown): boolean {
  const isObject = (value: unknown): boolean => typeof value === 'object' && value !== null;
  return isObject(response) || !isObject(method.responseDeserialize(Buffer.alloc(0)));
}

/** grpc-js takes no bytes from a handler, so a replay is decoded here and encoded again there. */
function replayOf(method: UnaryMethod<unknown>, bytes: Buffer): unknown {
  return withDecimalKeys(method.responseDeserialize(bytes), (value) => roundTrip(method, value));
}

/**
 * Whether a later caller would get the same values as the first. Other bytes alone are harmless: a decoder may fill in
 * `cents: 0`, which the replay then sends. But with `longs: Number`, the id 9007199254740993 is replayed as
 * 9007199254740992. Both decode to the same number, so only the bytes of the `unrounded` replay show that change.
 */
function survivesReplay(method: UnaryMethod<unknown>, response: unknown): boolean {
  const bytes = serialize(method, response);
  const replay = replayOf(method, bytes);
  const sent = serialize(method, replay);
  if (sent.equals(bytes)) return true;
  const [first, again] = [bytes, sent].map((each) => printed(method.responseDeserialize(each)));
  return isDeepStrictEqual(first, again) && sent.equals(serialize(method, unrounded(replay, response)));
}

/**
 * Turns each value into text, because a default can have another representation than the same value from the wire. For
 * example, a `float` is 0.1 as a default and 0.10000000149011612 from the wire. Both are printed as the second.
 */
function printed(value: unknown): unknown {
  if (Array.isArray(value) || isPlainObject(value)) return mapMembers(value, printed);
  return String(typeof value === 'number' && !Number.isInteger(value) ? Math.fround(value) : value);
}

/**
 * Puts the handler's values in the place of numbers that the decoder may have rounded. For example, the decoded
 * `{ id: 9007199254740992, cents: 0 }` and the given `{ id: '9007199254740993' }` make
 * `{ id: '9007199254740993', cents: 0 }`.
 */
function unrounded(decoded: unknown, given: unknown): unknown {
  if (Number.isInteger(decoded) && !Number.isSafeInteger(decoded)) return given ?? decoded;
  return mapMembers(decoded, (member, key) => unrounded(member, Object(given)[key]));
}
