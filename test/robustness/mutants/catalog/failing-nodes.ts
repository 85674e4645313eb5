import { lines, type Mutant } from '../mutant.js';

/** Mutants of the safeguards against Redis nodes that hang, lose data, run out of memory or get a late request. */
export const FAILING_NODES_MUTANTS: readonly Mutant[] = [
  {
    id: 'vote-deadline',
    title: 'a round waits for a node no longer than the node deadline',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/round.ts',
        original: 'deadline = replyTimeout(clock, deadlineMs, () => {',
        replacement: 'deadline = replyTimeout(clock, 1_000 * deadlineMs, () => {',
      },
    ],
    test: 'is never delayed twice by a node that hangs (L6)',
  },
  {
    id: 'bootstrap-wait',
    title: 'a cluster that has lost most of its data waits until every lease has expired',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/bootstrap.ts',
        original: 'quarantineMs({ ...settings, windowMs }, greatestTtlMs)',
        replacement: '0',
      },
    ],
    test: 'recovers after all nodes restart empty, once all answer and their leases have expired',
  },
  {
    id: 'repair-lost-copy',
    title: 'an extension restores the lease on a node that has lost it',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/extend-call.ts',
        original: '    if (this.params.lease.over) return;',
        replacement: '    if (this.params.ttlMs > 0) return;',
      },
    ],
    test: 'repairs a lost copy with the same token, after a quorum has confirmed the lease',
  },
  {
    id: 'eviction-policy',
    title: 'a node that may evict keys is not used',
    edits: [
      {
        file: 'server/src/store/redlock/node/node-info.ts',
        original: 'if (policy !== POLICY) {',
        replacement: "if (policy === 'none at all') {",
      },
    ],
    tests: ['test/unit/server/store/redlock/node/node-parts.test.ts'],
    test: 'is rejected: has the eviction policy allkeys-lru; it must be noeviction',
  },
  {
    id: 'token-from-node-time',
    title: 'a token follows the clocks of the nodes, not that of the server',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/clocks/token-source.ts',
        original: 'Math.max(this.#last + 1, Math.floor(medianUs), above + 1)',
        replacement: 'Math.max(this.#last + 1, Date.now() * 1_000, above + 1)',
      },
    ],
    test: 'follow the nodes’ time, and still increase if it stops or goes back slightly',
  },
  {
    id: 'extend-without-memory-script',
    title: 'an extension needs no free memory (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/extend.lua',
        original: lines("    current = pcall('PEXPIRE', key, px, 'GT')", "    if type(current) == 'number' then"),
        replacement: lines("    current = pcall('SET', key, value, 'XX', 'PX', px)", '    if current.ok then'),
      },
    ],
    test: 'refuses grants cleanly when out of memory, but still extends, adopts, releases and writes tombstones',
  },
  {
    id: 'adopt-owner-script',
    title: 'an adoption swaps only a value that it presents (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/adopt.lua',
        original:
          'if current ~= value and not among(current, presented) then return isMask(current) and MASKED or LOST end',
        replacement: '',
      },
    ],
    test: 'answers lost if another value is stored, and missing if none is',
  },
];
