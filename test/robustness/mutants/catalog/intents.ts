import { type Mutant, sqlEdit } from '../mutant.js';

const RULES = 'server/src/idempotency/intent-rules.ts';
const EMBEDDED = ['test/stores/contract/embedded-intents.test.ts'];
const POSTGRES = ['test/stores/postgres/postgres-intents.test.ts'];

/** Mutants of intents at the server. */
export const INTENTS_MUTANTS: readonly Mutant[] = [
  {
    id: 'intent-overtaken',
    title: 'a superseded attempt records no outcome',
    edits: [
      {
        file: RULES,
        original: 'record.leaseId === leaseId && record.token === token &&',
        replacement: "(record.leaseId === leaseId || leaseId !== '') && record.token >= token &&",
      },
    ],
    tests: EMBEDDED,
    test: 'refuses to finish an attempt after another has taken over (S7)',
  },
  {
    id: 'intent-late-beginning',
    title: 'no attempt takes over from a later one',
    edits: [
      { file: RULES, original: 'if (record.token >= token) return', replacement: 'if (record.token < 0n) return' },
    ],
    tests: EMBEDDED,
    test: 'refuses a takeover by an older attempt or with another fingerprint (S7)',
  },
  {
    id: 'intent-lease',
    title: 'an attempt holds the lease of its key',
    edits: [
      {
        file: 'server/src/handlers/intents/attempt-leases.ts',
        original: 'if (await this.isHeld(attempt)) return undefined;',
        replacement: 'if (attempt.token > 0n) return undefined;',
      },
    ],
    test: 'refuses Begin and Settle without the key’s lease (S7)',
  },
  {
    id: 'intent-on-disk',
    title: 'Begin is durable before it is acknowledged',
    edits: [
      {
        file: 'server/src/store/embedded/intents/embedded-intents.ts',
        original: '    await this.#durable(name);',
        replacement: '    void this.#durable(name).catch(() => undefined);',
      },
    ],
    test: 'respond only when the state they depend on is durable',
  },
  {
    id: 'intent-overtaken-postgres',
    title: 'a superseded attempt records no outcome (PostgreSQL)',
    edits: [
      sqlEdit(
        'elsif known.lease_id <> a.lease_id or known.token <> a.token or known.identity not in',
        'elsif known.identity not in',
      ),
    ],
    tests: POSTGRES,
    test: 'refuses to finish an attempt after another has taken over (S7)',
  },
  {
    id: 'intent-late-beginning-postgres',
    title: 'no attempt takes over from a later one (PostgreSQL)',
    edits: [sqlEdit('elsif known.token >= a.token then', 'elsif known.token < 0 then')],
    tests: POSTGRES,
    test: 'refuses a takeover by an older attempt or with another fingerprint (S7)',
  },
];
