import { InvalidArgumentError } from '../errors.js';
import { refuseGenerator } from './generator-work.js';

/** The protocol's maximum wait: one day. */
export const MAX_WAIT_MS = 86_400_000;
const MAX_TTL_MS = 2 ** 31 - 1;
/** The name length limit, unless the server reports another. */
export const MAX_NAME_BYTES = 256;
/** The length limit of a lease's value, unless the server reports another. */
export const MAX_VALUE_BYTES = 1_024;

/** Control characters and unpaired surrogates. UTF-8 would encode different surrogates identically. */
const FORBIDDEN = /[\p{Cc}\p{Cs}]/u;
const MAX_SHOWN = 64;
/** Matches access tokens, lock handles and PEM data, which must not leak into logs through a misspelt option. */
const SECRET = /\bhf(l1)?_[\w-]{20,}|-----BEGIN .*/gs;

/** The `fetch` entry point also uses this file, in runtimes that lack the globals and modules of Node.js. */
export const IS_NODE = typeof process === 'object' && typeof process.getBuiltinModule === 'function';
const byteLength = IS_NODE ? Buffer.byteLength : (text: string): number => new TextEncoder().encode(text).length;

/** Validates a name. `what` replaces the field name in the message if that would be ambiguous. */
export function checkName(field: string, value: unknown, maxBytes = MAX_NAME_BYTES, what = field): string {
  if (typeof value !== 'string') throw invalid(field, value, `a string of 1 to ${maxBytes} bytes`, what);
  const bytes = byteLength(value);
  if (bytes === 0 || bytes > maxBytes)
    throw invalid(field, value, `1 to ${maxBytes} bytes long; it has ${bytes}`, what);
  if (FORBIDDEN.test(value)) throw invalid(field, value, 'well-formed text without control characters', what);
  return value;
}

/** Validates one name or an array of distinct names. */
export function checkNames(value: unknown, maxBytes?: number): readonly string[] {
  if (!Array.isArray(value)) return [checkName('name', value, maxBytes)];
  if (value.length === 0) throw invalid('name', value, 'a name, or a list of at least one');
  // Spread first, because `map` skips the holes of a sparse array.
  const names = [...value].map((name: unknown) => checkName('name', name, maxBytes));
  const seen = new Set<string>();
  for (const name of names) {
    if (seen.has(name)) throw invalid('name', name, 'in the list only once');
    seen.add(name);
  }
  return names;
}

/** Validates an integer within inclusive bounds. */
export function checkInteger(field: string, value: unknown, min: number, max: number): number {
  if (typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max) return value;
  throw invalid(field, value, `an integer from ${min} to ${max}`);
}

/** Validates `waitMs`, which may come from a deadline. A fraction is rounded up, because 0 means not to wait. */
export function checkWait(value: unknown): number {
  if (typeof value === 'number' && value >= 0 && value <= MAX_WAIT_MS) return Math.ceil(value);
  throw invalid('waitMs', value, `a number from 0 to ${MAX_WAIT_MS}`);
}

/** Validates a callback that runs under a lock or in a transaction. A generator function is refused. */
export function checkWork(field: string, value: unknown, expected: string): asserts value {
  if (typeof value !== 'function') throw invalid(field, value, expected);
  refuseGenerator(field, value);
}

export function checkBoolean(field: string, value: unknown): boolean {
  if (typeof value === 'boolean') return value;
  throw invalid(field, value, 'true or false');
}

/** Validates an access token and trims the whitespace that files and environment variables often add. */
export function checkToken(value: unknown): string {
  const text = typeof value === 'string' ? value.trim() : '';
  if (/^[\x21-\x7e]+$/.test(text)) return text;
  const seems =
    typeof value === 'string' ? (text === '' ? 'empty' : 'text with spaces or other characters') : typeof value;
  throw invalid('token', seems, 'a string like hf_…, or a function that returns one');
}

/** Checks a time to live, against the server's bounds where they are known. */
export function checkTtl(
  value: unknown,
  bounds: { readonly minTtlMs: number; readonly maxTtlMs: number } | undefined,
): void {
  const { minTtlMs, maxTtlMs } = bounds ?? { minTtlMs: 1, maxTtlMs: MAX_TTL_MS };
  if (typeof value === 'number' && Number.isInteger(value) && value >= minTtlMs && value <= maxTtlMs) return;
  const whose = bounds === undefined ? '' : ', the bounds that --min-ttl and --max-ttl set at the server';
  const error = invalid('ttlMs', value, `an integer from ${minTtlMs} to ${maxTtlMs}${whose}`);
  if (bounds === undefined || typeof value !== 'number' || !(value > maxTtlMs)) throw error;
  const advice = 'Leases are extended automatically, so long work needs no long TTL: omit ttlMs';
  throw new InvalidArgumentError(`${error.message}. ${advice}`, error);
}

/** Validates a signal by shape, because test runners have their own `AbortSignal` class. */
export function checkSignal(value: unknown): AbortSignal | undefined {
  if (value === undefined || isSignal(value)) return value;
  throw invalid('signal', value, 'an AbortSignal');
}

function isSignal(value: unknown): value is AbortSignal {
  if (typeof value !== 'object' || value === null) return false;
  return 'aborted' in value && 'addEventListener' in value && typeof value.addEventListener === 'function';
}

/** Returns the signal's reason, or an `AbortError` if it has none. */
export function abortReason({ reason }: AbortSignal): unknown {
  return reason ?? new DOMException('This operation was aborted', 'AbortError');
}

/** Validates a signal, and throws its reason if it has aborted. */
export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal !== undefined && checkSignal(signal)?.aborted) throw abortReason(signal);
}

/** Builds the error for calling an internal constructor. */
export function internalConstructorError(what: string, source: string): InvalidArgumentError {
  return new InvalidArgumentError(`a ${what} cannot be made with new: it comes from ${source}`);
}

/** Builds an error that names the field, its value and what is allowed. */
export function invalid(field: string, value: unknown, limit: string, what = field): InvalidArgumentError {
  const shown = show(value);
  return new InvalidArgumentError(`${what} is ${shown}; it must be ${limit}`, {
    reason: 'FIELD_INVALID',
    field,
    value: shown,
    limit,
  });
}

/** Refuses a TTL passed to `extend`, as other lock libraries take one. */
export function refuseTtl([argument]: readonly unknown[]): void {
  if (typeof argument !== 'number' && !('ttlMs' in Object(argument))) return;
  throw invalid('ttlMs', argument, 'left out: extend restarts the ttlMs given to acquire', 'the argument of extend');
}

/** Refuses an event name other than `state`, because its listener would be called for every state. */
export function checkEvent(event: unknown): void {
  if (event !== 'state') throw invalid('event', event, "'state', with a listener that tests the state");
}

/** Formats a value for an error message, truncated and with secrets redacted. */
export function show(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(shortened(value));
  try {
    if (!IS_NODE) return shortened(JSON.stringify(value) ?? String(value));
    const { inspect } = process.getBuiltinModule('node:util');
    return shortened(inspect(value, { depth: 1, breakLength: Number.POSITIVE_INFINITY }));
  } catch {
    // Getters and custom inspectors may throw.
    return typeof value;
  }
}

function shortened(value: string): string {
  const text = value.replace(SECRET, '…');
  return text.length > MAX_SHOWN ? `${text.slice(0, MAX_SHOWN - 3)}...` : text;
}
