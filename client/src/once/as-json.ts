/** Matches the source of a class with private fields, native or transpiled. */
export const PRIVATE_FIELDS = /\bthis\.#|_classPrivateField|__private(?:Add|Get)/;

/** The type of a value after a JSON round trip. A `Date` becomes a string. Read a `bigint` with `String()`. */
export type AsJson<T> = unknown extends T
  ? T
  : T extends string | number | boolean | null | undefined
    ? T
    : T extends { toJSON(): infer Written }
      ? AsJson<Written>
      : T extends bigint | symbol | ((...args: never[]) => unknown)
        ? never
        : { [Key in keyof T]: AsJson<T[Key]> };

/** Serializes a value as JSON, and a `bigint` as an integer. Throws if that would lose data, as with a `Map`. */
export function toJson(value: unknown): { readonly json: string | undefined; readonly hasBigint?: true } {
  if (value === undefined) return { json: undefined };
  let hasBigint = false;
  const json = JSON.stringify(value, function (this: Record<string, unknown>, name, member: unknown) {
    // `member` is the result of `toJSON`, which a `Buffer` has.
    if (typeof member === 'object' && ArrayBuffer.isView(this[name])) warnOfBytes();
    if (typeof member === 'object' && member !== null && !isHollow(member)) warnOfPrivateFields(member);
    if (typeof member !== 'bigint') return refuseLoss(name, member);
    hasBigint = true;
    return JSON.rawJSON(String(member));
  });
  return hasBigint ? { json, hasBigint } : { json };
}

let hasWarnedOfBytes = false;

function warnOfBytes(): void {
  if (hasWarnedOfBytes) return;
  hasWarnedOfBytes = true;
  const text =
    'bytes in a result: once records JSON, so every caller gets a plain object instead. Return them as base64';
  process.emitWarning(text, { code: 'HOLDFAST_RESULT_BYTES' });
}

const checkedPrototypes = new WeakSet<object>();

/** Warns once for each class. */
function warnOfPrivateFields(value: object): void {
  for (
    let type = Object.getPrototypeOf(value);
    type && !checkedPrototypes.has(type);
    type = Object.getPrototypeOf(type)
  ) {
    checkedPrototypes.add(type);
    if (!PRIVATE_FIELDS.test(String(type.constructor))) continue;
    const text = `private fields in a result: once records JSON, which omits those of ${type.constructor.name}`;
    process.emitWarning(`${text}. Give that class a toJSON()`, { code: 'HOLDFAST_RESULT_PRIVATE' });
  }
}

/** A JSON replacer that throws for a value that JSON cannot represent. */
export function refuseLoss(name: string, value: unknown): unknown {
  const lost = lostKind(value);
  if (lost === undefined) return value;
  throw new TypeError(name === '' ? `it is ${lost}` : `${JSON.stringify(name)} is ${lost}`);
}

function lostKind(value: unknown): string | undefined {
  switch (typeof value) {
    case 'bigint':
    case 'function':
    case 'symbol':
      return `a ${typeof value}`;
    case 'number':
      return Number.isFinite(value) ? undefined : String(value);
    case 'object':
      return value !== null && isHollow(value) ? `a ${value.constructor?.name || 'class'}` : undefined;
    default:
      return undefined;
  }
}

/** Whether all state of an object is invisible to JSON, as with a `Map`, an `Error` or a promise. */
function isHollow(value: object): boolean {
  const prototype = Object.getPrototypeOf(value);
  const isPlain = prototype === null || Object.getPrototypeOf(prototype) === null;
  return !isPlain && !Array.isArray(value) && Object.keys(value).length === 0;
}
