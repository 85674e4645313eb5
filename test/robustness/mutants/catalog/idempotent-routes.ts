import type { Mutant } from '../mutant.js';

const CALLS = 'client/src/middleware/idempotent-calls.ts';
const FINGERPRINT = 'client/src/middleware/request-fingerprint.ts';

/** Mutants of the `Idempotency-Key` middleware. */
export const IDEMPOTENT_ROUTES_MUTANTS: readonly Mutant[] = [
  {
    id: 'route-caller',
    title: 'each caller has its own idempotency keys',
    edits: [{ file: CALLS, original: 'callerKey(caller,', replacement: "callerKey(''," }],
    test: "never replays another caller's response",
  },
  {
    id: 'route-fingerprint',
    title: 'a key that is reused for another request is refused',
    edits: [{ file: CALLS, original: '...fingerprint,', replacement: '' }],
    test: 'refuses a key reused for another request with 422, and names the difference',
  },
  {
    id: 'route-unread-body',
    title: 'a body that no parser has read is not taken for an empty one',
    edits: [{ file: FINGERPRINT, original: 'if (isUnread(request, uploads.length > 0))', replacement: 'if (false)' }],
    test: 'reports a missing body parser',
  },
  {
    id: 'route-upload-content',
    title: 'uploads are compared by content',
    edits: [
      { file: FINGERPRINT, original: "first('mimetype'), sha.digest('hex')]", replacement: "first('mimetype')]" },
    ],
    test: 'compares uploads by content, ignoring boundaries and temporary paths',
  },
];
