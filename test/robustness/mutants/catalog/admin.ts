import type { Mutant } from '../mutant.js';

const REVOKER = 'server/src/handlers/admin/revoker.ts';
const COMMON = { tests: ['test/unit/server/handlers/admin/replicas.test.ts'] };

/** Mutants of the admin handlers. */
export const ADMIN_MUTANTS: readonly Mutant[] = [
  {
    ...COMMON,
    id: 'revoke-greatest-token',
    title: 'the guard token is above every revoked holder',
    edits: [{ file: REVOKER, original: 'holders.at(-1)', replacement: 'holders.at(0)' }],
    test: 'revoke readers and permits at every replica, with a guard token above all of them',
  },
  {
    ...COMMON,
    id: 'revoke-spares-successor',
    title: 'a revocation does not end a later lease',
    edits: [{ file: REVOKER, original: 'targets.has(identify(record))', replacement: 'targets.size > 0 && record' }],
    test: 'leave the successor of a revoked lease alone',
  },
  {
    ...COMMON,
    id: 'revoke-named-lease',
    title: 'a revocation that names a lease ends no other',
    edits: [{ file: REVOKER, original: 'isNamed(record, leaseId, token)', replacement: "isNamed(record, '', 0n)" }],
    test: 'refuse to revoke a named lease that has passed the lock on',
  },
  {
    ...COMMON,
    id: 'revoke-one-reader',
    title: 'the notice for one reader does not cover older readers',
    edits: [{ file: REVOKER, original: 'announce(open, now, sparesOthers)', replacement: 'announce(open, now)' }],
    test: 'revoke one reader, and spare the older and the newer ones',
  },
  {
    tests: ['test/unit/server/handlers/admin/timed-out-waits.test.ts'],
    id: 'outage-first-start',
    title: 'a first start is no outage',
    edits: [
      {
        file: 'server/src/core/diagnostics/outage-history.ts',
        original: 'if (!this.#hasWorked) return;',
        replacement: '',
      },
    ],
    test: 'reports neither a first start nor a short pause',
  },
  {
    tests: ['test/unit/server/handlers/admin/timed-out-waits.test.ts'],
    id: 'outage-replaces-waits',
    title: 'waits that time out in an outage are not blamed on their locks',
    edits: [
      {
        file: 'server/src/core/diagnostics/recent-problems.ts',
        original: 'if (this.storeOutages.isOngoing)',
        replacement: 'if (false)',
      },
    ],
    test: 'reports its cause and length for ten minutes, instead of the waits in it',
  },
];
