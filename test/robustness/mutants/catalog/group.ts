import type { Mutant } from '../mutant.js';

const COORDINATOR = 'server/src/store/redlock/coordinator';
const WATCH = `${COORDINATOR}/group/primary-watch.ts`;
const NODE = `${COORDINATOR}/group/group-node.ts`;
const TENURE = `${COORDINATOR}/group/tenure.ts`;
const SYNC = `${COORDINATOR}/members/record-sync.ts`;
const VIEW = `${COORDINATOR}/members/cluster-view.ts`;
const LUA = 'server/src/store/redlock/node/scripts/lua';

const KEEPS = 'keep every kind of replicated lease through the pause, but only once the old primary is out of use';
const DELIVERS = 'resume a lease during the pause at a server that has just started, but deliver no grant';
const TAKES_OVER = 'take over a plain node only after its servers have stopped, and with a full pause';
const FAILOVER_TESTS = ['test/unit/server/store/redlock/coordinator/group/failover.test.ts'];

/** Mutants of the rules for a Redis with Sentinel. */
export const GROUP_MUTANTS: readonly Mutant[] = [
  {
    id: 'group-majority',
    title: 'a majority of the Sentinels confirms the primary',
    edits: [{ file: WATCH, original: '2 * ids.size > opinions.length', replacement: 'ids.size > 0' }],
    test: 'needs a majority of the listed Sentinels for one address and epoch',
  },
  {
    id: 'group-sentinel-ids',
    title: 'a Sentinel counts once',
    edits: [{ file: WATCH, original: '.add(sentinelId)', replacement: '.add({})' }],
    test: 'counts a Sentinel that is listed twice once',
  },
  {
    id: 'group-process',
    title: 'the Sentinels confirm the process, not only its address',
    edits: [{ file: WATCH, original: '[identity ?? each.identity,', replacement: '[each.identity,' }],
    test: 'use no process at the primary’s address that the Sentinels do not know',
  },
  {
    id: 'group-leader-address',
    title: 'the address comes from GET-MASTER-ADDR-BY-NAME',
    edits: [{ file: WATCH, original: 'const { host, port } = address;', replacement: 'const { host, port } = after;' }],
    test: 'takes the new address from a Sentinel that still leads the failover',
  },
  {
    id: 'group-equal-epochs',
    title: 'an address counts only between two equal epochs',
    edits: [{ file: WATCH, original: '  if (before.epoch !== after.epoch) return undefined;\n', replacement: '' }],
    test: 'ignores replies between which the epoch changed',
  },
  {
    id: 'group-confirmation-ends',
    title: 'a confirmation ends',
    edits: [{ file: WATCH, original: 'opinionOf(replies, askedMs +', replacement: 'opinionOf(replies, 1e9 +' }],
    test: 'stop using a primary T after the last confirmation, and say what the Sentinels do',
  },
  {
    id: 'group-confirmation-begins',
    title: 'a confirmation counts from its question',
    edits: [{ file: WATCH, original: 'answer, question.askedMs)', replacement: 'answer, this.timing.clock.nowMs())' }],
    test: 'counts a confirmation from the oldest question of its majority',
  },
  {
    id: 'group-late-reply',
    title: 'a reply counts only while its primary is confirmed',
    edits: [
      { file: NODE, original: '      if (!this.#isConfirmed(link)) return answered(UNCONFIRMED);\n', replacement: '' },
    ],
    test: 'do not count a reply that arrives after the confirmation has ended',
  },
  {
    id: 'group-late-call',
    title: 'a primary runs no call after its confirmation',
    edits: [{ file: NODE, original: '{ ...batch, notAfterUs: this.#notAfterUs(link) }', replacement: 'batch' }],
    test: 'do not let a delayed call extend a lease on an old primary',
  },
  {
    id: 'group-late-call-script',
    title: 'a primary runs no call after its confirmation (Lua)',
    edits: [{ file: `${LUA}/lib/require-member.lua`, original: 'if ARGV[5] and', replacement: 'if false and' }],
    test: 'refuse a batch that arrives after its deadline',
  },
  {
    id: 'group-term',
    title: 'the tag includes the epoch and the address',
    edits: [
      { file: NODE, original: 'primary: link.primary }', replacement: "primary: { ...link.primary, term: '' } }" },
    ],
    test: 'pause when the epoch rises, even if the Sentinels have named no other primary',
  },
  {
    id: 'group-term-script',
    title: 'a primary in another term gets a new tag (Lua)',
    edits: [{ file: `${LUA}/poll.lua`, original: 'termOf(tag) ~= termOf(newTag)', replacement: 'false' }],
    test: 'retag a primary in another term, unless its record has other Sentinels',
  },
  {
    id: 'group-forgotten',
    title: 'a tag ends if its confirmations have a break',
    edits: [{ file: NODE, original: 'link.isTagChecked ? undefined : withinMs', replacement: 'undefined' }],
    test: 'pause on an old primary that is named in its old term again, and then all grant',
  },
  {
    id: 'group-forgotten-script',
    title: 'a tag ends if its confirmations have a break (Lua)',
    edits: [{ file: `${LUA}/poll.lua`, original: 'if confirmedWithinMs and', replacement: 'if false and' }],
    test: 'retag a primary whose last confirmation is too old, however recently it was polled',
  },
  {
    id: 'group-tenure-break',
    title: 'a tenure ends if its confirmations have a break',
    edits: [{ file: TENURE, original: 'sinceMs <= this.untilMs', replacement: 'true' }],
    test: 'continues only with a majority that has named the primary since the last confirmation ended',
  },
  {
    id: 'group-established',
    title: 'a new primary is used only after a majority has named it for longer than T',
    edits: [{ file: TENURE, original: 'long !== undefined', replacement: 'true' }],
    test: 'neither extend nor grant on a new primary while the old one keeps being confirmed',
  },
  {
    id: 'group-established-wait',
    title: 'extensions need a confirmation that was asked for after the first T',
    edits: [
      {
        file: TENURE,
        original: 'if (this.#isEstablished) return this.#periodSinceMs;',
        replacement: 'return this.#periodSinceMs;',
      },
    ],
    test: 'extend nothing on the strength of answers from the first T of a failover',
  },
  {
    id: 'group-leader-age',
    title: 'the age that a leader reports is not that of the new primary',
    edits: [{ file: WATCH, original: 'if (!isLeading(replies)) return', replacement: 'return' }],
    test: 'does not take a leader’s age for that of the new primary',
  },
  {
    id: 'group-superseded',
    title: 'a primary with the record of an earlier bootstrap gets a new tag',
    edits: [{ file: SYNC, original: 'if (isSuperseded &&', replacement: 'if (false &&' }],
    test: 'replace a tag that a server of 0.9.0 has kept on a superseded primary',
  },
  {
    id: 'group-pause-keys',
    title: 'leases are extended under one key template during a pause',
    edits: [{ file: SYNC, original: 'lastPoll?.keyTemplate !== settings.keyTemplate', replacement: 'false' }],
    test: 'grant under another key template only after the leases that were extended during the pause',
  },
  {
    id: 'group-other-keys',
    title: 'a bootstrap under another key template suspends grants',
    edits: [
      { file: `${COORDINATOR}/members/member-recovery.ts`, original: '= hasOtherKeys ?', replacement: '= false ?' },
    ],
    test: 'grant under another key template only after the leases that were extended during the pause',
  },
  {
    id: 'group-pause',
    title: 'grants pause after a failover',
    edits: [
      { file: `${COORDINATOR}/settings.ts`, original: 'return overlapMs(settings) + ', replacement: 'return 1 || ' },
    ],
    tests: ['test/simulation/sentinel.test.ts'],
  },
  {
    id: 'group-longer-pause',
    title: 'the pause outlasts the confirmations of the old primary',
    edits: [{ file: `${COORDINATOR}/settings.ts`, original: 'return overlapMs(settings) + ', replacement: 'return ' }],
    test: 'pause for T longer than the greatest TTL, and call that a failover',
  },
  {
    id: 'group-survivors-wait',
    title: 'no lease is extended while the old primary may be in use',
    edits: [{ file: SYNC, original: 'sinceMs + overlapMs(settings) +', replacement: 'sinceMs +' }],
    test: KEEPS,
  },
  {
    id: 'group-survivors-clock',
    title: 'that wait allows for a new primary whose clock is behind',
    edits: [{ file: SYNC, original: ' + settings.group.clockLagMs', replacement: '' }],
    test: KEEPS,
  },
  {
    id: 'group-no-delivery',
    title: 'no adoption delivers a grant during the pause',
    edits: [
      {
        file: `${COORDINATOR}/coordinator.ts`,
        original: 'const { delivers } = request;',
        replacement: 'const delivers = undefined;',
      },
    ],
    test: DELIVERS,
  },
  {
    id: 'group-greatest-ttl-script',
    title: 'a new tag keeps the greatest TTL (Lua)',
    edits: [{ file: `${LUA}/poll.lua`, original: 'if record and ageMs >', replacement: 'if ageMs >' }],
    test: 'keep the greatest TTL through a new tag, and forget an old one only while they have a record',
  },
  {
    id: 'group-remembered-ttl',
    title: 'a server tells a new primary the greatest TTL',
    edits: [{ file: SYNC, original: 'sees.includes(member.node.id) ? 0 : this.#greatestTtlMs', replacement: '0' }],
    test: 'pause for the TTL of a cut-off server, which only another server has seen',
  },
  {
    id: 'group-wait-in-pause',
    title: 'a wait that ends in a pause names no holder from before it',
    edits: [{ file: 'server/src/core/acquire/scheduler.ts', original: '= isOutdated ?', replacement: '= false ?' }],
    test: 'is named when a wait ends in a pause, instead of the holder that the store reported earlier',
  },
  {
    id: 'group-mark',
    title: 'the record of a group conflicts with servers that know no groups',
    edits: [{ file: VIEW, original: "' (on Redis with Sentinel)'", replacement: "''" }],
    test: 'store a key template that no plain server has',
  },
  {
    id: 'group-other-list',
    title: 'a server takes no group from running servers with other Sentinels',
    edits: [{ file: SYNC, original: ' && !seenByOthers.includes(SETTINGS_MATCH)', replacement: '' }],
    tests: FAILOVER_TESTS,
    test: TAKES_OVER,
  },
  {
    id: 'group-takeover-pause',
    title: 'a node becomes a group only through a pause',
    edits: [{ file: VIEW, original: ' && !isForeign) this.learn', replacement: ') this.learn' }],
    tests: FAILOVER_TESTS,
    test: TAKES_OVER,
  },
];
