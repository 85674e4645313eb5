import { type Edit, type Mutant, sqlEdit } from '../mutant.js';

function inStore(file: string, original: string, replacement: string): Edit {
  return { file: `server/src/store/postgres/${file}`, original, replacement };
}

/** Mutants of the safeguards against faults of PostgreSQL itself. */
export const DATABASE_FAULT_MUTANTS: readonly Mutant[] = [
  {
    id: 'database-lost-locks',
    title: 'holders learn that the connection of their advisory locks has ended',
    edits: [inStore('advisory/session-locks.ts', 'if (lost.length > 0) this.options.lost(lost);', '')],
    test: 'F1: are lost with the lock connection, and are not granted again before expiry (S1, S3)',
  },
  {
    id: 'database-logged-table',
    title: 'the table of leases outlives a crash',
    edits: [
      sqlEdit('create table if not exists holdfast.leases', 'create unlogged table if not exists holdfast.leases'),
    ],
    test: 'F2: leases survive a database crash and tokens rise, without a server restart',
  },
  {
    id: 'database-timeline',
    title: 'the identity of a database includes its timeline',
    edits: [sqlEdit('left(pg_walfile_name(pg_current_wal_lsn()), 8)', "'-'")],
    hangs: true,
    test: 'F4: leases survive a failover, and grants pause until any lost leases have expired',
  },
  {
    id: 'database-pooler-probe',
    title: 'a transaction pooler is detected',
    edits: [
      inStore('connection/pooler-probe.ts', 'if (await probe(connection, options)) return;', 'if (options) return;'),
    ],
    hangs: true,
    test: 'F5: are refused behind a transaction pooler',
  },
  {
    id: 'database-fewer-connections',
    title: 'a pool continues with the connections that it has',
    edits: [
      inStore(
        'connection/connection-pool.ts',
        'if (this.#open.size > 0 || this.#closed) return;',
        'this.#open.clear();',
      ),
    ],
    test: 'F6: the server works with fewer connections than its pool size',
  },
  {
    id: 'database-read-only',
    title: 'a server disconnects from a read-only database',
    edits: [inStore('connection/connection.ts', '|25006', '')],
    test: 'F8: the server disconnects from a read-only database and reconnects when it is writable',
  },
  {
    id: 'database-conflict-retry',
    title: 'a call is retried after a transaction conflict',
    edits: [inStore('dispatcher.ts', 'tries === MAX_TRIES ||', 'tries > 0 ||')],
    tests: ['test/stores/postgres/postgres-operation.test.ts'],
    test: 'is retried immediately',
  },
  {
    id: 'database-lock-numbers',
    title: 'each name has an advisory lock of its own',
    edits: [inStore('advisory/lock-key.ts', 'return EXPRESSIONS[kind];', 'return kind && EXPRESSIONS.hashtext;')],
    test: 'F10: distinguish two names with the same 32-bit hash',
  },
  {
    id: 'database-earlier-grant',
    title: 'a retry recovers its earlier grant',
    edits: [sqlEdit('l.hash = b.hash or l.hash = any (b.earlier::uuid[]) as own', 'false as own')],
    test: 'F11: a commit cut off by a disconnect is not reported as a grant, and a retry finds the lease (S6)',
  },
];
