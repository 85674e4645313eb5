import type { LeaseId, SessionId } from '../../../../core/names.js';
import type { Grantee } from '../../../../core/ports/index.js';
import type { HolderDetails } from '../../../../core/ports/inspection.js';
import { holderText, readHolderText } from '../../../../core/storage/holder-text.js';

/**
 * Encodes what the Redis nodes store about a lease's holder. `holderText` packs the client's name, the lock's settings
 * and its published value into one string. The format is persisted: only append fields.
 */
export function encodeMetadata(grantee: Grantee): string {
  return JSON.stringify([grantee.leaseId, grantee.sessionId, grantee.ttlMs, holderText(grantee)]);
}

/** Returns `undefined` for missing or malformed metadata. */
export function decodeMetadata(text: string): HolderDetails | undefined {
  const [leaseId, sessionId, ttlMs, holder] = parseArray(text);
  if (typeof leaseId !== 'string' || typeof sessionId !== 'string') return undefined;
  if (typeof ttlMs !== 'number' || typeof holder !== 'string') return undefined;
  return { leaseId: leaseId as LeaseId, sessionId: sessionId as SessionId, ttlMs, ...readHolderText(holder) };
}

function parseArray(text: string): readonly unknown[] {
  try {
    return text.startsWith('[') ? (JSON.parse(text) as unknown[]) : [];
  } catch {
    return [];
  }
}
