import type { Grantee } from '../../../core/ports/index.js';
import { coverMs, type ExpiryRule } from '../../../core/storage/expiry-rule.js';
import { holderText } from '../../../core/storage/holder-text.js';
import { type Compaction, plainArray, textArray, uncompacted } from '../sql-call.js';

/**
 * Encodes grantees (the new holders of leases) as array parameters of a SQL function, one array per field. `compact`
 * applies to columns whose values are often all equal.
 */
export function granteeColumns(grantees: readonly Grantee[], terms: ExpiryRule, compact: Compaction = uncompacted) {
  return {
    hashes: plainArray(grantees.map(({ hash }) => hash)),
    /** The parameters from `lease_ids` to `covers`, which are the TTLs plus the allowance for clock drift. */
    rest: [
      textArray(grantees.map(({ leaseId }) => leaseId)),
      textArray(compact(grantees.map(({ sessionId }) => sessionId))),
      textArray(compact(grantees.map(holderText))),
      plainArray(compact(grantees.map(({ ttlMs }) => ttlMs))),
      plainArray(compact(grantees.map(({ ttlMs }) => coverMs(ttlMs, terms)))),
    ],
  };
}
