import { type Client, KINDS, type Scenario, STORES } from './scenarios.js';
import type { Choice } from './search.js';

/** Scenarios, and the schedules that are enumerated for each. */
export interface Sweep {
  readonly title: string;
  readonly scenarios: readonly Scenario[];
  readonly choices: readonly Choice[];
}

type Store = Scenario['store'];
type KindName = Scenario['kind'];
type Cast = readonly Client[];

const ALL_STORES = Object.keys(STORES) as Store[];
const ALL_KINDS = Object.keys(KINDS) as KindName[];
const SHARED: readonly Store[] = ['postgres', 'redis-together'];
const BASIC: readonly Store[] = ['embedded', ...SHARED];
const CHANGING: readonly Store[] = ['postgres-standby', 'redis-together'];
const DEFAULTS: readonly Store[] = ['postgres-defaults', 'postgres-standby-defaults'];

const ANY_FAULT = /reset|delay|slow|hold|stray|last|flush/;
const FAULT = /reset|hold|stray|flush/;
const LOCAL_EVENT = /restart|away|purge|revoke|forget|lower-max-ttl|clock-back|wipe/;
const EVENT = new RegExp(`${LOCAL_EVENT.source}|reconfigure|promote|failover|return`);

const SESSION: Cast = ['session/1/brief'];
const ALONE: readonly Cast[] = [SESSION, ['unary/1/try']];
const IDLE: Cast = ['unary/1/idle'];
const KEEPER: Cast = ['session/1/keep'];
const RIVALS: Cast = ['unary/1/early', 'session/2/brief'];
const PAIRS: readonly Cast[] = [
  ['unary/12/brief', 'session/1/brief'],
  ['session/12/brief', 'unary/21/extend'],
];
const CROWDS: readonly Cast[] = [
  ['session/12/twice', 'session/21/extend'],
  ['unary/balancer/twice', 'unary/balancer/extend'],
  ['session/balancer/long', 'unary/12/brief'],
  ['unary/balancer/extend', 'session/1/brief', 'session/21/try'],
];
const MIXED: readonly Cast[] = [
  ['unary/12/relay/short-reader', 'session/2/extend/reader', 'session/1/brief'],
  ['unary/balancer/stale/short', 'session/2/early'],
];
const TWO_WORKERS: Cast = ['unary/12/race', 'session/2/brief'];
const REDELIVERED: Cast = ['unary/12/redelivered'];
const DURING_MOVE = /Move|adopt/;
const LATECOMERS: Cast = ['unary/balancer/brief', 'session/2/later', 'session/1/later'];
const PAYERS: readonly Cast[] = [['once/1/again'], ['once/1/decline']];
const RIVAL_PAYERS: Cast = ['once/12/late/lookup', 'once/21/pay'];
const BRIEF_RIVALS: readonly Cast[] = [
  ['once/1/pay', 'once/2/pay'],
  ['once/1/pay', 'once/2/pay/lookup'],
  ['once/1/decline', 'once/2/pay/lookup'],
];
const WITH_RECORDS: readonly Store[] = ['embedded', 'postgres'];
const RIVAL_TICKS: readonly Cast[] = [
  ['tick/1/return', 'tick/2/return/retry'],
  ['tick/1/throw/timely', 'tick/2/return'],
];
const LINGERING: readonly Cast[] = [['tick/1/linger/retry'], ['tick/1/linger', 'tick/2/return']];
const TAKEOVER: Cast = ['tick/1/cancel', 'tick/2/return/retry'];
const ON_RECORD = /record|intents|works/;

function each(stores: readonly Store[], kinds: readonly KindName[], casts: readonly Cast[]): readonly Scenario[] {
  const all = stores.flatMap((store) => kinds.flatMap((kind) => casts.map((clients) => ({ store, kind, clients }))));
  // The advisory scope has no read locks.
  return all.filter(({ kind, store }) => store !== 'postgres-advisory' || kind !== 'read');
}

function sweep(title: string, scenarios: readonly Scenario[], ...choices: readonly (RegExp | Choice)[]): Sweep {
  return { title, scenarios, choices: choices.map((among) => (among instanceof RegExp ? { among } : among)) };
}

function near(within: number, among: RegExp): Choice {
  return { among, within };
}

/** What runs before every merge. */
export const SWEEPS: readonly Sweep[] = [
  sweep('one fault, with every kind of lock', each(BASIC, ALL_KINDS, ALONE), FAULT),
  sweep('one fault in the advisory scope', each(['postgres-advisory'], ALL_KINDS, ALONE), ANY_FAULT),
  sweep('mixed clients', each(BASIC, ['lock', 'names'], MIXED)),
  sweep('a late message, with a session that extends', each(BASIC, ['lock'], [['session/1/extend']]), /slow/),
  sweep(
    'a reset, with clients that arrive during a release',
    each(['redis-together'], ['lock'], [LATECOMERS]),
    /reset/,
  ),
  sweep('one fault, with a waiter', each(BASIC, ['lock'], PAIRS), FAULT),
  sweep(
    'a reset and two more faults',
    each(['embedded', 'postgres'], ['lock', 'read'], [SESSION]),
    /reset/,
    near(5, FAULT),
    near(2, FAULT),
  ),
  sweep(
    'two late messages, without notifications',
    each(['postgres-deaf'], ['lock'], PAIRS.slice(0, 1)),
    /stray/,
    near(10, /hold/),
    near(6, /flush/),
  ),
  sweep('one event', each([...BASIC, 'embedded-deferring'], ['lock'], [['unary/1/early']]), LOCAL_EVENT),
  sweep('a lower TTL, with a waiter', each(BASIC, ['lock'], [['unary/1/early', 'session/1/brief']]), /lower-max-ttl/),
  sweep(
    'a late grant with a minimum hold, and a restart while the next holder is away',
    each(['embedded'], ['minimum-hold'], [['session/1/brief', 'session/1/long']]),
    { among: /slow/, at: /> A granted/ },
    { among: /slow/, at: /> A released/ },
    near(3, /restart/),
    near(2, /away-B/),
  ),
  sweep(
    'a restart, and a late copy of the first request',
    each(BASIC, ['lock'], [['session/1/idle'], IDLE]),
    { among: /restart|cap-leases/, at: /left/ },
    near(1, /copy-A/),
  ),
  sweep(
    'a restart during the minimum hold of a lease that has expired',
    each(['embedded'], ['lock'], [['session/1/retry/expiring-hold']]),
    { among: /hold/, at: /A > .* release/ },
    near(3, /flush/),
    /restart/,
  ),
  sweep(
    'a move that a failover undoes',
    each(['postgres-standby-defaults'], ['lock', 'read', 'names', 'weight'], [['session/12/long']]),
    { among: /promote/, at: /has 8/, within: 8 },
    near(1, /restart-1/),
  ),
  sweep('handles: two takeovers, with every kind of lock', each([...BASIC, 'redis'], ALL_KINDS, [TWO_WORKERS])),
  sweep('handles: two takeovers, and one fault', each(BASIC, ['lock', 'read', 'permit'], [['unary/12/race']]), {
    among: FAULT,
    at: DURING_MOVE,
  }),
  sweep(
    'handles: two takeovers that split the Redis nodes',
    each(['redis', 'redis-degraded'], ['lock', 'read'], [['unary/12/race']]),
    { among: /delay/, at: /S\d > n\d adopt/ },
  ),
  sweep(
    'handles: two takeovers, and a release',
    each(BASIC, ['lock', 'names'], [['unary/12/cancelled', 'session/2/brief']]),
    { among: /delay|hold/, at: /Move|Release|adopt|release/ },
  ),
  sweep('handles: two takeovers, and the expiry', each(BASIC, ['lock'], [['unary/12/expiring', 'session/2/brief']]), {
    among: /slow|hold/,
    at: DURING_MOVE,
  }),
  sweep('handles: two takeovers, and a revocation', each(BASIC, ['lock', 'read'], [TWO_WORKERS]), /revoke/),
  sweep(
    'handles: a second delivery after a new primary or a restart',
    each([...CHANGING, 'embedded', 'embedded-deferring'], ['lock'], [REDELIVERED]),
    /promote|reconfigure|restart/,
  ),
  sweep(
    'handles: a second delivery after a failover that undoes the takeover',
    each(['postgres-standby'], ['lock', 'read', 'permit'], [REDELIVERED]),
    { among: /failover/, at: /has 8|Move/ },
  ),
  sweep(
    'a revocation between two restarts',
    each(BASIC, ['lock'], [['unary/1/long']]),
    near(5, /restart/),
    near(1, /revoke/),
    near(3, /restart/),
  ),
  sweep(
    'a revocation and two suspends',
    each(['embedded'], ['lock'], [['unary/1/long']]),
    near(5, /revoke/),
    near(3, /suspend/),
    near(4, /suspend/),
  ),
  sweep('a new primary or key template', each(CHANGING, ['lock'], [['unary/1/long']]), /promote|failover|reconfigure/),
  sweep(
    'a changed TTL or clock, and another event',
    each(SHARED, ['lock'], [IDLE]),
    /lower-max-ttl|clock-back/,
    near(2, /forget|wipe|purge/),
  ),
  sweep(
    'a new primary or key template, and a late message',
    each(CHANGING, ['lock'], [['unary/1/brief'], ['session/1/try']]),
    /promote|reconfigure/,
    near(4, /delay|hold/),
  ),
  sweep(
    'a lossy failover while a client is away',
    each(
      ['postgres-standby'],
      ['lock'],
      [
        ['unary/1/brief', 'unary/1/long'],
        ['session/1/brief', 'unary/2/long'],
      ],
    ),
    near(4, /away-A/),
    near(1, /failover/),
    near(1, /slow/),
  ),
  sweep('a slow path to the database', each(DEFAULTS, ['lock'], [KEEPER]), { among: /lag-/, at: /has [78]/ }),
  sweep('a frozen server', each(BASIC, ['lock'], [['session/12/keep'], ['unary/12/keep']]), /pause-1/),
  sweep(
    'a late login, heartbeat or check',
    each(['postgres', 'postgres-advisory'], ['lock'], [['session/1/long']]),
    /bg-/,
  ),
  sweep(
    'a connection that ends under a holder',
    each(['postgres', 'postgres-advisory'], ['lock'], [['unary/1/long']]),
    /last|reboot/,
  ),
  sweep(
    'a clock that jumps ahead and back',
    each(['postgres'], ['lock'], [['unary/1/twice']]),
    near(5, /clock-ahead/),
    near(6, /clock-corrected/),
  ),
  sweep(
    'a standby whose clock differs',
    each(['postgres-standby'], ['lock'], [['unary/1/long']]),
    near(1, /standby-/),
    /promote/,
  ),
  sweep(
    'a new server and a late login, beside an old primary',
    each(['postgres-promoted'], ['lock'], [SESSION]),
    near(1, /restart/),
    near(1, /bg-late|bg-stuck/),
  ),
  sweep('once: one fault, with work that takes effect late', each(WITH_RECORDS, ['lock'], [['once/1/late/lookup']]), {
    among: /reset|stray/,
    at: ON_RECORD,
  }),
  sweep('once: a refusal or a restart', each(WITH_RECORDS, ['lock'], PAYERS), {
    among: /refuse|restart/,
    at: ON_RECORD,
  }),
  sweep(
    'once: a refusal, and a Begin without an answer',
    each(WITH_RECORDS, ['lock'], [['once/1/pay']]),
    { among: /refuse-token|records-down/, at: /A > .* begin/ },
    near(4, FAULT),
  ),
  sweep(
    'once: a lease that ends during Begin',
    each(['embedded'], ['lock'], [['once/1/pay']]),
    { among: /pause-/, at: /begin/ },
    near(1, FAULT),
  ),
  sweep('once: a rival, and a payer that loses its lease', each(WITH_RECORDS, ['lock'], BRIEF_RIVALS), {
    among: /away-A|revoke-key/,
    at: /A > .* record (begin|complete|fail)|A works/,
  }),
  sweep(
    'once: a lease that ends during a takeover',
    each(WITH_RECORDS, ['lock'], [['once/1/late/lookup']]),
    { among: /away-A|revoke-key/, at: /takeover/ },
    near(1, /delay|hold/),
  ),
  sweep('once: one server without its records', each(['postgres'], ['lock'], [['once/12/pay']]), {
    among: /lone-fault/,
    at: /A > .* record|works/,
  }),
  sweep('tick: an outage', each(WITH_RECORDS, ['lock'], [['tick/1/return']]), {
    among: /away-A|records-down/,
    at: /A > .* record|> A record|A works/,
  }),
  sweep('tick: a rival, and one fault', each(WITH_RECORDS, ['lock'], RIVAL_TICKS), {
    among: /reset|hold|stray|refuse-.*-A/,
    at: ON_RECORD,
  }),
  sweep('tick: a rival, and a replica that loses its lease', each(WITH_RECORDS, ['lock'], RIVAL_TICKS), {
    among: /away-A|revoke|restart-1/,
    at: /A > .* (record|release)|> A record|A works/,
  }),
  sweep('tick: a function that outlasts its lease', each(WITH_RECORDS, ['lock'], LINGERING), {
    among: /away-A|revoke|pause-1/,
    at: /A works/,
  }),
  sweep(
    'tick: a lease that ends during a takeover',
    each(WITH_RECORDS, ['lock'], [TAKEOVER]),
    { among: /away-B|revoke|close-B|drain-B/, at: /B.* (begin|works)/ },
    near(1, /delay|hold/),
  ),
  sweep('tick: a rival, and a close', each(WITH_RECORDS, ['lock'], RIVAL_TICKS), /close-A|drain-A/),
  sweep(
    'tick: a close, and a late message',
    each(WITH_RECORDS, ['lock'], [['tick/1/return']]),
    { among: /close-A|drain-A/, at: ON_RECORD },
    // A Begin that reaches the database after the last withdrawal leaves the tick unknown, as the manual says.
    { ...near(2, /delay|hold/), at: /^(?!S1 > db1 begin_intents)/ },
  ),
  sweep('tick: a window that ends', each(WITH_RECORDS, ['lock'], [['tick/1/return/short']]), /slow/),
];

/** What the long sweep adds. */
export const LONG_SWEEPS: readonly Sweep[] = [
  sweep('once: rivals', each(WITH_RECORDS, ['lock'], [RIVAL_PAYERS]), /reset|hold|stray|refuse|restart|away|pause-/),
  sweep(
    'once: an event and a fault',
    each(WITH_RECORDS, ['lock'], [['once/1/pay'], ['once/1/late/lookup']]),
    { among: /refuse-token|restart|away|pause-|reboot/, at: ON_RECORD },
    near(2, FAULT),
  ),
  sweep('mixed clients and a stray request', each(BASIC, ['lock'], MIXED), /stray/),
  sweep('a late poll of a Redis node', each(['redis'], ['lock'], [['session/1/long']]), /bg-/),
  sweep('a lasting condition on Redis', each(['redis'], ['lock'], [['session/12/long']]), /lag|pause-1/),
  sweep('three faults', each(['embedded', 'postgres'], ['lock'], [SESSION]), FAULT, near(6, FAULT), near(5, FAULT)),
  sweep('two faults, with every kind of lock', each(BASIC, ALL_KINDS, ALONE), FAULT, near(3, FAULT)),
  sweep(
    'a reset and two more faults on single nodes',
    each(['redis-degraded'], ['read'], [SESSION]),
    /reset/,
    near(6, FAULT),
    near(3, FAULT),
  ),
  sweep(
    'two events at once',
    each([...BASIC, 'postgres-standby'], ['lock'], [['session/1/try']]),
    EVENT,
    near(1, EVENT),
  ),
  sweep(
    'an operator acts after a lossy failover',
    each(['postgres-standby'], ['lock'], [['unary/1/brief', 'unary/1/long']]),
    near(3, /away-A/),
    near(1, /failover/),
    near(1, /slow/),
    near(30, /revoke|return/),
  ),
  sweep('maintenance with the default settings', each(DEFAULTS, ['lock'], [KEEPER]), /lag-|promote|reboot|suspend-/),
  sweep(
    'a frozen server or a clock that is ahead, with a waiter',
    each(['embedded', 'postgres'], ['read'], [RIVALS]),
    /pause-|suspend-|clock-ahead/,
  ),
  sweep(
    'a clock that is ahead, and another deviation',
    each(['postgres'], ['lock'], [RIVALS]),
    /clock-ahead/,
    near(1, /clock-|purge|forget|bg-|pause-/),
  ),
  sweep(
    'a new primary and a lasting condition',
    each(['postgres-standby'], ['lock'], [['session/12/long']]),
    /promote/,
    near(1, /pause-1|suspend-1|lag-/),
  ),
];

/** The scenarios from which longer schedules are sampled, with every fault and event. */
export const SAMPLED = ALL_STORES.filter((store) => !DEFAULTS.includes(store)).map((store) => ({
  store,
  scenarios: each([store], ALL_KINDS, [...PAIRS, ...CROWDS]),
}));
