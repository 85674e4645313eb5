import type { Mutant } from '../mutant.js';

const SCHEDULED = 'client/src/jobs/scheduled.ts';

/** Mutants of scheduled jobs and partitions. */
export const JOBS_MUTANTS: readonly Mutant[] = [
  {
    id: 'tick-lock-stays',
    title: 'a tick lock stays taken after its release',
    edits: [{ file: SCHEDULED, original: 'holdLeastMs: ttlMs, ', replacement: '' }],
    test: 'runs once, however late the timer of a replica whose clock is behind by the tolerance',
  },
  {
    id: 'tick-lock-length',
    title: 'a tick lock outlasts the window of the slowest clock',
    edits: [{ file: SCHEDULED, original: '2 * toleranceMs + Math.floor', replacement: 'toleranceMs + Math.floor' }],
    test: 'runs once, however late the timer of a replica whose clock is behind by the tolerance',
  },
  {
    id: 'tick-late-grant',
    title: 'a tick lock that was granted late runs nothing',
    edits: [{ file: SCHEDULED, original: "return isLate() ? 'late' : undefined;", replacement: 'return undefined;' }],
    test: 'does not run again for a request that arrives after the first tick lock has ended',
  },
  {
    id: 'partition-until-return',
    title: 'a partition passes on only after its function has returned',
    edits: [
      {
        file: 'client/src/jobs/partitions.ts',
        original: '    task.isEnding = true;',
        replacement: '    task.isEnding = true;\n    void task.lease?.release();',
      },
    ],
    test: 'keeps the lease of a partition that it gives up until the function has returned',
  },
];
