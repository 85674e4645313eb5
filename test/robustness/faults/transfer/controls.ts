import type { TransferControl } from './transfer-run.js';

const EXAMPLE = 'client/examples/transfer.ts';

/** Each control disables one safeguard, and names the fault that exposes it and the expected violation. */
export const TRANSFER_CONTROLS: readonly TransferControl[] = [
  {
    without: 'the completion in the transaction that moves the money',
    edits: [
      {
        file: EXAMPLE,
        original: 'attempt.complete(tx, await move(tx, key, request))',
        replacement: 'move(tx, key, request)',
      },
      {
        file: EXAMPLE,
        original: 'fingerprint: { from, to, cents } }',
        replacement: "fingerprint: { from, to, cents }, ifUnknown: 'retry' }",
      },
    ],
    breaks: /^S7\/I9: .* was done \d+ times/,
    by: ['a worker killed', 'PostgreSQL killed'],
    leasedOnly: true,
  },
  {
    without: 'the guard',
    edits: [
      {
        file: 'client/src/postgres/guard.ts',
        original: 'inTransaction(pool, options, opening,',
        replacement: 'inTransaction(pool, {}, () => (fence ? [] : opening()),',
      },
      { file: EXAMPLE, original: 'await fence(tx, lease);', replacement: '' },
      { file: EXAMPLE, original: 'waitMs: 0, withinMs: lease.remainingMs()', replacement: 'waitMs: 0' },
    ],
    breaks: /^money is not conserved|^account /,
    by: ['a worker paused'],
  },
];
