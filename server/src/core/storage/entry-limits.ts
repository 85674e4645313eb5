import type { Hash, ResourceKey } from '../names.js';
import type { Claim, Grantee } from '../ports/index.js';

/** The highest value of `--max-name-bytes`. */
export const MAX_NAME_BYTES = 1_024;
/**
 * The longest name, a 256-byte namespace, and 64 bytes for separators and semaphore suffixes. This fits into an LMDB
 * key (1,978 bytes) and a PostgreSQL index entry (2,704 bytes).
 */
export const MAX_RESOURCE_BYTES = MAX_NAME_BYTES + 256 + 64;
const MAX_TEXT_BYTES = 1_024;
const HASH_DIGITS = 32;
/** 1 for the code of each hexadecimal digit. */
const IS_DIGIT = Uint8Array.from({ length: 128 }, (_, code) => Number(/[0-9a-f]/.test(String.fromCharCode(code))));

/**
 * Returns why a request cannot be stored, if it cannot. The core has already validated requests; stores check again so
 * that one invalid entry cannot fail a whole batch.
 */
export function entryProblem(entry: {
  readonly claims: readonly Claim[];
  readonly grantee: Grantee;
}): string | undefined {
  return resourcesProblem(entry.claims.map(({ resource }) => resource)) ?? granteeProblem(entry.grantee);
}

export function resourcesProblem(resources: readonly ResourceKey[]): string | undefined {
  for (const resource of resources) {
    // The first zero byte separates the namespace from the name, so only a second one is an error.
    const hasZero = resource.includes('\u0000', resource.indexOf('\u0000') + 1);
    if (resource.length === 0 || isLonger(resource, MAX_RESOURCE_BYTES) || hasZero) {
      return `resource: ${Buffer.byteLength(resource)} bytes with its namespace, must be 1 to ${MAX_RESOURCE_BYTES} and without a zero byte`;
    }
  }
  return undefined;
}

export function granteeProblem({
  hash,
  leaseId,
  sessionId,
  clientName,
  ttlMs,
  value = '',
}: Grantee): string | undefined {
  return (
    hashesProblem([hash]) ??
    textProblem('leaseId', leaseId) ??
    textProblem('sessionId', sessionId) ??
    textProblem('clientName', clientName) ??
    textProblem('value', value) ??
    ttlProblem(ttlMs)
  );
}

export function hashesProblem(hashes: readonly Hash[]): string | undefined {
  return hashes.every(isHash) ? undefined : 'hash: must be 32 hexadecimal digits';
}

export function ttlProblem(ttlMs: number): string | undefined {
  return Number.isFinite(ttlMs) && ttlMs > 0 ? undefined : `ttlMs: ${ttlMs}, must be a positive number of milliseconds`;
}

function textProblem(field: string, text: string): string | undefined {
  if (isLonger(text, MAX_TEXT_BYTES)) {
    return `${field}: ${Buffer.byteLength(text)} bytes, must be at most ${MAX_TEXT_BYTES}`;
  }
  return text.includes('\u0000') ? `${field}: contains a zero byte` : undefined;
}

/** Uses a lookup table, because a regular expression causes branch mispredictions on random hexadecimal digits. */
function isHash(text: string): boolean {
  let digits = 0;
  for (let at = 0; at < text.length; at += 1) digits += IS_DIGIT[text.charCodeAt(at)] ?? 0;
  return digits === HASH_DIGITS && text.length === HASH_DIGITS;
}

/** Whether the text exceeds `maxBytes` in UTF-8. Skips counting for short texts: a code unit takes at most 3 bytes. */
export function isLonger(text: string, maxBytes: number): boolean {
  return text.length * 3 > maxBytes && Buffer.byteLength(text) > maxBytes;
}
