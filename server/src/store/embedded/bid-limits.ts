import { isLonger, type ResourceKey } from '../../core/names.js';
import type { Claim, Grantee } from '../../core/ports.js';

/** LMDB keys are at most 1,978 bytes; namespace and name are at most 256 each. */
const MAX_RESOURCE_BYTES = 1_024;
const MAX_TEXT_BYTES = 1_024;

/** Why an entry cannot be stored; `undefined` when it can. The core has checked before: this keeps one entry from failing its batch. */
export function problemOf(resource: ResourceKey, grantee: Grantee | undefined): string | undefined {
  if (resource.length === 0 || isLonger(resource, MAX_RESOURCE_BYTES)) {
    return `resource: ${Buffer.byteLength(resource)} bytes with its namespace, must be 1 to ${MAX_RESOURCE_BYTES}`;
  }
  if (grantee === undefined) return undefined;
  const { ttlMs, hash, leaseId, sessionId, clientName, value = '' } = grantee;
  return (
    textProblem('hash', hash) ??
    textProblem('leaseId', leaseId) ??
    textProblem('sessionId', sessionId) ??
    textProblem('clientName', clientName) ??
    textProblem('value', value) ??
    ttlProblem(ttlMs)
  );
}

/** The same for all that a bid names. */
export function problemOfClaims(bid: {
  readonly claims: readonly Claim[];
  readonly grantee: Grantee;
}): string | undefined {
  for (const { resource } of bid.claims) {
    const problem = problemOf(resource, bid.grantee);
    if (problem !== undefined) return problem;
  }
  return undefined;
}

function textProblem(field: string, text: string): string | undefined {
  if (!isLonger(text, MAX_TEXT_BYTES)) return undefined;
  return `${field}: ${Buffer.byteLength(text)} bytes, must be at most ${MAX_TEXT_BYTES}`;
}

export function ttlProblem(ttlMs: number): string | undefined {
  return Number.isFinite(ttlMs) && ttlMs > 0 ? undefined : `ttlMs: ${ttlMs}, must be a positive number of milliseconds`;
}
