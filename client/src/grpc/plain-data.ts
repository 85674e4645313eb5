/** Whether a value is an object of no class, also from another realm. */
export function isPlainObject(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null) return false;
  return Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value) === null;
}

/** Converts the members of an array or a plain object. Returns any other value unchanged. */
export function mapMembers(value: unknown, convert: (member: unknown, key: string | number) => unknown): unknown {
  if (Array.isArray(value)) return value.map(convert);
  if (!isPlainObject(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, member]) => [key, convert(member, key)]));
}
