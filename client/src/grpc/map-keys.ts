import { isPlainObject, mapMembers } from './plain-data.js';

const ONE_AS_BYTES = '\x01'.padEnd(8, '\0');

/**
 * Repairs the 64-bit map keys of a decoded message. protobuf.js decodes such a key as its eight bytes, but encodes only
 * decimal digits. A string key can look the same, so `roundTrip` tests each suspect: it encodes a value in the place of
 * `value`, and decodes it again.
 */
export function withDecimalKeys(value: unknown, roundTrip: (value: unknown) => unknown): unknown {
  if (Array.isArray(value)) return value.map((item) => withDecimalKeys(item, (part) => Object(roundTrip([part]))[0]));
  if (!isPlainObject(value) || !hasLongKeys(value, roundTrip)) {
    return mapMembers(value, (member, key) =>
      withDecimalKeys(member, (part) => Object(roundTrip({ [key]: part }))[key]),
    );
  }
  // An unsigned key may come out negative, which is encoded as the same bits.
  const entries = Object.entries(value).map(([key, member]) => [
    Buffer.from(key, 'latin1').readBigInt64LE(),
    withDecimalKeys(member, (part) => Object(roundTrip({ 1: part }))[ONE_AS_BYTES]),
  ]);
  return Object.fromEntries(entries);
}

function hasLongKeys(value: Readonly<Record<string, unknown>>, roundTrip: (value: unknown) => unknown): boolean {
  const [first] = Object.values(value);
  if (first === undefined || Object.keys(value).some((key) => key.length !== 8)) return false;
  try {
    return ONE_AS_BYTES in Object(roundTrip({ 1: isPlainObject(first) ? {} : first }));
  } catch {
    // Other libraries refuse an incomplete message.
    return false;
  }
}
