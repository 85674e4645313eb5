import { type Edit, lines, type Mutant } from '../mutant.js';

const DEFERRED_LOG = 'server/src/store/embedded/log/deferred-log.ts';
const WITHOUT_PAUSE: Edit = {
  file: 'server/src/store/embedded/embedded-store.ts',
  original: 'paused ?? entryProblem(request)',
  replacement: 'entryProblem(request)',
};

/** A mutant of `--defer-flush`. */
function deferring(id: string, title: string, edit: Edit, more: Omit<Mutant, 'id' | 'title' | 'edits'>): Mutant {
  const tests = ['test/unit/server/store/embedded/deferred-flush.test.ts'];
  return { id, title: `${title} (--defer-flush)`, edits: [edit], tests, ...more };
}

/** A mutant of what a restart keeps. The file is below `server/src`. */
function restarting(id: string, title: string, file: string, edit: readonly [string, string], test: string): Mutant {
  const [original, replacement] = edit;
  const edits = [{ file: `server/src/${file}.ts`, original, replacement }];
  return { id, title: `${title} (embedded)`, edits, tests: ['test/unit/server/core/sessions/restart.test.ts'], test };
}

/** Mutants of the embedded store. */
export const EMBEDDED_MUTANTS: readonly Mutant[] = [
  {
    id: 'embedded-expired-readers',
    title: 'expired readers leave the log with their shared slot (embedded)',
    edits: [
      {
        file: 'server/src/store/embedded/leases/rows.ts',
        original: 'if (kept === leases) return;',
        replacement: 'if (leases.size >= 0) return;',
      },
    ],
    test: 'does not bring back an expired reader beside the writer that followed it (S1)',
  },
  {
    id: 'hand-off-before-commit',
    title: 'a hand-off is durable before it is acknowledged (embedded)',
    edits: [
      {
        file: 'server/src/store/embedded/leases/lease-table.ts',
        original: 'wanted: false }, durableAfter: commit',
        replacement: 'wanted: false }, durableAfter: 0',
      },
    ],
    test: 'commits before handing off (S1)',
  },
  restarting(
    'late-open',
    'a restart frees no stored lease that its client does not list',
    'core/sessions/sessions',
    [
      'if (!frame.resume) this.leaseEnds.releaseAll(session);',
      'for (const lease of earlier?.leases ?? []) this.leaseEnds.freeStored({ ...lease, hashes: [lease.hash] });',
    ],
    'is not freed by an abandoned attempt to connect that arrives late (S1)',
  ),
  restarting(
    'revocation-on-disk',
    'a revocation outlasts a restart',
    'store/embedded/leases/lease-table',
    ['{ ...row, isSealed: true }', 'row'],
    'of a lock without its holder is confirmed only once it outlasts a crash (S4)',
  ),
  restarting(
    'lowered-max-hold',
    'a lower --max-hold shortens no stored lease',
    'core/unary/key-extensions',
    ['Math.min(this.#leftMs(found), ownHoldLeftMs)', '0'],
    'lasts as long as its caller was first told, with 1000 ms (S3)',
  ),
  restarting(
    'lowered-max-hold-restored',
    'a lower --max-hold shortens no restored lease',
    'core/unary/key-extensions',
    ['this.#isShared ? GONE : this.#ownRemainderOf(owner)', 'GONE'],
    'lasts as long as its caller was first told, with 3000 ms (S3)',
  ),
  restarting(
    'unknown-holder-shown',
    'no search finds a possible holder',
    'store/embedded/leases/unknown-holder',
    ['  return record;', '  return first;'],
    "is not freed by an earlier holder's minimum hold, by releases or by waiters (S1)",
  ),
  {
    id: 'embedded-shared',
    title: 'readers exclude a writer (embedded)',
    edits: [
      {
        file: 'server/src/store/embedded/leases/lease-table.ts',
        original: "else if (claim.mode !== 'shared' || row.kind !== 'shared') return",
        replacement: "else if (row.kind !== 'shared') return",
      },
    ],
    tests: ['test/stores/contract/embedded.test.ts'],
    test: 'coexist with each other, but never with an exclusive claim (S1)',
  },
  {
    id: 'commit-before-answer',
    title: 'a grant is durable before it is acknowledged (embedded)',
    edits: [
      {
        file: 'server/src/store/embedded/log/group-commit.ts',
        original: 'if (this.isDurable(commit)) return Promise.resolve();',
        replacement: lines('this.schedule();', '    if (commit > 0) return Promise.resolve();'),
      },
      {
        file: 'server/src/store/embedded/log/group-commit.ts',
        original: 'return commit <= this.#durable;',
        replacement: 'return commit > 0;',
      },
    ],
    test: 'locks the resource immediately, but sends the grant only when it is durable',
  },
  {
    id: 'lapse-before-grant',
    title: 'a lease has expired in the store before the next is granted (embedded)',
    edits: [
      {
        file: 'server/src/store/embedded/leases/lease-table.ts',
        original: 'row === undefined || this.#rows.isExpired(row)) continue;',
        replacement: 'row === undefined || this.clock.nowMs() >= row.expiresAtMs - 500) continue;',
      },
    ],
    test: "blocks the resource for its holder's TTL, and no longer (L3)",
  },
  {
    id: 'token-floor',
    title: 'tokens continue above the greatest one on disk (embedded)',
    edits: [
      {
        file: 'server/src/store/embedded/leases/lease-table.ts',
        original: 'new TokenSource(clock, contents.lastToken)',
        replacement: 'new TokenSource(clock, 0n)',
      },
    ],
    test: 'continues above the token of a lease that has ended (S2)',
  },
  {
    id: 'directory-unlocked',
    title: 'only one server opens a data directory (embedded)',
    edits: [
      {
        file: 'server/src/store/embedded/directory/directory-lock.ts',
        original: 'await lock.#take(clock, leavesFiles);',
        replacement: '',
      },
    ],
    tests: ['test/stores/embedded/embedded-directory.test.ts'],
    test: 'is locked by one process until it exits for any reason (G2)',
  },
  deferring('deferred-pause', 'nothing is granted for the longest TTL after a crash', WITHOUT_PAUSE, {
    test: 'ends all leases after a crash and pauses without the option (S1, S4)',
  }),
  deferring('deferred-pause-simulated', 'the simulation notices a grant during the pause', WITHOUT_PAUSE, {
    tests: ['test/simulation/deferring.test.ts'],
  }),
  deferring(
    'deferred-limits-first',
    'the limits are flushed before a grant relies on them',
    {
      file: DEFERRED_LOG,
      original: 'while (this.#failure === undefined && !this.#isWithinLimits(0n)) await this.#flushLimits();',
      replacement: '',
    },
    { test: 'flushes the limits before the first grant of each start (S1)' },
  ),
  deferring(
    'deferred-longer-ttl',
    'a longer TTL is flushed before it is granted',
    { file: DEFERRED_LOG, original: 'this.#longestTtlMs <= longestTtlMs && ', replacement: '' },
    { test: 'flushes a longer TTL before it grants it (S1)' },
  ),
  deferring(
    'deferred-ceiling',
    'the stored token is a ceiling',
    { file: DEFERRED_LOG, original: 'lastToken: limits.tokenCeiling,', replacement: 'lastToken: this.#lastToken,' },
    {
      test: 'continues above every token after a crash that sets the clock back (S2)',
    },
  ),
  deferring(
    'deferred-stale-leases',
    'no stored lease survives a crash',
    { file: DEFERRED_LOG, original: '{ ...this.#deletions,', replacement: '{ changes: [], sessions: [],' },
    { test: 'ends all leases after a crash and pauses with the option (S1, S4)' },
  ),
  deferring(
    'deferred-stop-in-pause',
    'a clean stop does not end a pause',
    { file: DEFERRED_LOG, original: 'if (this.#flushed === undefined) return;', replacement: '' },
    { test: 'begins the pause again after a clean stop or a crash within it (S1)' },
  ),
  deferring(
    'deferred-format',
    'released servers refuse a directory that lacks leases',
    {
      file: 'server/src/store/embedded/lmdb/lmdb-log.ts',
      original: 'void this.db.put(FORMAT_KEY, Buffer.from(this.#isIncomplete ? INCOMPLETE_FORMAT : FORMAT));',
      replacement: '',
    },
    {
      tests: ['test/stores/embedded/embedded-deleted.test.ts'],
      test: 'is rewritten with its pause before the next grant with --defer-flush (S1)',
    },
  ),
  {
    id: 'copy-confirms-unary',
    title: 'a copy of the data directory confirms no unary lock',
    edits: [
      {
        file: 'server/src/store/embedded/lmdb/lmdb-log.ts',
        original: 'await this.#deleteSessions();',
        replacement: ';',
      },
    ],
    test: 'keeps the leases of a copy from their lock keys (S1)',
  },
];
