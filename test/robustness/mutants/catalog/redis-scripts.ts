import type { Edit, Mutant } from '../mutant.js';

const OTHER_MODE = 'keep no lease in another mode than it was granted in (S1)';

function falseEntry(id: string, title: string, test: string, edit: Edit): Mutant {
  return { id, title, edits: [edit], tests: ['test/stores/contract/redlock.test.ts'], test };
}

/** Mutants of the scripts that a Redis node runs. */
export const REDIS_SCRIPTS_MUTANTS: readonly Mutant[] = [
  {
    id: 'copy-late-neighbour-script',
    title: 'a copy replaces no lease that has appeared since its survey (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/copy.lua',
        original: "then return 'neighbour' end",
        replacement: 'then break end',
      },
    ],
    test: 'keep a lease that another cluster has granted during a copy',
  },
  {
    id: 'copy-tombstone-script',
    title: 'a copy does not undo a release (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/copy.lua',
        original: 'maskIfReleased(lock.leases[1], ballot)',
        replacement: '',
      },
    ],
    test: 'mask the copy of a lease whose release has arrived first',
  },
  {
    id: 'copy-neighbour-script',
    title: 'no locks are copied beside another cluster (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/copy.lua',
        original: "return { refusal = 'neighbour' }",
        replacement: 'break',
      },
    ],
    test: 'leaves the locks of another cluster on the node alone',
  },
  {
    id: 'copy-claim-script',
    title: 'a tag takes the copies of one cluster only (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/copy.lua',
        original: 'if quarantine and quarantine ~= input.quarantine then',
        replacement: 'if false then',
      },
    ],
    test: 'let one server of one cluster copy to a tag',
  },
  {
    id: 'copy-budget-script',
    title: 'each read of a copy has a budget (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/copy.lua',
        original: 'if budget <= 0 then break end',
        replacement: '',
      },
    ],
    test: 'limit the leases that one step of a copy reads',
  },
  {
    id: 'copy-masks-wait-script',
    title: 'admin wait outlasts the masks of a copy (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/copy.lua',
        original: 'if masksUntil > clock then',
        replacement: 'if false then',
      },
    ],
    test: 'reports the masks of a voting node, for which admin wait waits',
  },
  {
    id: 'shared-repair-script',
    title: 'a reader is not restored beside a writer (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/repair.lua',
        original: '  if current and not (isShared(value) and isShared(current)) then return REFUSED end',
        replacement: '  if current and not isShared(value) then return REFUSED end',
      },
    ],
    tests: ['test/stores/redis/redis-scripts-states.test.ts'],
    test: 'restores a reader beside other readers only',
  },
  {
    id: 'shared-script',
    title: 'a writer excludes readers (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/acquire-slow-path.lua',
        original: '  if current and not isShared(current) then return refuse(key, current, request) end',
        replacement: '',
      },
    ],
    tests: ['test/stores/contract/redlock.test.ts'],
    test: 'are granted atomically across resources',
  },
  {
    id: 'adoption-swap-script',
    title: 'an adoption swaps the value (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/adopt.lua',
        original: "    local set = pcall('SET', key, value, 'KEEPTTL')",
        replacement: '    local set = {}',
      },
    ],
    test: 'swaps a presented value for the new one, keeps the ballot and never lowers the expiry',
  },
  falseEntry('reader-as-writer-script', "a reader's lease is not adopted as exclusive (Lua)", OTHER_MODE, {
    file: 'server/src/store/redlock/node/scripts/lua/adopt.lua',
    original: 'asReader and extendReader(',
    replacement: 'extendReader(',
  }),
  falseEntry('writer-as-reader-script', "a writer's lease is not adopted as shared (Lua)", OTHER_MODE, {
    file: 'server/src/store/redlock/node/scripts/lua/adopt.lua',
    original: 'if asReader then return LOST end',
    replacement: '',
  }),
  falseEntry('extension-mode-script', "a reader's lease is not extended as exclusive (Lua)", OTHER_MODE, {
    file: 'server/src/store/redlock/node/scripts/lua/extend.lua',
    original: 'asReader and extendReader(',
    replacement: 'extendReader(',
  }),
  falseEntry(
    'false-tombstone',
    'an invented token raises no ballot',
    'with a token from the future do not move later tokens (S2)',
    {
      file: 'server/src/store/redlock/coordinator/coordinator.ts',
      original: 'this.#tokens.isPlausible(token, medianUs) ? token : 0',
      replacement: 'token',
    },
  ),
  {
    id: 'all-adopted-script',
    title: 'a multi-resource lease is adopted atomically (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/adopt.lua',
        original: '    if not isHeld then',
        replacement: '    if false then',
      },
    ],
    test: 'swaps all locks of a lease, or none',
  },
  {
    id: 'all-or-none-script',
    title: 'a node grants all resources of a lease or none (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/acquire-slow-path.lua',
        original: '      for j = 1, i - 1 do rollBack(keys[j], request) end',
        replacement: '',
      },
    ],
    test: 'sets all keys of a lease or none, and reports which one is held',
  },
  {
    id: 'ballot-script',
    title: 'a node accepts only tokens above its ballot (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/lib/ballot.lua',
        original: '  if (tonumber(before) or 0) >= tonumber(token) then',
        replacement: '  if false then',
      },
    ],
    test: 'answers LOW up to the ballot, which stays, and OK above it',
  },
  {
    id: 'hand-off-ballot-script',
    title: 'a hand-off checks the ballot (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/hand-off.lua',
        original: '  local ballot = raiseBallot(key, token)',
        replacement: '  local ballot = false',
      },
    ],
    test: 'checks the token like an acquire, and keeps the old holder on refusal',
  },
  {
    id: 'hand-off-owner-script',
    title: 'only the holder hands off a lease (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/hand-off.lua',
        original: '  if current and not among(current, from) then',
        replacement: '  if false then',
      },
    ],
    test: 'is refused if another value is stored, whatever the token',
  },
  {
    id: 'never-shorten-script',
    title: 'an extension never shortens (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/extend.lua',
        original: "pcall('PEXPIRE', key, px, 'GT')",
        replacement: "pcall('PEXPIRE', key, px)",
      },
    ],
    test: 'raises the expiry, and never lowers it',
  },
  {
    id: 'node-time-script',
    title: 'a node’s time never goes back (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/lib/prelude.lua',
        original: 'if now < clock then now = clock end',
        replacement: 'now = clock',
      },
    ],
    test: 'uses the last grant time when the node’s clock has gone back',
  },
  {
    id: 'release-owner-script',
    title: 'a release deletes its own value only (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/release-slow-path.lua',
        original: '    if matchesAny(current, values) or',
        replacement: '    if true or',
      },
    ],
    test: 'never deletes another token of the same secret',
  },
  {
    id: 'repair-at-ballot-script',
    title: 'a lease is restored only if the ballot is unchanged (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/repair.lua',
        original: "(ballot or '') ~= expectedBallot or ",
        replacement: '',
      },
    ],
    test: 'is refused if the lock has changed or the deadline has passed',
  },
  {
    id: 'repair-foreign-value-script',
    title: 'a repair leaves the value of another library alone (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/repair.lua',
        original: 'if current and not (isShared(value) and isShared(current)) then return REFUSED end',
        replacement: "call('DEL', key)",
      },
    ],
    test: 'always count as having waiters, and are repaired only while absent',
  },
  {
    id: 'tombstone-script',
    title: 'a release blocks late acquires with its token (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/release-slow-path.lua',
        original: '  if tombstone > 0 then return writeTombstone(key, tombstone) end',
        replacement: '',
      },
    ],
    test: 'leaves a tombstone if no value matches, so that a late acquire is LOW',
  },
  {
    id: 'member-script',
    title: 'a node votes only with the expected membership stamp (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/lib/require-member.lua',
        original: 'if membership ~= expectedMembership or sub(membership, -#TAG_END) ~= TAG_END then return',
        replacement: 'if false then return',
      },
    ],
    test: 'refuses grants and extensions under another record or tag, but runs releases',
  },
  {
    id: 'window-script',
    title: 'a node rejects tokens outside the window around its clock (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/acquire-slow-path.lua',
        original: '  if t > maxToken or t < minToken then',
        replacement: '  if false then',
      },
    ],
    test: 'accepts only tokens within the window, and stores nothing for others',
  },
];
