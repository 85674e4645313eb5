import type { Mutant } from '../mutant.js';

const COPIER = 'coordinator/copy/copier.ts';
const COPY = 'coordinator/copy/node-copy.ts';
const MASKS = 'coordinator/copy/masks.ts';
const LUA = 'node/scripts/lua';
const SCRIPT = `${LUA}/copy.lua`;
const REPAIRS = 'coordinator/repair-queue.ts';
const PACER = 'coordinator/members/step-pacer.ts';

const SCRIPT_TESTS = 'test/stores/redis/redis-scripts-control.test.ts';
const RECHECK = ['add no reader in a recheck, unless an exclusive mask stood for it', SCRIPT_TESTS] as const;
const BOUND = [
  'lower the expiry bound only when a copy is complete, to the longest lease or mask of its tag',
  SCRIPT_TESTS,
] as const;
const NEXT_SOURCE = [
  'drops the expiry bound of a wrong clock, and passes the whole lease on as the next source (S1)',
  'test/stores/redis/copy.test.ts',
] as const;
const LEASE_TESTS = 'test/unit/server/store/redlock/coordinator/leases.test.ts';
const FORGETFUL = 'a copy in the setting forgetful';
const DISTURBED = 'every fault and event at the first write and the last reply of a copy';

function mutant(
  id: string,
  title: string,
  [file, original, replacement]: readonly [string, string, string],
  test = 'a copy in the setting three',
  testFile = 'test/sweep/redis-procedures.test.ts',
): Mutant {
  const edits = [{ file: `server/src/store/redlock/${file}`, original, replacement }];
  return { id: `sweep-copy-${id}`, title, edits, tests: [testFile], test };
}

/** The rules of a copy to a restarted Redis node. */
export const NODE_COPY_MUTANTS: readonly Mutant[] = [
  {
    id: 'copy-stamp-script',
    title: 'sources and targets of a copy must have the expected stamp (Lua)',
    edits: [
      {
        file: `server/src/store/redlock/${LUA}/copy.lua`,
        original: 'membership == expectedMembership and ',
        replacement: '',
      },
    ],
    test: 'refuse a step of a copy under another stamp, or one that another process has stored',
  },
  mutant('sources', 'a copy reads from a quorum', [COPIER, '? record.quorum :', '? record.quorum - 1 :']),
  mutant('expiry', 'a copy takes the longest expiry', [MASKS, 'Math.max(lease.leftMs, other.leftMs)', 'lease.leftMs']),
  mutant('ballot', 'a copy raises the ballots', [COPY, '{ key, ballot, leases', '{ key, ballot: 0, leases']),
  mutant('retired', 'a copy includes the retired keys', [COPY, '#write({ retired })', '#write({})']),
  mutant(
    'backup',
    'a copy removes the old locks of its target',
    [COPY, '[target, ...sources]) {', 'sources) {'],
    FORGETFUL,
  ),
  mutant('mask', 'a copy masks a disputed value', [MASKS, 'token <= seenUpTo', 'false']),
  mutant('conflict', 'conflicting values become one mask', [MASKS, 'leases.length === 1', 'true']),
  mutant('floor', 'a missing ballot says nothing about old tokens', [MASKS, 'Number(floor)', '0'], FORGETFUL),
  mutant(
    'tag',
    'only the tag that got a copy votes',
    [COPIER, ' && progress.tag === member.tracker.tag', ''],
    DISTURBED,
  ),
  mutant('departed', 'a recheck adds no reader', [SCRIPT, 'if input.isRecheck then', 'if false then'], ...RECHECK),
  mutant(
    'hidden',
    'a recheck keeps the readers behind a mask',
    [SCRIPT, 'return lock.leases end', 'break end'],
    ...RECHECK,
  ),
  mutant('bound', 'a copy lowers the expiry bound', [SCRIPT, 'if isComplete and', 'if false and'], ...NEXT_SOURCE),
  mutant('bound-early', 'only a complete copy lowers the bound', [SCRIPT, 'if isComplete and', 'if'], ...BOUND),
  mutant('bound-low', 'the bound covers every write', [SCRIPT, "tonumber(state('expiry')) or 0", '0'], ...NEXT_SOURCE),
  mutant('repair', 'a lease that missed a copy is repaired', [REPAIRS, 'this.#isClosed ||', 'true ||']),
  mutant(
    'repair-tries',
    'repairs end',
    [REPAIRS, ' || gap.tries === MAX_TRIES', ''],
    'is tried three times, and the failures leave the lease alone',
    LEASE_TESTS,
  ),
  mutant(
    'repair-released',
    'an early repair skips a node that has seen the release',
    ['coordinator/calls/extend-call.ts', 'ballot === token + 1', 'false'],
    'gets no lease whose release at another server has overtaken the repair (S4)',
    LEASE_TESTS,
  ),
  mutant(
    'repair-undone',
    'the early repair of a released unary lock is undone',
    ['coordinator/coordinator.ts', 'gap.tries !== 1', 'false'],
    'unary lock whose release has overtaken the repair without a new ballot (S4)',
    LEASE_TESTS,
  ),
  mutant(
    'grow',
    'an addition waits for new members',
    [PACER, 'growth > 0 || ', ''],
    'the procedure grow-from-one-to-five',
  ),
  mutant(
    'exchange',
    'a removal waits for new members',
    [PACER, 'growth === 0', 'false'],
    'the procedure exchange-most',
  ),
  mutant('extend', 'a mask abstains from an extension', [`${LUA}/extend.lua`, 'and MASKED or', 'and LOST or']),
  mutant('adopt', 'a mask abstains for several names', [`${LUA}/adopt.lua`, '))) and MASKED or', '))) and LOST or']),
  mutant('reader', 'the mask of a reader abstains', [`${LUA}/lib/readers.lua`, 'and MASKED or', 'and LOST or']),
  mutant('read', 'a mask abstains from a read', [
    'coordinator/inspection/lock-reader.ts',
    'of byNode.flat()',
    'of byNode.flat().filter(({ value }) => !isMask(value))',
  ]),
];
