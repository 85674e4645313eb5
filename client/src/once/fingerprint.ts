import { hash as digest } from 'node:crypto';
import canonicalize from 'canonicalize';
import { invalid } from '../options.js';
import { toJson } from './as-json.js';

const MAX_BYTES = 2_048;

/**
 * What a JSON value is recognised by, whatever the order of its keys. Of an object it has a hash for each member, so that it can be said
 * which of them differ, though not from what.
 */
export function fingerprintOf(value: unknown): string {
  if (value === undefined) return '';
  const plain = plainValue(value);
  if (isObject(plain)) {
    const members = Object.entries(plain).map(([name, member]) => [name, hash(member)]);
    const text = canonicalize(Object.fromEntries(members)) ?? '';
    if (Buffer.byteLength(text) <= MAX_BYTES) return text;
  }
  return hash(plain);
}

/** The members in which two fingerprints differ, as far as they have any. */
export function differences(one: string, other: string): readonly string[] {
  const [first, second] = [membersOf(one), membersOf(other)];
  if (first === undefined || second === undefined) return [];
  return [...new Set([...first.keys(), ...second.keys()])].filter((name) => first.get(name) !== second.get(name));
}

function membersOf(fingerprint: string): ReadonlyMap<string, unknown> | undefined {
  return fingerprint.startsWith('{') ? new Map(Object.entries(JSON.parse(fingerprint))) : undefined;
}

function plainValue(value: unknown): unknown {
  try {
    return JSON.parse(toJson(value) ?? 'null');
  } catch {
    throw invalid('fingerprint', value, 'a JSON value, such as { to: "accounts/7", cents: 500 }');
  }
}

function hash(value: unknown): string {
  return digest('sha256', canonicalize(value) ?? '', 'base64url').slice(0, 22);
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
