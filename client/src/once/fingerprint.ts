import canonicalize from 'canonicalize';
import { isSequencer } from '../arguments/sequencer.js';
import { invalid } from '../arguments/validation.js';
import { digest } from './json-digest.js';
import { type JsonNode, JsonSnapshot } from './json-snapshot.js';

const MAX_BYTES = 2_048;
/**
 * The two formats of a fingerprint. A stored fingerprint has no version field, so the length of its hashes shows which
 * format it has.
 *
 * - `original` is what client version 0.2.0 computes. A request gets it whenever the hashes are the same as there, so
 *   that the records of all versions match.
 * - `extended` is for the other requests: those with binary data that is hashed as bytes, and those of which 0.2.0
 *   hashed another part. Such a request still matches its record from 0.2.0; see `originalText`.
 */
const HASH_LENGTH = { original: 22, extended: 24 } as const;
type Format = keyof typeof HASH_LENGTH;
/** The original format hashes a typed array as an object with a property per element. Longer ones cannot afford it. */
const MAX_ENUMERATED = 4_096;

/** Returns the values of a property that mean the same as its absence. */
export type DefaultsOf = (name: string) => readonly unknown[];

/**
 * Identifies a request by hashes of its canonical JSON, so that `Client.once` can refuse an idempotency key that is
 * reused for another request. An object gets one hash per property, so that an error can name the properties that
 * differ without revealing their values.
 */
export class Fingerprint {
  readonly text: string;
  /** Returns what 0.2.0 hashed for this request. Set only if `text` has the extended format. */
  readonly #originalValue: (() => unknown) | undefined;
  /** The properties that hold a sequencer. They are not compared, because a retry may come under a new lease. */
  readonly #sequencers: readonly string[];

  /** `originalValue` returns what 0.2.0 hashed for this request, if that was not `value`. */
  constructor(
    value: unknown,
    originalValue?: () => unknown,
    private readonly defaultsOf: DefaultsOf = () => [],
  ) {
    try {
      const { root, hasHashedBytes } = new JsonSnapshot(value, MAX_ENUMERATED);
      this.#originalValue = originalValue ?? (hasHashedBytes ? () => value : undefined);
      this.text = value === undefined ? '' : textOf(root, this.#originalValue ? 'extended' : 'original');
      this.#sequencers = root instanceof Map ? [...root.keys()].filter((name) => holdsSequencer(root.get(name))) : [];
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      throw invalid('fingerprint', value, `JSON or bytes, such as { to: "accounts/7", cents: 500 }, but ${reason}`);
    }
  }

  matches(stored: string): boolean {
    if (stored === this.text) return true;
    // Fingerprints that consist of a single hash differ in no property.
    if (differences(stored, this.text).length > 0 && this.conflicts(stored).length === 0) return true;
    if (this.#originalValue === undefined || formatOf(stored) !== 'original') return false;
    return stored === originalText(this.#originalValue);
  }

  /** Lists the properties that make this another request than the stored one. */
  conflicts(stored: string): readonly string[] {
    const sides = [membersOf(stored), membersOf(this.text)];
    return differences(stored, this.text).filter((name) => {
      if (this.#sequencers.includes(name)) return false;
      const [hash, another] = sides.flatMap((side) => side?.get(name) ?? []);
      return another !== undefined || !this.defaultsOf(name).some((value) => hash?.startsWith(hashOf(value)));
    });
  }
}

function holdsSequencer(node: JsonNode | undefined): boolean {
  return typeof node === 'string' && isSequencer(node.slice(1, -1));
}

/** Returns the part of a property's hash that both formats share. */
function hashOf(value: unknown): string {
  return digest(new JsonSnapshot(value, MAX_ENUMERATED).root).slice(0, HASH_LENGTH.original);
}

function formatOf(fingerprint: string): Format {
  const [firstHash = fingerprint] = membersOf(fingerprint)?.values() ?? [];
  return firstHash.length === HASH_LENGTH.original ? 'original' : 'extended';
}

/** Computes a fingerprint as 0.2.0 did, however large its typed arrays are. Returns `undefined` if that fails. */
function originalText(value: () => unknown): string | undefined {
  try {
    return textOf(new JsonSnapshot(value(), Number.POSITIVE_INFINITY).root, 'original');
  } catch {
    return undefined;
  }
}

/** Lists the properties in which two fingerprints of objects differ. */
export function differences(one: string, other: string): readonly string[] {
  const [first, second] = [membersOf(one), membersOf(other)];
  if (first === undefined || second === undefined) return [];
  const names = [...new Set([...first.keys(), ...second.keys()])];
  // The formats may differ, so only the shorter length is compared.
  const { original } = HASH_LENGTH;
  return names.filter((name) => first.get(name)?.slice(0, original) !== second.get(name)?.slice(0, original));
}

function membersOf(fingerprint: string): ReadonlyMap<string, string> | undefined {
  try {
    const entries = fingerprint.startsWith('{') ? Object.entries(JSON.parse(fingerprint)) : undefined;
    return entries && new Map(entries.map(([name, member]) => [name, String(member)]));
  } catch {
    // Clients in other languages may store any text.
    return undefined;
  }
}

/** Returns one hash per property as a JSON object if that fits into `MAX_BYTES`, and otherwise a single hash. */
function textOf(root: JsonNode, format: Format): string {
  const hashLength = HASH_LENGTH[format];
  if (root instanceof Map && root.size * hashLength < MAX_BYTES) {
    const members = [...root].map(([name, node]) => [name, digest(node).slice(0, hashLength)]);
    const text = canonicalize(Object.fromEntries(members)) ?? '';
    if (Buffer.byteLength(text) <= MAX_BYTES) return text;
  }
  return digest(root).slice(0, hashLength);
}
