import { InvalidArgumentError } from '../errors.js';
import { invalid, show } from './validation.js';

/** The maximum edit distance for a "did you mean" suggestion. */
const MAX_TYPOS = 3;
/** Longer keys get no suggestion. */
const MAX_COMPARED = 64;
/** Objects that have no keys of their own, and so would pass as empty options. */
export const NOT_OPTIONS = /^(Abort(Signal|Controller)|Map|Promise|Date)$/;

/** The names of all options of a type: leaving one out does not compile. */
export type OptionKeys<T> = Readonly<Record<keyof T, true>>;

/**
 * Validates an options object. Rejects unknown keys, so that a typo is not silently ignored. `call` names the function
 * in errors.
 */
export function checkOptions<T extends object>(call: string, options: T | undefined, known: OptionKeys<T>): T {
  const value: unknown = options ?? {};
  if (options === null || typeof value !== 'object' || value === null || Array.isArray(value)) {
    const example = call === 'connect' ? '{ connectTimeoutMs: 5_000 }' : '{ ttlMs: 30_000 }';
    throw invalid('options', options, `an object such as ${example}`);
  }
  const kind = Object.prototype.toString.call(value).slice('[object '.length, -1);
  if (NOT_OPTIONS.test(kind)) throw invalid('options', kind, 'a plain object', `the type of the options of ${call}`);
  for (const key of Object.keys(value)) {
    if (!Object.hasOwn(known, key)) throw unknownOption(call, key, Reflect.get(value, key), Object.keys(known));
  }
  return value as T;
}

function unknownOption(call: string, key: string, value: unknown, known: readonly string[]): InvalidArgumentError {
  const meant = key.length > MAX_COMPARED ? undefined : nearest(key, known);
  const hint = meant === undefined ? '' : ` (did you mean ${meant}?)`;
  const limit = known.join(', ');
  return new InvalidArgumentError(`${call} has no option ${show(key)}${hint}; it has ${limit}`, {
    reason: 'FIELD_INVALID',
    field: key,
    value: show(value),
    limit,
  });
}

/** The known name that was probably meant. */
function nearest(key: string, known: readonly string[]): string | undefined {
  const lower = key.toLowerCase();
  const begun = known.find((name) => lower.length > 1 && name.toLowerCase().startsWith(lower));
  if (begun !== undefined) return begun;
  const byDistance = known.map((name) => ({ name, typos: distance(lower, name.toLowerCase()) }));
  const [best] = byDistance.sort((a, b) => a.typos - b.typos);
  return best !== undefined && best.typos <= Math.min(MAX_TYPOS, lower.length / 2) ? best.name : undefined;
}

/** Returns the Levenshtein distance. */
function distance(from: string, to: string): number {
  let row = Array.from({ length: to.length + 1 }, (_, column) => column);
  for (const [index, letter] of [...from].entries()) {
    const next = [index + 1];
    for (const [column, other] of [...to].entries()) {
      const replaced = (row[column] ?? 0) + (letter === other ? 0 : 1);
      next.push(Math.min(replaced, (row[column + 1] ?? 0) + 1, (next[column] ?? 0) + 1));
    }
    row = next;
  }
  return row[to.length] ?? 0;
}
