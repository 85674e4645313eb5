import type { Mutant } from '../mutant.js';

const TICK = 'client/src/jobs/tick.ts';
const OWED = 'client/src/jobs/owed-tick.ts';

/** Mutants of scheduled jobs and partitions. */
export const JOBS_MUTANTS: readonly Mutant[] = [
  {
    id: 'tick-lock-stays',
    title: 'a tick lock stays taken after its release',
    edits: [{ file: TICK, original: 'holdLeastMs: ttlMs, ', replacement: '' }],
    test: 'runs once, however late the timer of a replica whose clock is behind by the tolerance',
  },
  {
    id: 'tick-lock-length',
    title: 'a tick lock outlasts the window of the slowest clock',
    edits: [{ file: TICK, original: '2 * toleranceMs + Math.floor', replacement: 'toleranceMs + Math.floor' }],
    test: 'runs once, however late the timer of a replica whose clock is behind by the tolerance',
  },
  {
    id: 'tick-late-grant',
    title: 'a tick lock that was granted late runs nothing',
    edits: [
      {
        file: TICK,
        original: "had ended.\n      if (this.#isLate()) return 'late';",
        replacement: 'had ended.',
      },
    ],
    test: 'does not run again for a request that arrives after the first tick lock has ended',
  },
  {
    id: 'tick-superseded',
    title: 'a tick of a schedule does not start once the next is due',
    edits: [{ file: TICK, original: ' || this.host.clock.wallMs() >= this.nextMs', replacement: '' }],
    test: 'does not start a tick without a record once the next one is due',
  },
  {
    id: 'cron-repeated-time',
    title: 'a daily time that the clocks repeat is one tick',
    edits: [{ file: 'server/src/jobs/cron-ticks.ts', original: ' + Math.max(0, -shiftMs)', replacement: '' }],
    test: 'a daily time is one tick: the first of a repeated time, or when a skipped one would have come',
  },
  {
    id: 'period-repeated',
    title: 'a changed schedule does not repeat a period',
    edits: [{ file: 'server/src/jobs/job-state.ts', original: ' || atMs < entry.firstDeclaredAtMs', replacement: '' }],
    test: 'is refused after a move within the night, before and after the new declaration',
  },
  {
    id: 'rerun-any-time',
    title: 'a rerun accepts a time without a record only if its tick was missed',
    edits: [{ file: 'server/src/jobs/rerun.ts', original: 'found === undefined && ', replacement: 'false && ' }],
    test: 'begins only at a time that the job has missed',
  },
  {
    id: 'rerun-expired',
    title: 'a tick whose record may have expired is rerun only on request',
    edits: [
      {
        file: 'server/src/jobs/rerun.ts',
        original: "'mayHaveExpired' && !takeOver",
        replacement: "'mayHaveExpired' && false",
      },
    ],
    test: 'is not missed, and is rerun only on request, because its record may have expired',
  },
  {
    id: 'extra-run-hides-night',
    title: 'an extra run does not hide the night that a changed schedule would repeat',
    edits: [{ file: 'server/src/jobs/job-catalog.ts', original: 'newest.every(isTick) ?', replacement: 'true ?' }],
    test: 'is refused after a move although extra runs have followed the night',
  },
  {
    id: 'tick-until-decided',
    title: 'a request for a tick is not abandoned before it is decided',
    edits: [{ file: TICK, original: 'Math.max(0, Math.ceil(this.#leftMs()))', replacement: 'undefined' }],
    test: 'outlasts an outage within the tolerance, and reports a longer one',
  },
  {
    id: 'owed-tick-recorded',
    title: 'a tick that has run gets a finished record',
    edits: [
      {
        file: OWED,
        original: 'records.complete(id, { json: undefined }, outcomeWait(host, keyLease))',
        replacement: 'records.fail(id, undefined)',
      },
    ],
    test: 'runs a finished tick only once, long after its tick lock has ended',
  },
  {
    id: 'owed-tick-unknown',
    title: 'a run with an unknown outcome is repeated only with retry',
    edits: [{ file: OWED, original: ' && this.#mayRetry()) record', replacement: ') record' }],
    test: 'tells a loop once of a run that lost its lease, and then waits for the next tick',
  },
  {
    id: 'owed-tick-takeover-kept',
    title: 'a retry that does not start keeps an unknown outcome',
    edits: [
      { file: OWED, original: "this.#mayDelete = record.state === 'new'", replacement: 'this.#mayDelete = true' },
    ],
    test: 'keeps the unknown outcome of a run whose retry does not start',
  },
  {
    id: 'owed-tick-refusal',
    title: 'an owed tick outlasts a brief refusal',
    edits: [{ file: OWED, original: 'if (this.#mayPass(error))', replacement: 'if (false)' }],
    test: 'retries a refused token or a missing route for 30 s, within the window',
  },
  {
    id: 'owed-tick-lost-at-begin',
    title: 'an owed tick outlasts the answer LEASE_LOST',
    edits: [{ file: OWED, original: "error.code !== 'LEASE_LOST'", replacement: '!(error instanceof LeaseLostError)' }],
    test: 'retries a lost lease for longer, and gives a later refusal its own 30 s',
  },
  {
    id: 'owed-tick-close',
    title: 'a close withdraws an attempt whose Begin is in flight',
    edits: [{ file: OWED, original: '() => void this.#withdraw(id)', replacement: '() => undefined' }],
    test: 'frees only its own record if it closes during Begin (S7)',
  },
  {
    id: 'owed-tick-withdrawn-takeover',
    title: 'a withdrawn attempt takes no record over',
    edits: [{ file: OWED, original: 'this.#withdrawn.has(id.attemptId)', replacement: 'false' }],
    test: 'frees only its own record if it closes during Begin (S7)',
  },
  {
    id: 'partition-until-return',
    title: 'a partition passes on only after its function has returned',
    edits: [
      {
        file: 'client/src/jobs/partitions.ts',
        original: '    task.lease?.abortSignal(',
        replacement: '    void task.lease?.release();\n    task.lease?.abortSignal(',
      },
    ],
    test: 'keeps the lease of a partition that it gives up until the function has returned',
  },
  {
    id: 'partition-count-check',
    title: 'a worker looks for other counts with a new watch before it starts',
    edits: [
      {
        file: 'client/src/jobs/partitions.ts',
        original: 'return this.#rivalIn(view) === undefined;',
        replacement: 'return view !== undefined;',
      },
    ],
    test: 'does not start beside another count that its outdated view has missed',
  },
  {
    id: 'partition-count-rival',
    title: 'the partitions of a worker that has left keep another count out',
    edits: [
      {
        file: 'client/src/jobs/partition-group.ts',
        original: 'countOf(id) === count ||',
        replacement: '!this.#held.has(this.names.worker(id)) ||',
      },
    ],
    test: 'starts with a new count only when the functions of the old count have returned',
  },
];
