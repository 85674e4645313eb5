import { type Hash, isLonger, type ResourceKey } from '../../core/names.js';
import type { Grantee } from '../../core/ports.js';

/** An index entry of PostgreSQL takes at most 2,704 bytes. */
const MAX_RESOURCE_BYTES = 1_024;
const MAX_TEXT_BYTES = 1_024;
const HASH_DIGITS = 32;
/** 1 for the code of each hexadecimal digit. */
const IS_DIGIT = Uint8Array.from({ length: 128 }, (_, code) => Number(/[0-9a-f]/.test(String.fromCharCode(code))));

/** Why an entry cannot be stored; the core has checked before: this keeps one entry from failing its batch. */
export function resourcesProblem(resources: readonly ResourceKey[]): string | undefined {
  for (const resource of resources) {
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

/** By table: a regular expression branches on digit or letter, which no processor foresees in a hash. */
function isHash(text: string): boolean {
  let digits = 0;
  for (let at = 0; at < text.length; at += 1) digits += IS_DIGIT[text.charCodeAt(at)] ?? 0;
  return digits === HASH_DIGITS && text.length === HASH_DIGITS;
}
