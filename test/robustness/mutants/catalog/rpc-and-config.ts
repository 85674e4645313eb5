import { lines, type Mutant } from '../mutant.js';

/** Mutants of the gRPC service and the settings. */
export const RPC_AND_CONFIG_MUTANTS: readonly Mutant[] = [
  {
    id: 'frame-lengths-unchecked',
    title: 'a frame must match its declared length',
    edits: [
      {
        file: 'server/src/rpc/lease/frame-decoder.ts',
        original: "    if (reader.pos !== end) throw new RangeError('a frame is not as long as it says');",
        replacement: '    reader.pos = end;',
      },
    ],
    tests: ['test/simulation/fuzz/fuzz.test.ts'],
    test: 'finds no violation in messages',
  },
  {
    id: 'names-decoded-lossily',
    title: 'a name must be valid UTF-8',
    edits: [{ file: 'server/src/rpc/strict-reader.ts', original: 'fatal: true', replacement: 'fatal: false' }],
    tests: ['test/unit/wire/misuse.test.ts'],
    test: 'for names that are not UTF-8, so that two of them never become one',
  },
  {
    id: 'secret-length-unchecked',
    title: 'a secret must have 16 bytes',
    edits: [
      {
        file: 'server/src/rpc/lease/frame-decoder.ts',
        original: 'if (secret.length !== SECRET_BYTES) {',
        replacement: 'if (secret.length < 0) {',
      },
    ],
    tests: ['test/unit/wire/misuse.test.ts'],
    test: 'for a secret that is not 16 bytes, which is not shown',
  },
  {
    id: 'unsafe-ids',
    title: 'an id must be a safe integer',
    edits: [
      {
        file: 'server/src/rpc/lease/frame-decoder.ts',
        original: 'if (value > MAX_SAFE) throw',
        replacement: 'if (value < 0n) throw',
      },
    ],
    tests: ['test/unit/wire/misuse.test.ts'],
    test: 'for a request id beyond 2^53 - 1',
  },
  {
    id: 'decoding-throws',
    title: 'an undecodable message is refused without an exception',
    edits: [
      {
        file: 'server/src/rpc/lease/frame-decoder.ts',
        original: "  } catch (error) {\n    return refused({\n      reason: 'MESSAGE_UNDECODABLE',",
        replacement: lines(
          '  } catch (error) {',
          '    if (error !== undefined) throw error;',
          '    return refused({',
          "      reason: 'MESSAGE_UNDECODABLE',",
        ),
      },
    ],
    tests: ['test/unit/server/rpc/lease/frame-decoder.test.ts'],
    test: 'answers any bytes with frames or a refusal, never with an exception',
  },
  {
    id: 'headers-unlimited',
    title: 'the number and size of headers are limited',
    edits: [
      {
        file: 'server/src/rpc/rpc-server.ts',
        original: '    const flusher = new TurnFlusher(clock);',
        replacement: lines(
          '    const { commonServerOptions } = this.#server as never;',
          '    Object.assign(commonServerOptions, { maxHeaderListPairs: 2 ** 24 });',
          "    Object.assign(commonServerOptions['settings'], { maxHeaderListSize: 2 ** 24 });",
          '    const flusher = new TurnFlusher(clock);',
        ),
      },
    ],
    tests: ['test/unit/wire/hostile-bytes.test.ts'],
    test: 'rejects ten thousand headers [H11]',
    hangs: true,
  },
  {
    id: 'listen-deletes-files',
    title: 'only a stale socket is replaced',
    edits: [
      {
        file: 'server/src/rpc/connections/listener.ts',
        original: '!(await stat(address.path)).isSocket()',
        replacement: 'false',
      },
    ],
    tests: ['test/unit/wire/listen.test.ts'],
    test: 'refuses the path of a file or directory, and leaves it alone',
  },
  {
    id: 'secrets-of-anybody',
    title: 'a secret is valid only for its identity',
    edits: [
      {
        file: 'server/src/handlers/caller.ts',
        original: "  if (identity === '') return ANONYMOUS_CALLER;",
        replacement: '  if (true) return { ...ANONYMOUS_CALLER, identity };',
      },
    ],
    tests: ['test/unit/server/handlers/caller.test.ts'],
    test: 'is lost if acquired by billing and resumed by reports',
  },
  {
    id: 'streams-outlive-their-token',
    title: 'a stream ends when its access token expires',
    edits: [
      {
        file: 'server/src/rpc/connections/authenticated-streams.ts',
        original: "stream.endWith(unauthenticated('the access token has expired: connect with a fresh one'));",
        replacement: '',
      },
    ],
    test: 'end their streams on expiry, even if the wall clock jumps',
  },
  {
    id: 'tokens-signed-in-any-way',
    title: 'a JWT must use an allowed algorithm',
    edits: [
      {
        file: 'server/src/access/jwt.ts',
        original: 'algorithms: ALGORITHMS,',
        replacement: '',
      },
    ],
    tests: ['test/unit/server/access/jwt.test.ts'],
    test: 'are rejected with the cause and remedy',
  },
  {
    id: 'permission-of-waiters',
    title: 'a waiter fails when it loses its permission',
    edits: [
      {
        file: 'server/src/core/server-core.ts',
        original: 'if (failure !== undefined) scheduler.forbid(request, failure);',
        replacement: '',
      },
    ],
    test: 'loses waits that new permissions forbid, and keeps its leases',
  },
  {
    id: 'permission-of-returning-clients',
    title: 'permissions are checked when a client resumes',
    edits: [
      {
        file: 'server/src/core/acquire/request-factory.ts',
        original: 'this.checkPermission(owner, keys, request.value) ??',
        replacement: '',
      },
    ],
    test: 'is refused forbidden requests on resume, and keeps its leases',
  },
  {
    id: 'passwords-printed',
    title: 'printed settings contain no passwords',
    edits: [
      {
        file: 'server/src/config/resolve.ts',
        original: "text: text.replace(KEY_OR_TOKEN, '…')",
        replacement: 'text: written.text',
      },
    ],
    tests: ['test/simulation/fuzz/fuzz.test.ts'],
    test: 'finds no violation in settings',
  },
  {
    id: 'typo-keeps-token',
    title: 'an invalid token file still withdraws tokens',
    edits: [
      {
        file: 'server/src/access/watched-files.ts',
        original: 'if (narrow === undefined) return;',
        replacement: 'if (narrow === undefined || version) return;',
      },
    ],
    test: 'applies each edit once it has stayed, and a return to the previous file',
  },
  {
    id: 'other-records-admitted',
    title: 'a server with another database for records is refused',
    edits: [
      {
        file: 'server/src/process/stores/intents-admission.ts',
        original: 'await this.#verification;',
        replacement: '',
      },
    ],
    test: 'begins nothing while it verifies an objection at a slow database',
  },
  {
    id: 'attempt-before-admission',
    title: 'no attempt begins before its server is admitted',
    edits: [{ file: 'server/src/process/stores/intents-database.ts', original: '    admit,\n', replacement: '' }],
    test: 'pays nothing in another --intents-url that answers only after the start (timed)',
  },
];
