import { lines, type Mutant } from '../mutant.js';

const HANDLE = 'client/src/unary/lock-handle.ts';
const HTTP = 'client/src/fetch/http-lock-server.ts';
const RESTORE = 'client/src/unary/restore-lock.ts';
const MOVES = 'server/src/core/unary/key-moves.ts';
const MOVE_TESTS = ['test/unit/server/handlers/locks/moves.test.ts'];
const SWEEP_TESTS = ['test/sweep/schedules.test.ts'];

/** Mutants of the client for locks without a connection, and of the moves with which it takes a lock over. */
export const LOCK_HANDLES_MUTANTS: readonly Mutant[] = [
  {
    id: 'handle-other-token',
    title: 'an extension with another token does not confirm a handle',
    edits: [{ file: HANDLE, original: 'result.token !== BigInt(this.#state.token)', replacement: 'false' }],
    test: 'end at another token without a release (S4)',
  },
  {
    id: 'handle-takeover',
    title: 'a restored handle takes its lock over by default',
    edits: [{ file: RESTORE, original: 'takeOver = true', replacement: 'takeOver = false' }],
    tests: SWEEP_TESTS,
    test: 'handles: two takeovers, with every kind of lock',
  },
  {
    id: 'handle-unanswered-move',
    title: 'a move that fails releases its new key',
    edits: [{ file: RESTORE, original: 'await releaseLock(host, lock, 0);', replacement: '' }],
    test: 'repeat a move with one new key, and release that key if no answer comes',
  },
  {
    id: 'handle-refused-move',
    title: 'a handle that failed to take its lock over does not release the key of its text',
    edits: [{ file: HANDLE, original: 'this.#isSuperseded ||= move !== undefined;', replacement: '' }],
    test: 'release only their own new key after a move that is refused (S4)',
  },
  {
    id: 'move-in-pause',
    title: 'no lock moves during a pause',
    edits: [{ file: MOVES, original: 'mayBeUndone: true', replacement: 'mayBeUndone: false' }],
    tests: SWEEP_TESTS,
    test: 'handles: a second delivery after a failover that undoes the takeover',
  },
  {
    id: 'move-other-token',
    title: 'a move leaves a lease with another token alone',
    edits: [
      { file: MOVES, original: 'search.token !== token', replacement: 'false' },
      { file: MOVES, original: 'held.token !== token || ', replacement: '' },
    ],
    tests: MOVE_TESTS,
    test: 'leaves a lease with another token where it is (S4)',
  },
  {
    id: 'move-revoked',
    title: 'no move is answered with the remainder of a revoked lease',
    edits: [{ file: MOVES, original: ' && !held.isRevoked', replacement: '' }],
    tests: MOVE_TESTS,
    test: 'gives a revoked lease to nobody (S4)',
  },
  {
    id: 'move-after-restart',
    title: 'the embedded store finds a moved lease by its new key after a restart',
    edits: [{ file: 'server/src/core/unary/key-owners.ts', original: 'idHash, token)', replacement: 'idHash)' }],
    tests: MOVE_TESTS,
    test: 'belongs to its new key after a crash of the embedded store: a lock',
  },
  {
    id: 'move-shared-seal',
    title: 'a revocation does not store a lease under the seal of a move that has failed',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/nodes/node-admin.ts',
        original: 'hash: sealedHash(hash), ttlMs',
        replacement: 'hash: sealedHash(matches[0]?.[1] as Hash), ttlMs',
      },
    ],
    test: 'seals each hash of a lease separately, so that the loser of a move cannot release it (S1)',
  },
  {
    id: 'move-repaired-reader-script',
    title: 'a repair does not restore a reader beside its moved lease (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/repair.lua',
        original: 'isIndexed and hasReader(key, token)',
        replacement: 'false',
      },
    ],
    test: 'adds no second reader with the token of one that has moved to another key (S1)',
  },
  {
    id: 'handle-anchor',
    title: 'the validity of a handle counts from when its request was sent',
    edits: [
      {
        file: 'client/src/unary/server-rotation.ts',
        original: 'signal }), sentAt };',
        replacement: 'signal }), sentAt: { monotonicMs: runtime.nowMs(), wallMs: runtime.wallMs() } };',
      },
    ],
    test: 'count their validity from when the request was sent',
  },
  {
    id: 'handle-late-extension',
    title: 'an extension that is confirmed after the deadline does not revive a handle',
    edits: [
      {
        file: HANDLE,
        original: lines('    this.#enforceDeadline();', '    const durationMs ='),
        replacement: '    const durationMs =',
      },
    ],
    test: 'stay lost if an extension is confirmed after their deadline (S4)',
  },
  {
    id: 'handle-replayed-answer',
    title: 'the answer to another request is neither a grant nor an extension',
    edits: [{ file: HTTP, original: 'body.nonce !== nonce', replacement: 'false' }],
    test: 'take no replayed answer for a grant or an extension',
  },
  {
    id: 'handle-cached-answer',
    title: 'no cache has an answer to a repeated request, even if the server returns no nonce',
    edits: [{ file: HTTP, original: 'uniqueJson(request, nonce)', replacement: 'JSON.stringify(request)' }],
    test: 'reach the server through a cache that ignores headers',
  },
  {
    id: 'handle-kept-after-hand-off',
    title: 'disposing of a handle that was handed off does not release the lock',
    edits: [{ file: HANDLE, original: "if (this.#isHandedOff) return 'handedOff';", replacement: '' }],
    test: 'are valid in one place at a time when handed off',
  },
  {
    id: 'handle-ends-at-hand-off',
    title: 'a handle is not valid after it was handed off',
    edits: [
      {
        file: HANDLE,
        original: "this.#finish('released', 'it was handed off, and only the restored handle may use it');",
        replacement: '',
      },
    ],
    test: 'are valid in one place at a time when handed off',
  },
];
