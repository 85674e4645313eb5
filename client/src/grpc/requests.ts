/** Prepares protobuf requests for the comparison of a retry with the first call. */
import { isSequencer } from '../arguments/sequencer.js';
import { requestMembers } from '../middleware/request-fingerprint.js';
import { Fingerprint } from '../once/fingerprint.js';
import type { UnaryMethod } from './messages.js';
import { mapMembers } from './plain-data.js';

const LONG_ZEROS = ['0', { low: 0, high: 0, unsigned: false }, { low: 0, high: 0, unsigned: true }];
/** How the libraries decode a field that was not sent. */
const ZEROS = ['', 0, false, null, [], {}, Buffer.alloc(0), new Uint8Array(), ...LONG_ZEROS];
/** Starts the name of a property that stands for the choice of a `oneof`. */
const CHOICE = 'oneof ';

/** Returns a request as a fingerprint. Call it once: in google-protobuf, reading a map changes the message. */
export function fingerprintOf(request: unknown): unknown {
  const choices = hiddenChoices(request, CHOICE).map((name) => [name, '']);
  const fields = comparable(request);
  if (choices.length === 0) return fields;
  const body = { ...Object(fields), ...Object.fromEntries(choices) };
  // With many fields, the fingerprint is a single hash. A choice in it would not match the records of 0.11.0.
  return new Fingerprint(requestMembers({ headers: {}, url: '' }, { body })).text.startsWith('{') ? body : fields;
}

/**
 * Names the chosen members of a `oneof` that are at their default, which `toObject` of google-protobuf shows like those
 * that were not chosen. Their properties in the fingerprint are empty, so version 0.11.0 ignores them.
 */
function hiddenChoices(value: unknown, path: string): readonly string[] {
  const message = Object(value);
  if (typeof message.getJsPbMessageId !== 'function') return [];
  return Object.keys(Object.getPrototypeOf(message)).flatMap((getter) => {
    const name = /^get([A-Z][^_]*)$/.exec(getter)?.[1];
    if (name === undefined) return [];
    const member = message[getter]();
    const isOneof = name.endsWith('Case') && Object.keys(message.constructor[name] ?? {})[0]?.endsWith('_NOT_SET');
    if (!isOneof) return hiddenChoices(member, `${path}${name}.`);
    // For a `oneof`, the getter returns the number of the chosen field.
    const chosen = message.toArray()[member - 1];
    return member !== 0 && (chosen?.length === 0 || !chosen || chosen === '0') ? [`${path}${member}`] : [];
  });
}

/** Converts a message to plain data. Sequencers are left out, because a retry may come under a new lease. */
function comparable(value: unknown): unknown {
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
export function defaultsOf(
  method: UnaryMethod<unknown>,
  field: string,
  request: unknown,
  fingerprint: unknown,
): readonly unknown[] {
  const decode = (bytes: Uint8Array = Buffer.alloc(0)): object => Object(method.requestDeserialize?.(bytes));
  const read = (message: object): Readonly<Record<string, unknown>> => Object(comparable(message));
  try {
    const empty = read(decode());
    if (Object.hasOwn(empty, field)) return empty[field] === undefined ? [] : [empty[field]];
    const isSent = Object.hasOwn(Object(fingerprint), field);
    // The records of earlier releases name no choices.
    if (field.startsWith(CHOICE)) return isSent ? [''] : [];
    // A known field that an empty message lacks has presence. In protobuf-es 1, the test below would miss a `oneof`.
    if (isSent || Object(request).constructor?.fields?.findJsonName?.(field)) return [];
    // A field with presence survives its encoding. One that only another version of the service knows does not.
    const sizeWith = (value: unknown): number | undefined =>
      method.requestSerialize?.(Object.assign(decode(), { [field]: value })).length;
    const emptySize = sizeWith(undefined);
    return emptySize !== undefined && ZEROS.every((zero) => sizeWith(zero) === emptySize) ? ZEROS : [];
  } catch {
    return [];
  }
}
