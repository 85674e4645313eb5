import type { ExtendAnswer, ExtendEntry } from '../../../core/ports/index.js';
import { hashesProblem, resourcesProblem, ttlProblem } from '../../../core/storage/entry-limits.js';
import { coverMs } from '../../../core/storage/expiry-rule.js';
import { callOf, compacted, plainArray, uncompacted } from '../sql-call.js';
import { resourceColumns, tokenColumn } from './claimed-resources.js';
import { inTime, type Operation, SHORT_RETRY_MS } from './operation.js';

/** Puts `renewed` first. */
const GROUPING = { columns: 'outcome', order: 'outcome desc' };

/**
 * Extends exclusive leases, or read locks with `extend_shared`, by calling the SQL function of that name. A lease is
 * `renewed` if its row is unexpired and has the request's secret hash and token, and otherwise `lost`. If another
 * transaction keeps the row locked (`busy`) or the call fails, the answer is `unknown`, which does not end the lease.
 */
export const extendOperation = (name: 'extend' | 'extend_shared' = 'extend'): Operation<ExtendEntry, ExtendAnswer> => ({
  // A slow database answers only a few calls before leases expire, and those must carry all extensions.
  maxBatch: 1_024,
  resources: ({ resource }) => [resource],
  problem: ({ resource, hash, ttlMs }) => resourcesProblem([resource]) ?? hashesProblem([hash]) ?? ttlProblem(ttlMs),
  call: (requests, caller) => {
    // `compacted` sends one value for a column of equal values, which only the SQL function `extend` understands.
    const compact = name === 'extend' ? compacted : uncompacted;
    const resources = requests.map(({ resource }) => resource);
    const values = [
      ...resourceColumns(resources, compact),
      plainArray(requests.map(({ hash }) => hash)),
      tokenColumn(requests.map(({ token }) => token)),
      // `coverMs` adds the allowance for clock error.
      plainArray(compact(requests.map(({ ttlMs }) => coverMs(ttlMs, caller)))),
    ];
    return callOf(name, values, { grouping: GROUPING, where: inTime(caller) });
  },
  answer: ([, outcome]) => (outcome === 'renewed' ? 'renewed' : 'lost'),
  busyPausesMs: SHORT_RETRY_MS,
  busy: () => 'unknown',
  failed: () => 'unknown',
});
