import type { Mutant } from '../mutant.js';

const OWED = 'client/src/jobs/owed-tick.ts';
const TESTS = ['test/sweep/schedules.test.ts'];

/** Mutants of owed ticks that the sweep must find. `sweep.ts` adds some of those in `jobs.ts`. */
export const SWEEP_TICKS_MUTANTS: readonly Mutant[] = [
  {
    id: 'sweep-tick-outage',
    title: 'an owed tick outlasts a failed call',
    edits: [{ file: OWED, original: "!error.retryable && error.code !== 'LEASE_LOST'", replacement: 'true' }],
    tests: TESTS,
    test: 'tick: an outage',
  },
  {
    id: 'sweep-tick-key-lock',
    title: 'the lock of a key is held until the failure is recorded',
    edits: [
      { file: OWED, original: 'await records.fail(id, failure, ', replacement: 'void records.fail(id, failure, ' },
    ],
    tests: TESTS,
    test: 'tick: a rival, and one fault',
  },
  {
    id: 'sweep-tick-overtaken',
    title: 'a run whose record was taken over is no success',
    edits: [{ file: OWED, original: '(isRecorded ? undefined', replacement: '(true ? undefined' }],
    tests: TESTS,
    test: 'tick: a rival, and a replica that loses its lease',
  },
  {
    id: 'sweep-tick-lost-run',
    title: 'a run that has lost its lease gets no outcome',
    edits: [{ file: OWED, original: 'if (isLost || isStopped)', replacement: 'if (isStopped)' }],
    tests: TESTS,
    test: 'tick: a function that outlasts its lease',
  },
  {
    id: 'sweep-tick-lost-lease',
    title: 'a function does not start after the loss of the run lock',
    edits: [{ file: OWED, original: ' || !lease.isLive', replacement: '' }],
    tests: TESTS,
    test: 'tick: a lease that ends during a takeover',
  },
  {
    id: 'sweep-tick-closed-run',
    title: 'an error during a close is not recorded as a failure',
    edits: [{ file: OWED, original: 'lease.revoked || host.closing.aborted', replacement: 'lease.revoked' }],
    tests: TESTS,
    test: 'tick: a rival, and a close',
  },
  {
    id: 'sweep-tick-close-after-run',
    title: 'a close after an error does not make the outcome unknown',
    edits: [
      {
        file: OWED,
        original: 'if (isLost || isStopped)',
        replacement: 'if (isLost || isStopped || host.closing.aborted)',
      },
    ],
    tests: TESTS,
    test: 'tick: a rival, and a close',
  },
  {
    id: 'sweep-tick-own-run',
    title: 'a retry waits for the function that has lost its lease',
    edits: [{ file: OWED, original: 'if (running !== undefined) {', replacement: 'if (false) {' }],
    tests: TESTS,
    test: 'tick: a function that outlasts its lease',
  },
  {
    id: 'sweep-tick-window',
    title: 'a function does not start after the window',
    edits: [{ file: OWED, original: 'this.#leftMs() <= 0 || !lease.isLive', replacement: '!lease.isLive' }],
    tests: TESTS,
    test: 'tick: a window that ends',
  },
  {
    id: 'sweep-tick-unstarted',
    title: 'an attempt that does not start is withdrawn',
    edits: [{ file: OWED, original: 'this.#mayDelete && !(await', replacement: 'false && !(await' }],
    tests: TESTS,
    test: 'tick: a window that ends',
  },
];
