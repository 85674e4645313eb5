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
    id: 'sequencer-permit',
    title: "a lock's receiver refuses a permit",
    edits: [{ file: SEQUENCER, original: "kind === 'lock' && slots !== undefined", replacement: 'false' }],
    test: 'is refused by a receiver that protects the other kind',
  },
  {
    id: 'cancelled-connection',
    title: 'a backend notices the closed socket of a cancelled call',
    edits: [{ file: 'client/src/sql/connection-check.ts', original: '[...begin, CHECK, ', replacement: '[...begin, ' }],
    test: 'leaves the guard behind PgBouncer',
    hangs: true,
  },
  {
    id: 'grpc-field-with-presence',
    title: 'a field with presence is compared even at its default',
    edits: [{ file: 'client/src/grpc/requests.ts', original: '? ZEROS : []', replacement: '? ZEROS : ZEROS' }],
    test: 'takes a request with an added or removed field for a retry, unless that field says something',
  },
  {
    id: 'grpc-unsafe-retry',
    title: 'only a repeatable call is answered with UNAVAILABLE',
    edits: [
      {
        file: 'client/src/grpc/status.ts',
        original: 'isTransient && options.repeatable === true',
        replacement: 'isTransient',
      },
    ],
    test: 'invites no retry of a call without a key',
  },
];
