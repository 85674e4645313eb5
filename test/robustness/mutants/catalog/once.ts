import { lines, type Mutant } from '../mutant.js';

const ONCE = 'client/src/once/once.ts';
const INTENT = 'client/src/once/intent.ts';
const RECORDS = 'client/src/postgres/records.ts';
const STATEMENTS = 'client/src/postgres/record-statements.ts';
const SCOPE = 'client/src/sql/transaction-scope.ts';
const ERRORS_TEST = 'test/stores/postgres/transaction-errors.test.ts';
const SCHEMA = 'client/src/postgres/gen/schemas.ts';

/** Lets a takeover begin a finished record again. */
const REOPENS_FINISHED: Mutant['edits'] = [
  {
    file: SCHEMA,
    original: "if found_one.state <> 'begun' or found_one.attempt = w.attempt",
    replacement: 'if found_one.attempt = w.attempt',
  },
  {
    file: SCHEMA,
    original: 'set attempt = w.attempt, token = w.token,',
    replacement: "set state = 'begun', attempt = w.attempt, token = w.token,",
  },
];

/** Mutants of `once` and of its records in PostgreSQL. */
export const ONCE_MUTANTS: readonly Mutant[] = [
  {
    id: 'once-lookup-first',
    title: 'completed work is not repeated',
    edits: [
      ...REOPENS_FINISHED,
      { file: ONCE, original: '= await this.#begin(id, false)', replacement: '= await this.#begin(id, true)' },
    ],
    test: 'J5: runs one of 100 concurrent calls; the others wait for its result or fail fast (S7)',
  },
  {
    id: 'once-finished-meanwhile',
    title: 'a takeover leaves a record that has just been finished',
    edits: REOPENS_FINISHED,
    test: 'replays the result of an earlier attempt that finished while ifUnknown was checking (S7)',
  },
  {
    id: 'once-same-work',
    title: 'a key cannot be reused for a different request',
    edits: [
      {
        file: INTENT,
        original: 'this.#request.matches(fingerprint)',
        replacement: 'true',
      },
    ],
    test: 'J4: refuses a reused key with another fingerprint, and names the difference',
  },
  {
    id: 'once-own-record',
    title: 'a superseded attempt records nothing',
    edits: [
      {
        file: SCHEMA,
        original: lines(
          "    where i.namespace = w.namespace and i.key = w.key and i.attempt = w.attempt and i.state = 'begun';",
          '  return found',
        ),
        replacement: lines('    where i.namespace = w.namespace and i.key = w.key;', '  return found'),
      },
    ],
    test: 'J10: refuses the commit of a superseded attempt',
  },
  {
    id: 'once-own-completion',
    title: 'a superseded attempt cannot commit',
    edits: [{ file: SCHEMA, original: 'where i.attempt = excluded.attempt and', replacement: 'where' }],
    test: 'J10: rolls back an attempt that is superseded during its transaction',
  },
  {
    id: 'once-one-transaction',
    title: 'one transaction completes an attempt, however often it is repeated',
    edits: [
      {
        file: SCHEMA,
        original: "excluded.attempt and i.state = 'begun'",
        replacement: 'excluded.attempt',
      },
    ],
    test: 'commits one transaction of an attempt that repeats it, and reports the refusal (S7)',
  },
  {
    id: 'once-late',
    title: 'a superseded attempt cannot begin',
    edits: [{ file: SCHEMA, original: ' or found_one.token >= w.token', replacement: '' }],
    test: 'J10: does not take over from a later attempt that began while ifUnknown was checking',
  },
  {
    id: 'once-in-transaction',
    title: 'a completion is part of a transaction',
    edits: [
      {
        file: SCHEMA,
        original: "completion.\n  if current_setting('holdfast.guard', true) is distinct from 'on' then",
        replacement: 'completion.\n  if false then',
      },
    ],
    test: 'refuses a completion outside a transaction, and detects a missing one',
  },
  {
    id: 'once-asks-record',
    title: 'the record decides the outcome after a broken connection',
    edits: [
      {
        file: ONCE,
        original: 'if (attempt.completions.length > 0 || this.#isTransactional) {',
        replacement: 'if (false) {',
      },
    ],
    test: 'relies on the record when the connection breaks during the commit',
  },
  {
    id: 'once-unknown',
    title: 'external work with an unknown outcome is not repeated',
    edits: [
      {
        file: SCHEMA,
        original: '\n    or found_one.fingerprint <> w.fingerprint or not take_over then',
        replacement: ' then',
      },
    ],
    test: 'J7: reports external work as unknown unless the caller can check it (S7)',
  },
  {
    id: 'once-kept',
    title: 'unfinished records never expire',
    edits: [
      {
        file: SCHEMA,
        original: 'select ctid from holdfast_once.intents where expires_at <= now()',
        replacement: 'select ctid from holdfast_once.intents where true',
      },
    ],
    test: 'J8: keeps a finished record for the retention period, and an unfinished one indefinitely',
  },
  {
    id: 'once-namespace',
    title: 'namespaces isolate keys',
    edits: [
      {
        file: INTENT,
        original: 'namespace: this.namespace,',
        replacement: "namespace: 'default',",
      },
    ],
    test: 'J9: isolates keys by namespace',
  },
  {
    id: 'once-seal',
    title: 'an attempt without a lease cannot replace a finished or external attempt',
    edits: [{ file: SCHEMA, original: 'where i.expires_at <= clock_timestamp()', replacement: 'where true' }],
    test: 'commits only the faster of two attempts, whichever has the lease',
  },
  {
    id: 'once-open-transaction',
    title: 'a rollback cannot erase the record of external work',
    edits: [{ file: RECORDS, original: 'else if (!repeatable) throw', replacement: 'else if (false) throw' }],
    test: 'refuses external work whose record a rollback would erase, and leaves its key free',
  },
  {
    id: 'once-own-context',
    title: 'only pg pools share batches',
    edits: [{ file: STATEMENTS, original: 'isPgPool(database) ?', replacement: "typeof database === 'object' ?" }],
    test: "keeps one caller's statements out of another caller's transaction",
  },
  {
    id: 'once-open-durability',
    title: 'an enclosing transaction keeps its durability',
    edits: [{ file: STATEMENTS, original: "then 'null' else", replacement: "and false then 'null' else" }],
    test: "leaves the transaction's durability and lock timeout as they were",
  },
  {
    id: 'once-outage-in-work',
    title: 'a call starts over only before its work',
    edits: [{ file: ONCE, original: '!this.#hasStarted && ', replacement: '' }],
    test: 'does not start over after an outage inside the work',
  },
  {
    id: 'once-takeover-kept',
    title: 'NothingDoneError keeps an earlier unknown outcome',
    edits: [{ file: ONCE, original: 'if (this.#mayDelete) ', replacement: '' }],
    tests: ['test/sweep/schedules.test.ts'],
    test: 'once: one fault, with work that takes effect late',
  },
  {
    id: 'once-external-kept',
    title: 'transactional work keeps the record of external work',
    edits: [{ file: ONCE, original: ' && record.transactional === true', replacement: '' }],
    test: 'deletes a record that it took over only if every attempt was transactional (S7)',
  },
  {
    id: 'once-withdrawal',
    title: 'an attempt that gives up on Begin is withdrawn',
    edits: [{ file: ONCE, original: 'void withdrawals.add(this.#records, id)', replacement: 'void 0' }],
    tests: ['test/sweep/schedules.test.ts'],
    test: 'once: a refusal, and a Begin without an answer',
  },
  {
    id: 'once-withdrawal-adapter',
    title: 'no withdrawal goes through an adapter',
    edits: [{ file: RECORDS, original: 'queue && ((id, isAwaited) => (isAwaited ?', replacement: '((id) => (true ?' }],
    test: 'withdraws an attempt that gave up on its begin, but not through an adapter',
  },
  {
    id: 'once-refused-outcome',
    title: 'an outcome is written after a passing refusal',
    edits: [
      {
        file: 'client/src/once/server-records.ts',
        original: 'return isPassingRefusal(error) &&',
        replacement: 'return false &&',
      },
    ],
    tests: ['test/sweep/schedules.test.ts'],
    test: 'once: a refusal or a restart',
  },
  {
    id: 'once-unwritten-output',
    title: 'a command whose output did not reach its file is not recorded as done',
    edits: [
      {
        file: 'client/src/cli/actions/once-command.ts',
        original: 'throw new UnwrittenError();',
        replacement: 'void 0;',
      },
    ],
    tests: ['test/e2e/cli/cli-once-output.test.ts'],
    test: 'leaves the outcome unknown if the target takes only a part of the last write',
  },
  {
    id: 'once-other-server',
    title: 'a failed call on records goes to another server',
    edits: [
      { file: 'client/src/once/server-records.ts', original: 'ask(this.elsewhere)', replacement: 'ask(this.calls)' },
    ],
    tests: ['test/sweep/schedules.test.ts'],
    test: 'once: one server without its records',
  },
  {
    id: 'once-sent-refusal',
    title: 'a refusal that a handler sent is not replayed as a success',
    edits: [
      { file: 'client/src/middleware/idempotent-route.ts', original: 'status !== before.status', replacement: 'false' },
    ],
    test: 'neither repeats a handler that sent a refusal itself, nor replays a success',
  },
  {
    id: 'once-sent-redirect',
    title: 'a redirect that a handler sent is not replayed as a success',
    edits: [{ file: 'client/src/middleware/idempotent-route.ts', original: 'status >= 300', replacement: 'false' }],
    test: 'never replays a redirect or 202 that a handler sent itself as 200',
  },
  {
    id: 'once-oneof-read-once',
    title: 'the choices of a request are read before its maps',
    edits: [
      {
        file: 'client/src/grpc/requests.ts',
        original: 'Object(fingerprint)',
        replacement: 'Object(fingerprintOf(request))',
      },
    ],
    test: 'matches the records of 0.11.0 and 0.12.0',
  },
  {
    id: 'once-oneof',
    title: 'another choice of a oneof is another request',
    edits: [
      { file: 'client/src/grpc/requests.ts', original: 'if (isSent || Object', replacement: 'if (false && Object' },
    ],
    test: 'matches only a retry with the same choice',
  },
  {
    id: 'once-early-commit',
    title: 'the work cannot commit without its record',
    edits: [{ file: SCOPE, original: 'KEYWORD.test(text)', replacement: 'false' }],
    test: 'commits nothing if the work ends the transaction',
  },
  {
    id: 'once-required-completion',
    title: 'work without a required completion is not done',
    edits: [
      { file: ONCE, original: '!this.#isTransactional || format?.isSuccess(result) === false', replacement: 'true' },
    ],
    tests: [ERRORS_TEST],
    test: 'if the work rolls back without a completion',
  },
  {
    id: 'once-kind-of-work',
    title: 'records need a kind of work',
    edits: [
      { file: 'client/src/once/options.ts', original: 'requireCompletion === mustComplete', replacement: 'true' },
    ],
    tests: [ERRORS_TEST],
    test: 'refuses records without a kind of work, in a call and when a handler is created',
  },
  {
    id: 'fence-known-loss',
    title: 'a caught refusal of the guard cannot commit',
    edits: [
      {
        file: 'client/src/postgres/guard.ts',
        original: 'await run(database, FAIL_TRANSACTION)',
        replacement: 'undefined',
      },
    ],
    tests: [ERRORS_TEST],
    test: 'commits nothing if the client has lost the lease',
  },
  {
    id: 'nested-failed-commit',
    title: 'the rollback after a failed nested commit is reported',
    edits: [{ file: SCOPE, original: 'return wasOpen;', replacement: 'return true;' }],
    tests: [ERRORS_TEST],
    test: 'fails after a failed nested commit',
  },
  {
    id: 'nested-completion',
    title: 'a nested rollback undoes its completion',
    edits: [{ file: SCOPE, original: 'step.isUndone = true', replacement: 'step.isUndone = false' }],
    tests: [ERRORS_TEST],
    test: 'does not record a completion that was rolled back',
  },
  {
    id: 'nested-own-savepoint',
    title: 'a nested rollback undoes no earlier work',
    edits: [{ file: SCOPE, original: 'this.#nestedCount += 1;', replacement: '' }],
    tests: [ERRORS_TEST],
    test: 'fails after a nested transaction that cannot begin',
  },
];
