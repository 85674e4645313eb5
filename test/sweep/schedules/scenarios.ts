import type { SqlEngine } from '#support/postgres/virtual/sql-engine.js';
import type { Kind } from './client.js';
import { embedded } from './embedded.js';
import type { JobTrait, Task } from './job.js';
import type { LuaEngine } from './lua-engine.js';
import type { Work } from './payment.js';
import { PostgresBackend } from './postgres.js';
import { RedisBackend } from './redis.js';
import type { Run } from './run.js';
import { type Backend, LOW_TTL_MS } from './servers.js';

export interface Engines {
  readonly sql: SqlEngine;
  readonly lua: LuaEngine;
}

export const STORES = {
  embedded: (run) => embedded(run, false),
  'embedded-deferring': (run) => embedded(run, true),
  postgres: (run, { sql }) => new PostgresBackend(run, sql, {}),
  'postgres-deaf': (run, { sql }) => new PostgresBackend(run, sql, { isDeaf: true }),
  'postgres-advisory': (run, { sql }) => new PostgresBackend(run, sql, { isAdvisory: true }),
  'postgres-standby': (run, { sql }) => new PostgresBackend(run, sql, { hasStandby: true }),
  'postgres-promoted': (run, { sql }) =>
    new PostgresBackend(run, sql, { hasStandby: true, isPromoted: true, deadlineMs: 5_000 }),
  'postgres-defaults': (run, { sql }) => new PostgresBackend(run, sql, { deadlineMs: 5_000 }),
  'postgres-standby-defaults': (run, { sql }) => new PostgresBackend(run, sql, { hasStandby: true, deadlineMs: 5_000 }),
  redis: (run, { lua }) => new RedisBackend(run, lua, {}),
  'redis-together': (run, { lua }) => new RedisBackend(run, lua, { failsTogether: true }),
  'redis-degraded': (run, { lua }) => new RedisBackend(run, lua, { isDegraded: true }),
} satisfies Record<string, (run: Run, engines: Engines) => Backend>;

export const KINDS = {
  lock: { names: ['a'] },
  read: { names: ['a'], isShared: true },
  names: { names: ['a', 'b'] },
  permit: { names: ['a'], permitsOf: 1 },
  weight: { names: ['a'], permitsOf: 3, weight: 2 },
  'minimum-hold': { names: ['a'], holdLeastMs: 500 },
} satisfies Record<string, Kind>;

/**
 * `acquire` waits until it succeeds, and `try` asks once. `work` takes a quarter of the TTL. `keep` works and renews the
 * lease, and `cycle` works under one lease after another, both until a TTL after the last deviation and its pause.
 * `pass` hands a lock handle off and restores it at once, and `pass-late` restores it after its expiry. With `pass-twice`,
 * two workers restore it together. `pass-cancelled` adds a third that releases it, and `pass-expiring` lets the two start
 * just before the expiry. `redeliver` gives the same text to one more worker. `rest` lasts until a brief holder has
 * begun to release.
 */
export type Step = 'acquire' | 'try' | 'work' | 'extend' | 'release' | 'keep' | 'cycle' | 'rest' | Pass | 'redeliver';
export type Pass = 'pass' | `pass-${'late' | 'twice' | 'cancelled' | 'expiring'}`;

/** What a client does with the lock, which it releases at the end. */
export const PLANS = {
  brief: ['acquire'],
  try: ['try'],
  later: ['rest', 'acquire'],
  idle: ['try', 'work', 'work', 'work', 'work'],
  twice: ['acquire', 'release', 'acquire'],
  retry: ['acquire', 'work', 'work', 'release', 'try'],
  extend: ['acquire', 'extend'],
  early: ['acquire', 'extend', 'work', 'work', 'work'],
  keep: ['acquire', 'keep', 'release', 'acquire'],
  cycle: ['acquire', 'cycle'],
  relay: ['acquire', 'pass'],
  stale: ['acquire', 'pass-late'],
  race: ['acquire', 'pass-twice', 'extend'],
  cancelled: ['acquire', 'pass-cancelled', 'extend'],
  expiring: ['acquire', 'pass-expiring', 'extend'],
  // The second delivery comes when a new primary answers, and the first worker still relies on the lock.
  redelivered: ['acquire', 'pass', 'work', 'work', 'work', 'redeliver'],
  long: ['acquire', 'work', 'work', 'work', 'extend', 'work', 'work'],
} satisfies Record<string, readonly Step[]>;

/** How a client's request can differ from the scenario's kind of lock. */
export const TRAITS = {
  reader: { isShared: true },
  short: { ttlMs: LOW_TTL_MS },
  'expiring-hold': { ttlMs: LOW_TTL_MS, holdLeastMs: 3 * LOW_TTL_MS, manualExtension: true },
  'short-reader': { isShared: true, ttlMs: LOW_TTL_MS },
} satisfies Record<string, Partial<Kind>>;

/** The work of each call that a client of `once` makes. With the trait `lookup`, the calls have `ifUnknown`. */
export const PAYMENTS = {
  pay: ['succeed'],
  decline: ['decline'],
  again: ['nothing', 'succeed'],
  late: ['late', 'nothing', 'succeed'],
} satisfies Record<string, readonly Work[]>;

type Addresses = '1' | '2' | '12' | '21' | 'balancer';
type Trait = '' | `/${keyof typeof TRAITS}`;

/** A client, its servers, its plan and its trait. The address `balancer` leads to servers 1 and 2 in turn. */
export type Client =
  | `${'session' | 'unary'}/${Addresses}/${keyof typeof PLANS}${Trait}`
  | `once/${Addresses}/${keyof typeof PAYMENTS}${'' | '/lookup'}`
  | `tick/${Addresses}/${Task}${'' | `/${JobTrait}`}`;

/** Clients that want one lock, key or tick. They start in this order, each while the one before holds the lock. */
export interface Scenario {
  readonly store: keyof typeof STORES;
  readonly kind: keyof typeof KINDS;
  readonly clients: readonly Client[];
}
