import type { Mutant } from '../mutant.js';

/** For each sweep of schedules, the mutants that it must find, although it has no scenario for them. */
const FOUND: Readonly<Record<string, readonly string[]>> = {
  'one fault in the advisory scope': ['advisory-undo-hash'],
  'a reset, with clients that arrive during a release': ['hand-off-owner-script'],
  'a reset and two more faults': ['own-grant-replaced'],
  'two late messages, without notifications': ['postgres-hand-off-replay'],
  'a restart during the minimum hold of a lease that has expired': ['late-open'],
  'a move that a failover undoes': ['undone-move'],
  'a new primary or key template': ['postgres-old-primary', 'old-key-template'],
  'a changed TTL or clock, and another event': ['postgres-forget'],
  'a new primary or key template, and a late message': ['postgres-unlimited-extension'],
  'a lossy failover while a client is away': ['pause-adoption'],
  'a connection that ends under a holder': ['postgres-ended-session'],
  'a clock that jumps ahead and back': ['postgres-corrected-clock'],
  'a new server and a late login, beside an old primary': ['postgres-new-server'],
  'tick: a rival, and one fault': ['owed-tick-refusal'],
  'tick: a function that outlasts its lease': ['owed-tick-unknown'],
  'tick: a lease that ends during a takeover': ['owed-tick-takeover-kept', 'owed-tick-withdrawn-takeover'],
  'tick: a close, and a late message': ['owed-tick-close'],
  'the procedure replace-most-running': ['replaced-in-use'],
  'the procedure grow-with-used': ['record-unread', 'record-unrelated'],
  'the procedure restart-after-a-week': ['greatest-ttl-script'],
  'the procedure wrong-addresses': ['record-left-early'],
};

const ONCE = 'client/src/once/once.ts';
const TESTS = ['test/sweep/schedules.test.ts', 'test/sweep/redis-procedures.test.ts'];

/** The mutants that are listed with no other test. */
const OWN: readonly Mutant[] = [
  {
    id: 'sweep-postgres-slow-extension',
    title: 'a late extension is not refused before its deadline',
    edits: [
      {
        file: 'server/src/store/postgres/postgres-store.ts',
        original: 'nowMs + this.options.callDeadlineMs',
        replacement: 'nowMs + allowanceMs',
      },
    ],
    tests: TESTS,
    test: 'a slow path to the database',
  },
  {
    id: 'sweep-extension-from-call',
    title: 'the validity of an extension counts from the call to the store',
    edits: [
      {
        file: 'server/src/core/leases/extensions.ts',
        original: '#recordRenewal(request, anchor, calledAtMs)',
        replacement: '#recordRenewal(request, anchor, this.ctx.nowMs())',
      },
    ],
    tests: TESTS,
    test: 'a late message, with a session that extends',
  },
  {
    id: 'sweep-last-reader-script',
    title: 'the key of a read lock lasts as long as its last reader (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/lib/readers.lua',
        original: "'ZREVRANGEBYLEX', index, '(f', '[e'",
        replacement: "'ZRANGEBYLEX', index, '[e', '(f'",
      },
    ],
    tests: TESTS,
    test: 'mixed clients',
  },
  {
    id: 'sweep-once-result',
    title: 'a replay has the recorded result',
    edits: [{ file: 'client/src/once/server-records.ts', original: 'intent.result ?? ', replacement: '' }],
    tests: TESTS,
    test: 'once: a rival, and a payer that loses its lease',
  },
  {
    id: 'sweep-once-overtaken',
    title: 'an attempt that was overtaken answers with the result of the winner',
    edits: [{ file: ONCE, original: 'return isRecorded ?', replacement: 'return true ?' }],
    tests: TESTS,
    test: 'once: a rival, and a payer that loses its lease',
  },
  {
    id: 'sweep-once-overtaken-failure',
    title: 'a final error counts only if it was recorded',
    edits: [{ file: ONCE, original: 'if (!isRecorded) return', replacement: 'if (false) return' }],
    tests: TESTS,
    test: 'once: a rival, and a payer that loses its lease',
  },
  {
    id: 'sweep-once-lost-takeover',
    title: 'a takeover that has lost its lease keeps the record',
    edits: [{ file: ONCE, original: 'if (isFirstAttempt && ', replacement: 'if (' }],
    tests: TESTS,
    test: 'once: a lease that ends during a takeover',
  },
  {
    id: 'sweep-once-lost-lease',
    title: 'work does not start after the loss of its lease',
    edits: [{ file: ONCE, original: 'grant.\n      lease.assertHeld();', replacement: 'grant.' }],
    tests: TESTS,
    test: 'once: a lease that ends during a takeover',
  },
];

/** Repeats those mutants with the sweep as their test, so that a sweep that has gone blind is noticed. */
export function withSweepMutants(mutants: readonly Mutant[]): readonly Mutant[] {
  const repeated = Object.entries(FOUND).flatMap(([test, ids]) =>
    ids.map((id) => {
      const mutant = mutants.find((each) => each.id === id);
      if (mutant === undefined) throw new RangeError(`unknown mutant: ${id}`);
      const { edits, title } = mutant;
      return { id: `sweep-${id}`, title, edits, tests: TESTS, test };
    }),
  );
  return [...mutants, ...repeated, ...OWN];
}
