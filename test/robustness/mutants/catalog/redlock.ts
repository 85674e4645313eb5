import { lines, type Mutant } from '../mutant.js';

/** Mutants of the quorum’s coordinator. */
export const REDLOCK_MUTANTS: readonly Mutant[] = [
  {
    id: 'abort-late',
    title: 'a late accept of a failed acquire is deleted',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/acquire-call.ts',
        original: "    if (vote.kind === 'ok') this.#abort(node);",
        replacement: '',
      },
    ],
    test: 'is deleted from a node that accepts after the decision',
  },
  {
    id: 'spare-earlier',
    title: 'an earlier grant that may have a quorum is preserved',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/acquire-call.ts',
        original: 'this.#keepsMine = request.preservesEarlier === true;',
        replacement: 'this.#keepsMine = false;',
      },
    ],
    test: 'keeps values that may have a quorum, and reports the lease once all nodes answer',
  },
  {
    id: 'earlier-not-refused',
    title: 'a caller whose earlier grant may have a quorum is not told that the lock is held',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/acquire-call.ts',
        original: "    if (mayHaveQuorum) return 'earlier_maybe';",
        replacement: '',
      },
    ],
    test: 'waits for all nodes before reporting another holder, if the caller may hold the lock',
  },
  {
    id: 'abort-silent',
    title: 'a failed acquire is deleted from nodes that did not reply',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/acquire-call.ts',
        original: '    for (const node of this.#silent) this.#abort(node);',
        replacement: '',
      },
    ],
    test: 'is deleted from a node whose accept never arrives',
  },
  {
    id: 'abort-every-name',
    title: 'a failed acquire is deleted for each of its resources',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/acquire-call.ts',
        original: '    for (const key of keysOf(locks)) {',
        replacement: '    for (const key of [locks.key]) {',
      },
    ],
    test: 'leaves no key behind if one is held, even on a node that did not answer (S1)',
  },
  {
    id: 'adopt-until-confirmed',
    title: 'an adoption is repeated until every node has confirmed it',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/coordinator.ts',
        original: 'const presented = this.#partialAdoptions.olderThan(key, value);',
        replacement: 'const presented = undefined;',
      },
    ],
    test: 'is finished by later extensions at nodes it has not reached',
  },
  {
    id: 'expired-stamp',
    title: 'a membership stamp expired by a clock jump is not renewed',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/tag-tracker.ts',
        original: 'isClockSuspect || Boolean(this.#stamp)',
        replacement: 'false',
      },
    ],
    test: 'does not renew a stamp that a clock jump expired while the verdict is pending (S1)',
  },
  {
    id: 'clock-moved',
    title: 'a node whose clock jumped loses its vote',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/clocks/clock-monitor.ts',
        original: 'shift.lowMs > FAULT_MS || shift.highMs < -FAULT_MS',
        replacement: 'shift.lowMs > shift.highMs',
      },
    ],
    test: 'revokes the vote of a node whose clock jumped ahead and back',
  },
  {
    id: 'deadline-from-call',
    title: 'the validity of a grant counts from the call, not from the answers',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/acquire-call.ts',
        original: 'this.actions.nowMs() < this.params.grantUntilMs',
        replacement: 'this.actions.nowMs() < this.params.grantUntilMs + (this.actions.nowMs() - this.calledAtMs)',
      },
    ],
    test: 'grants nothing, because validity counts from the call (A3, S3)',
  },
  {
    id: 'deadline-hand-off',
    title: 'the validity of a hand-off counts from the call',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/hand-off-call.ts',
        original: 'this.actions.nowMs() >= this.params.grantUntilMs',
        replacement: 'this.actions.nowMs() >= this.params.grantUntilMs + (this.actions.nowMs() - this.calledAtMs)',
      },
    ],
    test: 'grants nothing in a hand-off',
  },
  {
    id: 'deadline-second-round',
    title: 'the second round of an acquire also counts from the call',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/coordinator.ts',
        original: 'const calledAtMs = first?.calledAtMs ?? this.#actions.nowMs();',
        replacement: 'const calledAtMs = this.#actions.nowMs();',
      },
    ],
    test: 'grants nothing on a retry, which also counts from the first call',
  },
  {
    id: 'distinct-identities',
    title: 'two addresses of one node are not two votes',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/membership.ts',
        original: 'other.connected && other.identity === facts.identity',
        replacement: 'other.connected && other.identity === undefined',
      },
    ],
    test: 'refuses two addresses of one Redis',
  },
  {
    id: 'far-ballot',
    title: 'an implausibly high ballot causes no second round',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/acquire-call.ts',
        original: 'vote.ballot <= this.params.highestBallot',
        replacement: 'vote.ballot > 0',
      },
    ],
    test: 'ignores a ballot that no clock explains (E6)',
  },
  {
    id: 'hand-off-old',
    title: 'a hand-off deletes the old value where it was not swapped',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/hand-off-call.ts',
        original: '    for (const node of this.#unswapped) this.#releaseOld(node);',
        replacement: '',
      },
    ],
    test: 'frees the old value where it could not be swapped',
  },
  {
    id: 'lost-by-majority',
    title: 'a lease is lost only when no quorum can have it',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/extend-call.ts',
        original: 'this.#gone > this.voterSet.size - this.voterSet.quorum',
        replacement: 'this.#gone > 0',
      },
    ],
    test: 'does not report a lease as lost while unresponsive nodes may have it',
  },
  {
    id: 'majority-even',
    title: 'half of an even number is no quorum',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/quorum.ts',
        original: 'return Math.floor(n / 2) + 1;',
        replacement: 'return Math.ceil(n / 2);',
      },
    ],
    test: 'is more than half',
  },
  {
    id: 'majority',
    title: 'a grant needs more than half of the nodes',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/quorum.ts',
        original: 'return Math.floor(n / 2) + 1;',
        replacement: 'return Math.floor(n / 2);',
      },
    ],
    test: 'needs a quorum of accepts: three of five, not two',
  },
  {
    id: 'older-secret-counted',
    title: 'a value with an older secret does not count as an accept',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/acquire-call.ts',
        original: "return vote.kind === 'ok';",
        replacement: "return vote.kind === 'ok' || vote.kind === 'mine';",
      },
    ],
    test: 'deletes an older secret’s minority values, and does not count them',
  },
  {
    id: 'older-secret-in-part',
    title: 'a grant to an older secret counts only on nodes that have all its resources',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/acquire-call.ts',
        original: '.filter(({ isPart }) => isPart === undefined)',
        replacement: '',
      },
    ],
    test: 'does not report an older secret’s partial lock as its own',
  },
  {
    id: 'own-suspicion',
    title: 'a server whose clock stalled suspects itself, not the nodes',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/clocks/clock-monitor.ts',
        original: "return confirming >= 2 && confirming > contradicting ? 'server' : 'node';",
        replacement: "return confirming > contradicting + Number.POSITIVE_INFINITY ? 'server' : 'node';",
      },
      {
        file: 'server/src/store/redlock/coordinator/clocks/clock-monitor.ts',
        original: lines('    const before = this.#ownSinceMs;', ''),
        replacement: lines('    const before = this.#ownSinceMs;', '    if (before === undefined) return;', ''),
      },
    ],
    test: 'suspects the server, not the nodes, when all nodes shift equally',
  },
  {
    id: 'quarantine-length',
    title: 'the quarantine is longer than any granted lease',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/settings.ts',
        original: 'Math.max(longestMs, 2 * windowMs)',
        replacement: '2 * windowMs',
      },
    ],
    test: 'outlasts every accepted lease, including those of a departed server',
  },
  {
    id: 'quarantine-wait',
    title: 'a quarantined node does not vote until every lease has expired',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/quarantine-timers.ts',
        original: 'wait.endMs = receivedMs + this.waitMs(wait.longestMs);',
        replacement: 'wait.endMs = receivedMs;',
      },
    ],
    test: 'is quarantined after a wipe or restart, even with its data',
  },
  {
    id: 'quarantine-window',
    title: 'the quarantine is longer than the window on either side',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/settings.ts',
        original: 'Math.max(longestMs, 2 * windowMs)',
        replacement: 'longestMs',
      },
    ],
    test: 'outlasts twice the window, however short the leases',
  },
  {
    id: 'release-unannounced',
    title: 'a release is retried on unreachable nodes',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/release-call.ts',
        original: '    this.actions.cleanUp(node, this.entry, this.leftoverUntilMs);',
        replacement: '',
      },
    ],
    test: 'reaches every node, including temporarily unavailable ones',
  },
  {
    id: 'repair-after-quorum',
    title: 'a lease is restored only after a quorum confirms it',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/extend-call.ts',
        original:
          "if (vote.kind === 'missing') this.#missing = [...this.#missing, this.#missingCopy(node, vote.ballot, nodeNowUs)];",
        replacement: "if (vote.kind === 'missing') this.#repair(this.#missingCopy(node, vote.ballot, nodeNowUs));",
      },
    ],
    test: 'repairs nothing without a quorum, however many nodes lack the lease',
  },
  {
    id: 'repair-what-is-left',
    title: 'a lease is restored only for its remaining time',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/extend-call.ts',
        original: 'this.calledAtMs + this.entry.expiryMs - this.actions.nowMs()',
        replacement: 'this.entry.expiryMs',
      },
    ],
    test: 'never repairs beyond the lease’s expiry when a vote arrives late',
  },
  {
    id: 'store-outlasts',
    title: 'the stored expiry is later than the client deadline',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/lease-timing.ts',
        original: 'return Math.ceil(ttlMs * (1 + this.settings.clockRateDrift) + this.settings.clockMarginMs);',
        replacement: 'return Math.ceil(ttlMs * (1 - this.settings.clockRateDrift));',
      },
    ],
    test: 'reports held while a quorum has another value, with a retry delay',
  },
  {
    id: 'suspect-vote',
    title: 'an accept from a non-voting node is ignored',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/round.ts',
        original: 'GRANTING.has(operation) ? voters.mayVote(node) : voters.isMember(node)',
        replacement: 'true',
      },
    ],
    test: 'ignores and deletes the accept of a node that may not vote',
  },
  {
    id: 'token-twice',
    title: 'no token is proposed twice',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/clocks/token-source.ts',
        original: 'const token = Math.max(this.#last + 1, Math.floor(medianUs), above + 1);',
        replacement: lines(
          'const isRecent = above === 0 && this.#last > medianUs - 50_000;',
          '    const token = isRecent ? this.#last : Math.max(this.#last + 1, Math.floor(medianUs), above + 1);',
        ),
      },
    ],
    test: 'never repeat, whatever the request rate or time estimate',
  },
  {
    id: 'unknown-not-renewed',
    title: 'an extension needs a quorum',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/extend-call.ts',
        original: "this.ports.answered({ kind: 'unknown', message: refusalText(this.voters, this.absences) })",
        replacement: "this.ports.answered({ kind: 'renewed' })",
      },
    ],
    test: 'is renewed by a quorum, lost when no quorum can have it, and unknown otherwise',
  },
  {
    id: 'validity-after-quorum',
    title: 'a late grant is rejected by the coordinator, the core or the client',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/acquire-call.ts',
        original: 'this.actions.nowMs() < this.params.grantUntilMs',
        replacement: 'this.params.grantUntilMs > 0',
      },
      {
        file: 'server/src/core/acquire/grants.ts',
        original:
          'return leftMs >= minimumValidity(this.ctx.settings, request.durationFrom(calledAtMs)) ? timing : undefined;',
        replacement: 'return leftMs < Number.POSITIVE_INFINITY ? timing : undefined;',
      },
      {
        file: 'client/src/session/leases.ts',
        original: 'deadline === undefined || leftMs <= marginMs + ROUNDING_MS',
        replacement: 'deadline === undefined',
      },
    ],
    test: 'grants nothing, because validity counts from the call (A3, S3)',
  },
  {
    id: 'vacancy-held',
    title: 'a quarantine starts when a quorum has recorded it',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/quarantine-timers.ts',
        original: 'wait.holders.size >= record.quorum',
        replacement: 'wait.holders.size > 0',
      },
    ],
    test: 'starts its quarantines when a quorum stores it',
  },
  {
    id: 'agreement-accepted',
    title: 'a proposer adopts a previously accepted record',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/paxos.ts',
        original: 'accepted?.record ?? wanted',
        replacement: 'wanted',
      },
    ],
    test: 'stays the chosen one for later proposers',
  },
  {
    id: 'founded-as-before',
    title: 'a new bootstrap keeps the previous settings while a server uses them',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/bootstrap.ts',
        original: 'const conflict = hasMatchingServer || view',
        replacement: 'const conflict = view',
      },
    ],
    test: 'bootstraps again with new settings only if no server has the old ones',
  },
  {
    id: 'replaced-in-use',
    title: 'a bootstrap waits from another server’s last use of the replaced nodes',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/bootstrap.ts',
        original: 'Math.max(usedUntilMs, ...nodes',
        replacement: 'Math.max(...nodes',
      },
    ],
    tests: ['test/unit/server/store/redlock/coordinator/members/other-clusters.test.ts'],
    test: 'the quarantine counts from a last use of the old ones in a slow deploy',
  },
  {
    id: 'replaced-unwatched',
    title: 'a gap between polls counts as a use of the replaced nodes',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/use-elsewhere.ts',
        original: '? moved : []',
        replacement: '? [] : []',
      },
    ],
    tests: ['test/unit/server/store/redlock/coordinator/members/other-clusters.test.ts'],
    test: 'the quarantine counts from a last use of the old ones that it could not see',
  },
  {
    id: 'record-unread',
    title: 'a starting server counts silent nodes against a record',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/stored-records.ts',
        original: '(second?.count ?? 0) + unread',
        replacement: '(second?.count ?? 0)',
      },
    ],
    test: 'a starting server follows no record that the silent nodes could outnumber',
  },
  {
    id: 'record-unrelated',
    title: 'a node of another cluster is not admitted',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/member-recovery.ts',
        original: 'if (this.ports.view.stored.isUnrelated(member.node.id)) return undefined;',
        replacement: '',
      },
    ],
    test: 'a wrong address that outlasts the quarantine stops no grants, and changes neither cluster',
  },
  {
    id: 'record-successor',
    title: 'a possible successor of the record stops extensions',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/cluster-view.ts',
        original: 'this.hasKeysOf(this.#record) && !this.mayBeSuperseded',
        replacement: 'this.hasKeysOf(this.#record)',
      },
    ],
    test: 'a node of a newer cluster with equal addresses stops grants and extensions while it answers',
  },
  {
    id: 'record-successor-kept',
    title: 'a restart of a node does not erase the successor that it has shown',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/record-sync.ts',
        original: 'lastPoll.record ?? this.#likelySuccessor(id)',
        replacement: 'lastPoll.record',
      },
    ],
    tests: ['test/unit/server/store/redlock/coordinator/members/other-clusters.test.ts'],
    test: 'a server never returns to the old ones if the new record shares an address',
  },
  {
    id: 'record-outnumbered',
    title: 'a server stops using its record when a newer one is on the most nodes',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/stored-records.ts',
        original: 'return isRival || ',
        replacement: 'return ',
      },
    ],
    test: 'a server that started on the record of a trial leaves it when the other nodes have bootstrapped',
  },
  {
    id: 'record-left-early',
    title: 'a server changes to an unrelated record only after its leases have expired',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/record-sync.ts',
        original: 'sentMs > fromMs',
        replacement: 'sentMs > clock.nowMs()',
      },
    ],
    test: 'a server follows the record on most nodes once its leases have expired, and changes back',
  },
  {
    id: 'ttl-before-vote',
    title: 'a node stores a server’s maximum TTL before it votes there',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/record-sync.ts',
        original: 'tracker.reportedTtlMs >= this.ports.settings.maxTtlMs',
        replacement: 'tracker.reportedTtlMs >= 0',
      },
    ],
    test: 'gives a server no vote on a node that has not stored its TTL',
  },
  {
    id: 'step-without-quorum',
    title: 'each step of a reconfiguration leaves a working quorum',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/next-record.ts',
        original: "step && hasWorkingQuorum(nextRecord(record, step, ''), nodes) ? step : undefined",
        replacement: 'step',
      },
    ],
    test: 'postpones a step that would leave no quorum because a node has died since the command',
  },
  {
    id: 'old-key-template',
    title: 'a server with the old key template extends nothing',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/cluster-view.ts',
        original: 'return mayExtend ?',
        replacement: 'return true ?',
      },
    ],
    test: 'lets a server with the old key template extend nothing, so that its leases expire',
  },
  {
    id: 'old-key-template-retry',
    title: 'no round grants under a record that conflicts with the server, or that suspends grants',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/cluster-view.ts',
        original: 'return mayGrant ?',
        replacement: 'return true ?',
      },
    ],
    tests: ['test/sweep/schedules.test.ts'],
    test: 'a new primary or key template, and a late message',
  },
  {
    id: 'greatest-ttl-script',
    title: 'a node remembers the maximum TTL of every server (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/poll.lua',
        original: "if isOwnGroup or sentinels == '' then",
        replacement: 'if isOwnGroup then',
      },
    ],
    test: 'bootstraps again only after the maximum TTL of a stopped server, which one node remembers',
  },
  {
    id: 'forget-set-back-script',
    title: 'forget deletes no live lease after the clock was set back (Lua)',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/forget.lua',
        original: '(latestExpiry - clock)',
        replacement: '(latestExpiry - now)',
      },
    ],
    tests: ['test/sweep/schedules.test.ts'],
    test: 'a changed TTL or clock, and another event',
  },
  {
    id: 'founded-by-all',
    title: 'a bootstrap needs all nodes',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/member-recovery.ts',
        original: 'this.#agree(this.#acceptors(nodes), nodes.length, record, isLost)',
        replacement: 'this.#agree(this.#acceptors(nodes), record.quorum, record, isLost)',
      },
    ],
    test: 'does not bootstrap if a node stops answering during the proposal',
  },
  {
    id: 'shortest-node-deadline',
    title: 'a lease that is about to end makes no healthy node count as stuck',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/dispatcher.ts',
        original: 'Math.max(ttlMs / 10, LOWEST_CAP_MS)',
        replacement: 'ttlMs / 10',
      },
    ],
    test: 'grants other locks during its extension (L2)',
  },
];
