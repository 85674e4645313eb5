import type { ExtendAnswer, ExtendBid } from '../../../core/ports.js';
import { hashesProblem, resourcesProblem, ttlProblem } from '../bid-limits.js';
import { resourceColumns } from '../claimed-resources.js';
import { callForMany, inFull, plainArray, shortened } from '../sql-call.js';
import { coverMs } from '../terms.js';
import { SHORT_RETRY_MS, type Verb } from '../verb.js';

export const extendVerb = (name: 'extend' | 'extend_shared' = 'extend'): Verb<ExtendBid, ExtendAnswer> => ({
  resources: ({ resource }) => [resource],
  problem: ({ resource, hash, ttlMs }) => resourcesProblem([resource]) ?? hashesProblem([hash]) ?? ttlProblem(ttlMs),
  call: (bids, caller) => {
    const written = name === 'extend' ? shortened : inFull;
    return callForMany(
      name,
      [
        ...resourceColumns(
          bids.map(({ resource }) => resource),
          written,
        ),
        plainArray(bids.map(({ hash }) => hash)),
        plainArray(bids.map(({ token }) => token)),
        plainArray(written(bids.map(({ ttlMs }) => coverMs(ttlMs, caller)))),
      ],
      'outcome',
      'outcome desc',
    );
  },
  answer: ([, outcome]) => (outcome === 'renewed' ? 'renewed' : 'lost'),
  busyPausesMs: SHORT_RETRY_MS,
  busy: () => 'unknown',
  failed: () => 'unknown',
});
