import { lines, type Mutant } from '../mutant.js';

const HANDLE = 'client/src/unary/lock-handle.ts';
const HTTP = 'client/src/fetch/http-lock-server.ts';

/** Mutants of the client for locks without a connection. */
export const LOCK_HANDLES_MUTANTS: readonly Mutant[] = [
  {
    id: 'handle-other-token',
    title: 'an extension with another token does not confirm a handle',
    edits: [{ file: HANDLE, original: 'result.token !== BigInt(this.#state.token)', replacement: 'false' }],
    test: 'end at another token without a release (S4)',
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
