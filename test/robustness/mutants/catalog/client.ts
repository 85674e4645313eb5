import { lines, type Mutant } from '../mutant.js';

/** Mutants of the client. */
export const CLIENT_MUTANTS: readonly Mutant[] = [
  {
    id: 'client-anchor',
    title: 'an extension counts from when the client sent its anchor, not from the reply',
    edits: [
      {
        file: 'client/src/session/leases.ts',
        original: '    lease.deadline.raise(anchor, durationMs);',
        replacement:
          '    lease.deadline.raise({ monotonicMs: this.ctx.clock.nowMs(), wallMs: this.ctx.clock.wallMs() }, durationMs);',
      },
    ],
    test: 'counts an extension from the heartbeat it is anchored at',
  },
  {
    id: 'client-own-clock',
    title: 'a lease ends by the client’s own clock, without a message or a timer',
    edits: [
      {
        file: 'client/src/session/leases.ts',
        original: "    this.#lose(lease, 'deadline');\n    return 0;",
        replacement: '    return lease.ttlMs / 2;',
      },
    ],
    test: 'ends after a stall even before a timer fires',
  },
  {
    id: 'client-abort-margin',
    title: 'a lease ends for its holder before its deadline',
    edits: [
      {
        file: 'client/src/timeline.ts',
        original: 'return Math.min(optionMs ?? Math.min(ttlMs * MARGIN_SHARE, MAX_MARGIN_MS), ttlMs / 2);',
        replacement: 'return Math.min(optionMs ?? Math.min(ttlMs * MARGIN_SHARE, MAX_MARGIN_MS), 0);',
      },
    ],
    test: 'ends for the holder at the abort margin, with the release after the deadline',
  },
  {
    id: 'client-goaway',
    title: 'a client reconnects on GOAWAY, before the connection closes',
    edits: [
      {
        file: 'client/src/session/link.ts',
        original: 'if (connection === this.#current) this.move();',
        replacement: 'if (connection !== this.#current) this.move();',
      },
    ],
    test: 'reconnects on GOAWAY before the connection closes',
  },
  {
    id: 'client-grant-anchor',
    title: 'a grant counts from when the client sent its anchor, not from the reply',
    edits: [
      {
        file: 'client/src/session/leases.ts',
        original: 'new Deadline(anchor, validity.durationMs)',
        replacement:
          'new Deadline({ monotonicMs: this.ctx.clock.nowMs(), wallMs: this.ctx.clock.wallMs() }, validity.durationMs)',
      },
    ],
    test: 'counts from when the request was sent, however late the grant arrives',
  },
  {
    id: 'client-replaced-secrets',
    title: 'a client presents replaced secrets while a node may still store one',
    edits: [
      {
        file: 'client/src/session/secrets.ts',
        original: 'this.#replaced = this.#earlier.length;',
        replacement: 'this.#earlier = NONE;',
      },
    ],
    test: 'keeps every secret until two TTLs after the server confirms one (S6)',
  },
  {
    id: 'client-snapshot-secrets',
    title: 'a new session discards the secrets that a snapshot has copied',
    edits: [{ file: 'client/src/session/session.ts', original: '    secrets.renew();\n', replacement: '' }],
    tests: ['test/unit/client/session/snapshots.test.ts'],
  },
  {
    id: 'client-snapshot-stream',
    title: 'an idle client makes no request on a stream that may stem from a snapshot',
    edits: [
      {
        file: 'client/src/session/session.ts',
        original: '    this.#dropOverdueStream();\n    return this.#acquisitions',
        replacement: '    return this.#acquisitions',
      },
    ],
    tests: ['test/unit/client/session/snapshots.test.ts'],
  },
  {
    id: 'client-suspended',
    title: 'time that passed by the wall clock alone counts against a lease',
    edits: [
      {
        file: 'client/src/session/deadline.ts',
        original: 'Math.min(this.#monotonicMs - clock.nowMs(), this.#wallMs - clock.wallMs())',
        replacement: 'this.#monotonicMs - clock.nowMs()',
      },
    ],
    test: 'is shortened by a wall clock that runs ahead, never lengthened by one that is set back',
  },
  {
    id: 'dead-on-arrival',
    title: 'a grant that is dead on arrival is refused by its client',
    edits: [
      {
        file: 'client/src/session/leases.ts',
        original: 'deadline === undefined || leftMs <= marginMs + ROUNDING_MS',
        replacement: 'deadline === undefined',
      },
    ],
    test: 'releases a grant that arrives expired, and retries',
  },
  {
    id: 'ids-rise',
    title: 'frame ids rise over the streams of a session',
    edits: [
      {
        file: 'client/src/session/outbox.ts',
        original: lines('    this.#epoch += 1;', ''),
        replacement: lines('    this.#epoch += 1;', '    this.#lastId = this.#offeredId = 0;', ''),
      },
    ],
    test: 'ignores an anchor from an older stream',
  },
  {
    id: 'older-permit-holder',
    title: 'a watcher never sees an older permit holder after a newer one',
    edits: [
      {
        file: 'client/src/watching/name-watch-state.ts',
        original: 'token < lastToken && ',
        replacement: 'token === -1n && ',
      },
    ],
    test: 'includes readers and permit holders',
  },
  {
    id: 'watch-newest-holder',
    title: 'a watcher never sees an older holder after a newer one, even from a stale server',
    edits: [{ file: 'client/src/watching/name-watch-state.ts', original: 'if (!isNew) continue;', replacement: '' }],
    test: 'never returns to an older holder reported by another server (S2)',
  },
  {
    id: 'client-connects-before-leaving',
    title: 'a client opens the new connection before it closes the old one',
    edits: [
      {
        file: 'client/src/session/link.ts',
        original: '    this.ctx.alarms.clear(this.#retry);\n    this.#dial();\n  }',
        replacement: "    this.drop('left at once');\n  }",
      },
    ],
    test: 'H8: are recycled by --max-connection-age without affecting clients',
  },
  {
    id: 'client-interval-before-resumed',
    title: 'a resuming client beats at the interval that its leases need',
    edits: [
      {
        file: 'client/src/session/heartbeats.ts',
        original: 'Math.min(this.ctx.intervalMs, heartbeatIntervalMs(stage.lease.ttlMs))',
        replacement: 'this.ctx.intervalMs',
      },
    ],
    test: 'suit the leases from `Opened` on, so that a server that freezes before `Resumed` is left in time',
  },
];
