/** Converts protobuf messages for idempotency records. */
import { isSequencer } from '../arguments/sequencer.js';
import { MAX_TRANSACTIONAL_BYTES } from '../middleware/idempotent-calls.js';
import type { IntentResult } from '../once/records.js';
import { encodeResult } from '../once/result.js';

/** The part of a method's definition in grpc-js that an idempotent handler uses. */
export interface UnaryMethod<Response> {
  /** The method's path, such as `/bank.Ledger/Deposit`. */
  readonly path: string;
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
  if (typeof response !== 'object' || response === null) return { missing: 'it is not a message' };
  try {
    return encodeResult({ $protobuf: Buffer.from(method.responseSerialize(response)).toString('base64') }, maxBytes);
  } catch (error) {
    return { missing: `it cannot be serialized: ${JSON.stringify(String(error))}` };
  }
}

/** Like `encodeResponse`, but an invalid response throws, which rolls the work back. */
export function encodeResponseBeforeCommit(method: UnaryMethod<unknown>, response: unknown): IntentResult {
  const encoded = encodeResponse(method, response);
  if (!('missing' in encoded)) return encoded;
  throw new TypeError(`invalid response: the transaction must return the response message, but ${encoded.missing}`);
}

/** Decodes the result of `once`, which is the handler's own response if that could not be recorded. */
export function decodeResponse(method: UnaryMethod<unknown>, result: unknown): unknown {
  const { $protobuf } = Object(result);
  if (typeof $protobuf === 'string') return method.responseDeserialize(Buffer.from($protobuf, 'base64'));
  if (typeof result === 'object' && result !== null) return result;
  throw new TypeError('invalid response: the handler must return the response message. Its key is recorded as done');
}

/** Returns a request as a fingerprint. Sequencers are left out, because a retry may come under a new lease. */
export function comparable(value: unknown): unknown {
  if (isSequencer(value)) return undefined;
  if (typeof value === 'number' && !Number.isFinite(value)) return String(value);
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return value;
  if (Array.isArray(value)) return value.map(comparable);
  if (value instanceof Map) return comparable(Object.fromEntries(value));
  // The messages of google-protobuf have the first method, and those of protobuf.js the second.
  const convert = Reflect.get(value, 'toObject') ?? Reflect.get(value, 'toJSON');
  if (typeof convert === 'function') return comparable(convert.call(value));
  // The fingerprint itself reads other classes, and refuses those that hide their state.
  if (Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value) !== null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, member]) => [name, comparable(member)]));
}
