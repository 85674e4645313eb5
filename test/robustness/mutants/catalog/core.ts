import { lines, type Mutant } from '../mutant.js';

function takeover(id: string, title: string, original: string, replacement: string, test: string): Mutant {
  const edits = [{ file: 'server/src/core/unary/takeovers.ts', original, replacement }];
  return { id: `takeover-${id}`, title, edits, test };
}

/** Mutants of the server’s core. */
export const CORE_MUTANTS: readonly Mutant[] = [
  takeover(
    'once',
    'a unary lock is counted at one server',
    'if (isStronger) this.#announce(id, token);',
    'if (isStronger) return;',
    'stays with the granting server while a balancer spreads the extensions',
  ),
  takeover(
    'successor',
    'a unary lock that has been replaced is not taken over',
    'if (isReplaced) {',
    'if (false) {',
    'does not take over a lock whose successor this server has granted (S1)',
  ),
  {
    id: 'capacity-beside-others',
    title: 'only compatible requests are served together',
    edits: [
      {
        file: 'server/src/core/policies/exclusive-policy.ts',
        original: 'this.waiting.availability.hasNoHolderOrCall(resource)',
        replacement: '(this.waiting.availability.hasNoHolderOrCall(resource) || resource.isNonExclusive)',
      },
    ],
    test: 'keep a local writer from asking the store while they are held',
  },
  {
    id: 'mark-at-disconnect',
    title: 'the waiters behind a client that disconnects are served',
    edits: [
      {
        file: 'server/src/core/sessions/sessions.ts',
        original: 'if (resource.waiters.size > 0) this',
        replacement: 'if (lease !== undefined) this',
      },
    ],
    test: 'is served as soon as the waiter ahead disconnects (L1)',
  },
  {
    id: 'mark-at-silence',
    title: 'the waiters behind a client that falls silent are served',
    edits: [
      {
        file: 'server/src/core/queues/wait-queues.ts',
        original: 'addAt(resource, request.owner.silentAtMs)',
        replacement: 'addAt(resource, Infinity)',
      },
    ],
    test: 'is served as soon as the waiter ahead falls silent (L1)',
  },
  {
    id: 'mark-dependents',
    title: 'a change to one resource of a waiter marks those at which it holds others up',
    edits: [
      {
        file: 'server/src/core/policies/lock-policies.ts',
        original: 'this.ctx.marks.addWith(resource, next);',
        replacement: '',
      },
    ],
    test: 'lets a reader pass a multi-resource writer when another of its resources is taken (L1)',
  },
  {
    id: 'estimate-outdated',
    title: 'an earlier estimate of a remote wait counts only as far as the announced age supports it',
    edits: [
      {
        file: 'server/src/core/queues/precedence.ts',
        original: 'Math.max(earlierEstimateMs, nowMs - waitedMs / rate)',
        replacement: 'earlierEstimateMs',
      },
    ],
    test: 'does not wait for a server that waits for this one, because its clock has stood still (L1)',
  },
  {
    id: 'overdue-own-deadlines',
    title: 'a late frame meets its own overdue deadlines, however many others are due',
    edits: [
      {
        file: 'server/src/core/structures/timer-queue.ts',
        original: 'for (const { deadline } of concerns) {',
        replacement: 'for (const { deadline } of [...concerns].slice(0, 0)) {',
      },
    ],
    test: 'do not let a late heartbeat revive a lease that expired after them (S4)',
  },
  {
    id: 'split-vote-retry',
    title: 'a request that does not wait is repeated if the store refused it without a holder',
    edits: [
      {
        file: 'server/src/core/acquire/grant-calls.ts',
        original: 'request.foundNoHolder = answer.mayBeFree === true;',
        replacement: '',
      },
    ],
    test: 'repeats a request that does not wait for a short time, while the store shows no holder (L1)',
  },
  {
    id: 'weight-all-slots',
    title: 'a weighted lease takes every one of its slots in the store',
    edits: [
      {
        file: 'server/src/core/model/lease-request.ts',
        original: 'slots.map((slot) => slotKey(this.resource.key, slot)).sort()',
        replacement: 'slots.slice(0, 1).map((slot) => slotKey(this.resource.key, slot))',
      },
    ],
    test: 'count every slot of a weighted lease at the other server (S1)',
  },
  {
    id: 'waiting-writers',
    title: 'readers wait for a writer at another server',
    edits: [
      {
        file: 'server/src/core/queues/service-order.ts',
        original: 'this.#isBehindWriter(resource, request)',
        replacement: 'false',
      },
    ],
    test: 'drain at all servers when a writer waits at one',
  },
  {
    id: 'service-order',
    title: 'a waiter is not overtaken at another server',
    edits: [
      {
        file: 'server/src/core/time/timing.ts',
        original: 'const SLACK_MS = 50;',
        replacement: 'const SLACK_MS = 5_000;',
      },
    ],
    tests: ['test/simulation/order.test.ts'],
    test: 'serves waiters in order across servers once messages are prompt, on PostgreSQL (L2)',
  },
  {
    id: 'earlier-readers',
    title: 'readers do not wait for a writer at another server that came later',
    edits: [
      {
        file: 'server/src/core/queues/precedence.ts',
        original: 'goesBefore(first.sinceMs, sinceMs, margin)',
        replacement: 'true',
      },
    ],
    test: 'do not wait for writers that came later, and wait for them in turn (L1)',
  },
  {
    id: 'reserved-elsewhere',
    title: 'reservations of a multi-resource request apply at all servers',
    edits: [
      {
        file: 'server/src/core/queues/service-order.ts',
        original: '.follow(RESOURCE_RESERVED)',
        replacement: '',
      },
    ],
    test: 'reserves its resources at that server, only while it waits (L2)',
  },
  {
    id: 'orphaned-grants',
    title: 'an undelivered grant is released when its client has changed servers',
    edits: [
      {
        file: 'server/src/core/sessions/resumption.ts',
        original: 'this.#moved.onListedOpen(reply.session, entry);',
        replacement: '',
      },
    ],
    test: 'does not block waiters until expiry if the previous server grants it late (L1)',
  },
  {
    id: 'anchor-before-call',
    title: 'an anchor was received before the store was called',
    edits: [
      {
        file: 'server/src/core/leases/extensions.ts',
        original: 'anchoredValidity(this.ctx.settings, anchor,',
        replacement: 'anchoredValidity(this.ctx.settings, request.owner.recipient?.anchor ?? anchor,',
      },
      {
        file: 'server/src/core/leases/extensions.ts',
        original: 'renewed > 0 ? anchor.frameId : 0',
        replacement: 'renewed > 0 ? attachment.anchor.frameId : 0',
      },
    ],
    test: 'measures an extension from its heartbeat, however late the store responds',
  },
  {
    id: 'anchor-sent',
    title: 'an extension names the frame its duration counts from',
    edits: [
      {
        file: 'server/src/core/leases/extensions.ts',
        original: 'renewed > 0 ? anchor.frameId : 0',
        replacement: 'renewed > 0 ? attachment.anchor.frameId : 0',
      },
    ],
    test: 'measures an extension from its heartbeat, however late the store responds',
  },
  {
    id: 'core-deadline-from-call',
    title: 'the server’s deadline counts from the call to its store',
    edits: [
      {
        file: 'server/src/core/storage/store-batcher.ts',
        original: 'done(answer, calledAtMs);',
        replacement: 'done(answer, clock.nowMs());',
      },
    ],
    test: 'subtracts store latency from the validity',
  },
  {
    id: 'dead-session-waiter',
    title: 'the waiters of a dead session leave their queues',
    edits: [
      { file: 'server/src/core/leases/lease-ends.ts', original: 'this.scheduler.cancelAll(all);', replacement: '' },
    ],
    test: 'keeps queue positions only for the grace period',
  },
  {
    id: 'deadline-in-both-layers',
    title: 'a late grant is refused by the store or by the core, which both count from the call',
    edits: [
      {
        file: 'server/src/core/storage/store-batcher.ts',
        original: 'done(answer, calledAtMs);',
        replacement: 'done(answer, clock.nowMs());',
      },
      {
        file: 'server/src/store/redlock/coordinator/calls/acquire-call.ts',
        original: 'this.actions.nowMs() < this.params.grantUntilMs',
        replacement: 'this.actions.nowMs() < this.params.grantUntilMs + (this.actions.nowMs() - this.calledAtMs)',
      },
      {
        file: 'server/src/store/redlock/coordinator/calls/hand-off-call.ts',
        original: 'this.actions.nowMs() >= this.params.grantUntilMs',
        replacement: 'this.actions.nowMs() >= this.params.grantUntilMs + (this.actions.nowMs() - this.calledAtMs)',
      },
      {
        file: 'server/src/store/redlock/coordinator/coordinator.ts',
        original: 'const calledAtMs = first?.calledAtMs ?? this.#actions.nowMs();',
        replacement: 'const calledAtMs = this.#actions.nowMs();',
      },
    ],
    test: 'does not deliver a grant with too little validity left, and tries again',
  },
  {
    id: 'detached-waiters',
    title: 'grants skip waiters whose client is silent',
    edits: [
      {
        file: 'server/src/core/queues/wait-queues.ts',
        original: "(presence === 'silent' && waitMs === 0)",
        replacement: "presence === 'silent'",
      },
    ],
    test: 'skips a waiter that is silent for three intervals, until its next heartbeat',
  },
  {
    id: 'drift-subtracted',
    title: 'clock drift is subtracted from the client deadline and added to the stored expiry',
    edits: [
      {
        file: 'server/src/core/model/validity.ts',
        original: '(serverMs - anchor.receivedAtMs) * (1 - settings.clockRateDrift) - settings.clockMarginMs',
        replacement: 'serverMs - anchor.receivedAtMs',
      },
      {
        file: 'server/src/store/redlock/coordinator/lease-timing.ts',
        original: 'return Math.ceil(ttlMs * (1 + this.settings.clockRateDrift) + this.settings.clockMarginMs);',
        replacement: 'return Math.ceil(ttlMs);',
      },
    ],
    test: 'grants a free resource with a validity anchored at a frame the client sent (S3)',
  },
  {
    id: 'held-set',
    title: 'only leases that a heartbeat reports as held are extended',
    edits: [
      {
        file: 'server/src/core/leases/extensions.ts',
        original: "if (verdict === 'differs') {",
        replacement: 'if (frame.pushSeen < 0) {',
      },
      {
        file: 'server/src/core/leases/extensions.ts',
        original: "verdict === 'agrees' && attachment.listAwaitedFor === undefined",
        replacement: 'verdict !== undefined',
      },
      {
        file: 'server/src/core/leases/extensions.ts',
        original: '!extendable || !attachment.held.isSeen(request.id)',
        replacement: '!extendable',
      },
    ],
    test: 'never extends a grant the client has not seen',
  },
  {
    id: 'no-freeing-at-detach',
    title: 'the end of a stream releases no lease',
    edits: [
      {
        file: 'server/src/core/sessions/sessions.ts',
        original: '    ctx.settleSession(session);',
        replacement: lines('    this.leaseEnds.releaseAll(session);', '    ctx.settleSession(session);'),
      },
    ],
    test: 'frees nothing when a stream ends, and lets the lease expire',
  },
  {
    id: 'no-freeing-at-grace',
    title: 'the end of the grace period releases no lease',
    edits: [
      {
        file: 'server/src/core/leases/lease-ends.ts',
        original: "if (request.state === 'unadopted') this.remove(request, 'expired');",
        replacement: "this.releaseRequest(request, 'expired');",
      },
    ],
    test: 'frees nothing when a stream ends, and lets the lease expire',
  },
  {
    id: 'no-freeing-at-lapse',
    title: 'the server deadline releases no lease',
    edits: [
      {
        file: 'server/src/core/leases/lease-ends.ts',
        original: 'this.ctx.timers.set(request.deadline, request.deadlines.storeMs);',
        replacement: "this.releaseRequest(request, 'expired');",
      },
    ],
    test: 'does not release an expired lease, and grants only after it expires in the store (L3)',
  },
  {
    id: 'several-freed-meanwhile',
    title: 'a release notification during a grant call is remembered',
    edits: [
      {
        file: 'server/src/core/model/resource-mode.ts',
        original: "hinted: { refused: 'ready',",
        replacement: "hinted: { refused: 'backing_off',",
      },
    ],
    test: 'triggers an immediate retry if the call is refused',
  },
  {
    id: 'several-given-up',
    title: 'an abandoned lease is released under all of its secrets',
    edits: [
      {
        file: 'server/src/core/sessions/moved-requests.ts',
        original: 'const hashes = [...request.earlierHashes, request.hash];',
        replacement: 'const hashes = [request.hash];',
      },
    ],
    test: 'releases a lease that was adopted elsewhere',
  },
  {
    id: 'several-granted-elsewhere',
    title: 'an abandoned lease is released even if this server knows it only as a waiter',
    edits: [
      {
        file: 'server/src/core/sessions/moved-requests.ts',
        original: lines(
          'if (known !== undefined && !this.#mayHaveMoved) {',
          "      this.leaseEnds.releaseRequest(known, 'released', answer);",
        ),
        replacement: lines(
          'if (known !== undefined) {',
          "      this.leaseEnds.releaseRequest(known, 'released', answer);",
        ),
      },
    ],
    test: 'releases a lease granted elsewhere to a request still queued here',
  },
  {
    id: 'several-moved-holder',
    title: 'waiters ask the store for a resource whose holder is disconnected',
    edits: [
      {
        file: 'server/src/core/queues/availability.ts',
        original: "(state === 'held' && owner.recipient === undefined)",
        replacement: 'false',
      },
    ],
    test: 'B4b: unblocks waiters at the previous server on release, before the old deadline (L1)',
  },
  {
    id: 'several-one-answer',
    title: 'a requeued request gets one answer',
    edits: [
      {
        file: 'server/src/core/model/session.ts',
        original: 'if (this.requests.get(id) === request && this.#hasListed(id)) ',
        replacement: '',
      },
    ],
    test: 'keeps a lease granted elsewhere while still queued at the first server',
  },
  {
    id: 'several-outdated',
    title: 'a resuming client’s state overrides a stale queue entry',
    edits: [
      {
        file: 'server/src/core/sessions/moved-requests.ts',
        original: 'if (known === undefined || !this.#mayHaveMoved) return;',
        replacement: 'if (known === undefined || this.#mayHaveMoved) return;',
      },
    ],
    test: 'keeps a lease granted elsewhere while still queued at the first server',
  },
  {
    id: 'several-one-keeper',
    title: 'a free resource is reserved for one request at a time',
    edits: [
      {
        file: 'server/src/core/policies/reservations.ts',
        original: 'this.#onOvertaken(first);',
        replacement:
          'for (const { request } of resource.waiters.owners()) if (request.isMultiResource) this.#onOvertaken(request);',
      },
      {
        file: 'server/src/core/policies/reservations.ts',
        original: 'reserver === undefined && this.#reservations.has(request)',
        replacement: '!isReserved && this.#reservations.has(request)',
      },
    ],
    test: 'reserves a free resource at most half of the time, however many such requests wait (L2)',
  },
  {
    id: 'several-crowd',
    title: 'a long multi-resource queue is scanned once per event-loop turn',
    edits: [
      {
        file: 'server/src/core/marks.ts',
        original: 'if (!resource.isMarked) {',
        replacement: '{',
      },
    ],
    tests: ['test/unit/server/core/acquire/multi-resource-locks.test.ts'],
  },
  {
    id: 'deadlock-here',
    title: 'a deadlock within one server is detected',
    edits: [
      {
        file: 'server/src/core/deadlocks/wait-graph.ts',
        original: 'if (isUnder(origin, leaseId, owner.identity, edges)) {',
        replacement: 'if (false) {',
      },
    ],
    test: 'fail the request that closes the cycle, naming every lease in it (L5)',
  },
  {
    id: 'deadlock-elsewhere',
    title: 'a deadlock across servers is detected',
    edits: [
      {
        file: 'server/src/core/deadlocks/deadlocks.ts',
        original: 'else if (request.under.length > 0) this.#detectors.declared.check();',
        replacement: '',
      },
    ],
    test: 'fail the newest request within a second, naming every lease and client (L5)',
  },
  {
    id: 'deadlock-held',
    title: 'a lease that is being released is not part of a deadlock',
    edits: [
      {
        file: 'server/src/core/deadlocks/wait-graph.ts',
        original: "({ owner, state }) => state === 'held' && this.isCurrent(owner)",
        replacement: '({ lease }) => lease !== undefined',
      },
    ],
    test: 'ignore a lease that is being released',
  },
  {
    id: 'deadlock-attested',
    title: 'every edge of a cycle across servers is confirmed after detection',
    edits: [
      {
        file: 'server/src/core/deadlocks/distributed-detector.ts',
        original: '(reportedAfterMs.get(entry) ?? nowMs) >= seenMs',
        replacement: 'entry.id.length > 0',
      },
    ],
    test: 'are not reported if a waiter cancels while the cycle is being confirmed',
  },
  {
    id: 'deadlock-fresh',
    title: 'only recent replies confirm a cycle across servers',
    edits: [
      {
        file: 'server/src/core/deadlocks/distributed-detector.ts',
        original: 'nowMs - this.#pacer.freshMs',
        replacement: '0',
      },
    ],
    test: 'are not confirmed by stale replies',
  },
  {
    id: 'deadlock-during-grant-call',
    title: 'a deadlock victim with a store call in flight fails once the store refuses it',
    edits: [
      {
        file: 'server/src/core/acquire/scheduler.ts',
        original: 'this.deadlocks.deferredFailure(request)',
        replacement: 'undefined',
      },
    ],
    test: 'fail a request that almost always has a slow store call in flight',
  },
  {
    id: 'messages-bundled',
    title: 'every message of a peer batch is delivered',
    edits: [
      {
        file: 'server/src/core/peers/peer-channel.ts',
        original: 'payload.split(SEPARATOR).slice(1)',
        replacement: '[]',
      },
    ],
    test: 'reserves its resources even among hundreds of reservations (L2)',
  },
  {
    id: 'deadlock-guessed',
    title: 'a suspected deadlock fails no request',
    edits: [
      {
        file: 'server/src/core/deadlocks/deadlocks.ts',
        original: "if (edges === 'declared') this.#failOrDefer(request, cycle);",
        replacement: 'if (edges.length > 0) this.#failOrDefer(request, cycle);',
      },
    ],
    tests: ['test/unit/server/core/deadlocks/suspected-deadlocks.test.ts'],
  },
  {
    id: 'deadlock-guesses-apart',
    title: 'suspected waits do not delay the detection of declared deadlocks',
    edits: [
      {
        file: 'server/src/core/deadlocks/local-report.ts',
        original: 'if (under.length === 0 || ',
        replacement: 'if (',
      },
    ],
    test: 'are detected promptly among many suspected deadlocks',
  },
  {
    id: 'acquire-answered-twice',
    title: 'an Acquire is answered once',
    edits: [
      {
        file: 'server/src/core/acquire/scheduler.ts',
        original: "request.owner.notify(request, { kind: 'denied', ...details,",
        replacement: "for (const _ of [1, 2]) request.owner.notify(request, { kind: 'denied', ...details,",
      },
    ],
    tests: ['test/simulation/fuzz/fuzz.test.ts'],
    test: 'finds no violation in sessions',
  },
  {
    id: 'ids-unchecked',
    title: 'frame ids must increase',
    edits: [
      {
        file: 'server/src/core/sessions/stream-handler.ts',
        original: 'if (frame.id <= session.lastFrameId) {',
        replacement: 'if (frame.id < 0) {',
      },
    ],
    tests: ['test/simulation/fuzz/fuzz.test.ts'],
    test: 'finds no violation in sessions',
  },
  {
    id: 'session-secret-unchecked',
    title: 'resuming a session requires its secret',
    edits: [
      {
        file: 'server/src/core/sessions/sessions.ts',
        original: ' || session.credentials.secretHash !== frame.secretHash) {',
        replacement: ') {',
      },
    ],
    tests: ['test/simulation/fuzz/fuzz.test.ts'],
    test: 'finds no violation in sessions',
  },
  {
    id: 'heartbeats-unanswered',
    title: 'a heartbeat is answered even if it extends nothing',
    edits: [
      {
        file: 'server/src/core/leases/extensions.ts',
        original: '    if (pending > 0) return;',
        replacement: '    if (pending > 0 || renewed === 0) return;',
      },
    ],
    tests: ['test/simulation/fuzz/fuzz.test.ts'],
    test: 'finds no violation in sessions',
  },
  {
    id: 'freed-by-the-cut',
    title: 'a lease outlives its stream',
    edits: [
      {
        file: 'server/src/core/sessions/sessions.ts',
        original: '    session.skippedAt.clear();',
        replacement: lines('    session.skippedAt.clear();', '    this.leaseEnds.releaseAll(session);'),
      },
    ],
    tests: ['test/simulation/fuzz/fuzz.test.ts'],
    test: 'finds no violation in sessions',
  },
  {
    id: 'key-stays-released',
    title: 'the store refuses to confirm a grant for a released key',
    edits: [{ file: 'server/src/core/acquire/grant-calls.ts', original: 'unlessRetired: true', replacement: '' }],
    tests: ['test/unit/server/handlers/locks/unary-locks.test.ts'],
    test: 'never grants a released lock to its key again (S4)',
  },
  {
    id: 'key-found-grant-stays',
    title: 'an undelivered unary grant is not released, because another server may have delivered it',
    edits: [
      {
        file: 'server/src/core/acquire/grant-calls.ts',
        original: 'request.owner.rules.isUnary ? [hash] : request.allHashes()',
        replacement: '[hash, request.stableHash ?? hash]',
      },
    ],
    tests: ['test/unit/server/handlers/locks/unary-locks.test.ts'],
    test: 'if a retry here ends before its grant arrives (S1)',
  },
  {
    id: 'revoked-not-extended',
    title: 'a revoked lease is not extended',
    edits: [
      {
        file: 'server/src/core/leases/extensions.ts',
        original: '!isOver && !isRevoked(request);',
        replacement: '!isOver;',
      },
      {
        file: 'server/src/core/model/lease-request.ts',
        original: 'Math.min(heldSinceMs + (maxHoldMs ?? Infinity), revokedUntilMs ?? Infinity)',
        replacement: 'heldSinceMs + (maxHoldMs ?? Infinity)',
      },
      { file: 'server/src/core/leases/revocations.ts', original: 'this.#seal(holder);', replacement: '' },
    ],
    test: 'are reported to their client, no longer extended, and freed at expiry',
  },
  {
    id: 'revoked-everywhere',
    title: 'a server that missed a revocation cannot extend the lease',
    edits: [{ file: 'server/src/core/leases/revocations.ts', original: 'this.#seal(holder);', replacement: '' }],
    test: 'cannot be kept at a server that missed the revocation notice',
  },
  {
    id: 'revoked-late-notice',
    title: "a peer's late notice does not lengthen a revoked lease",
    edits: [
      {
        file: 'server/src/core/leases/revocations.ts',
        original: 'holdersNamedBy, 0)',
        replacement: 'holdersNamedBy, notice.leftMs)',
      },
    ],
    test: 'are not lengthened at a server that read the notice late',
  },
  {
    id: 'revoked-not-freed-on-return',
    title: 'resuming with a revoked lease does not release it',
    edits: [
      {
        file: 'server/src/core/model/undelivered-grants.ts',
        original: "if (stage === 'open') ",
        replacement: '',
      },
    ],
    test: 'is neither reassigned early nor extended after revocation, since the holder still relies on it',
  },
  {
    id: 'undone-move',
    title: 'a lease survives a move that a failover has undone',
    edits: [
      {
        file: 'server/src/core/leases/extensions.ts',
        original: "'lost' && wasAdopted",
        replacement: "'lost' && false",
      },
    ],
    test: 'keeps a lease whose move a failover has undone',
  },
  {
    id: 'undone-move-revives',
    title: 'repeating an adoption revives no revoked lease',
    edits: [
      {
        file: 'server/src/core/leases/extensions.ts',
        original: 'presented: [...request.earlierHashes, request.hash]',
        replacement: 'presented: request.allHashes().flatMap((each) => [each, sealedHash(each)])',
      },
      {
        file: 'server/src/core/leases/extensions.ts',
        original: "import { printable } from '../failure.js';",
        replacement: "import { printable } from '../failure.js';\nimport { sealedHash } from '../names.js';",
      },
    ],
    tests: ['test/unit/server/core/sessions/moved-sessions.test.ts'],
    test: 'does not revive a lease that was revoked after a failover has undone its move (S4)',
  },
  {
    id: 'watch-polls-the-store',
    title: 'a watch finds changes whose hints were lost',
    edits: [
      {
        file: 'server/src/core/watching/feed.ts',
        original: 'this.#ticks >= this.#nextCheckTick',
        replacement: 'false',
      },
    ],
    test: 'finds locks, readers and permits without any hint, by name and by prefix',
  },
  {
    id: 'move-ends-old-stream',
    title: 'a delayed frame cannot make a session current at the server that it has left',
    edits: [
      {
        file: 'server/src/core/sessions/sessions.ts',
        original: 'openId <= attachment.openId',
        replacement: 'true',
      },
    ],
    test: 'ignore a client that has moved, even if a delayed frame reaches its previous server (L5)',
  },
  {
    id: 'move-spares-newer-stream',
    title: 'a late announcement of a move does not end a newer stream',
    edits: [
      { file: 'server/src/core/sessions/sessions.ts', original: 'openId <= attachment.openId', replacement: 'false' },
    ],
    test: 'keeps its stream if it is back before the message about its move arrives',
  },
  {
    id: 'move-needs-session-secret',
    title: "a client cannot end another's stream by resuming its session id elsewhere",
    edits: [
      {
        file: 'server/src/core/sessions/move-announcements.ts',
        original: 'ctx.sessionWith(move.session, move.secretHash)',
        replacement: 'ctx.sessions.get(move.session)',
      },
    ],
    test: 'keeps its stream if a stranger resumes its session id elsewhere, or an older server reports a move',
  },
  {
    id: 'retry-after-minimum-hold',
    title: 'a repeated release waits for the end of the minimum hold',
    edits: [
      { file: 'server/src/core/acquire/release-retries.ts', original: 'nowMs >= retry.fromMs && ', replacement: '' },
    ],
    tests: ['test/unit/server/core/acquire/release-retries.test.ts'],
    test: 'only when the minimum hold is over',
  },
  {
    id: 'retry-queue-bound',
    title: 'the queue of repeated releases is bounded',
    edits: [
      {
        file: 'server/src/core/acquire/release-retries.ts',
        original: 'entries.slice(0, MAX_RETRIES - this.#queue.size)',
        replacement: 'entries',
      },
    ],
    tests: ['test/unit/server/core/acquire/release-retries.test.ts'],
    test: 'costs a failing store one record at a time, and a bounded queue in bounded batches (L4)',
  },
];
