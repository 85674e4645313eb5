import type { Mutant } from '../mutant.js';

const SEQUENCER = 'client/src/arguments/sequencer.ts';
const REFUSAL = "is refused before any SQL if it is malformed, a reader's or another lock's";

/** Mutants of sequencers, cancelled transactions and gRPC handlers. */
export const SERVICES_MUTANTS: readonly Mutant[] = [
  {
    id: 'sequencer-reader',
    title: "a reader's sequencer is refused",
    edits: [{ file: SEQUENCER, original: "if (mode === 's')", replacement: 'if (false)' }],
    test: REFUSAL,
  },
  {
    id: 'sequencer-name',
    title: 'a sequencer must hold every name of its receiver',
    edits: [{ file: SEQUENCER, original: "held.split('~').includes", replacement: 'held.includes' }],
    test: REFUSAL,
  },
  {
    id: 'cancelled-connection',
    title: 'a connection is not reused after a cancel request',
    edits: [
      {
        file: 'client/src/sql/interrupt.ts',
        original: 'return false;',
        replacement: "return Boolean(await client.query('rollback'));",
      },
    ],
    test: 'leaves the guard behind PgBouncer',
  },
  {
    id: 'grpc-unsafe-retry',
    title: 'only a repeatable call is answered with UNAVAILABLE',
    edits: [{ file: 'client/src/grpc/status.ts', original: ' && options.repeatable === true', replacement: '' }],
    test: 'invites no retry of a call without a key',
  },
];
