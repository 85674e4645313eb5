import {
  type MembershipStamp,
  tagEnd,
  tagOf,
} from '../../../server/src/store/redlock/coordinator/members/cluster-record.js';
import type {
  ExpectedStamps,
  NodeId,
  NodeReplyStatus,
  NodeToken,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import type { RedlockSettings } from '../../../server/src/store/redlock/coordinator/settings.js';
import type { Keyspace } from './keyspace.js';

/** A node's cluster-wide keys. The NUL byte keeps them apart from lock keys. */
export const BOOKKEEPING = {
  /** `record tag`. */
  stamp: '\u0000bearing',
  /** A copy of the stamp with its last renewal time. */
  memory: '\u0000memory',
  record: '\u0000record',
  proposal: '\u0000pact',
  latestExpiry: '\u0000latest end',
  reachability: '\u0000sights',
  admission: '\u0000admission',
  /** `hash/generation`. */
  configuration: '\u0000configuration',
  highestUs: '\u0000highest moment',
  mark: '\u0000mark',
  greatestTtlMs: '\u0000greatest time to live',
  serverTtls: '\u0000times to live',
  tenure: '\u0000tenure',
  copy: '\u0000copy',
  ownValues: '\u0000own values',
  /** Exists while any lock has a waiter. */
  wants: '\u0000wants',
} as const;

export const BALLOT_PREFIX = '\u0000ballot ';
export const WANT_PREFIX = '\u0000want ';
export const METADATA_PREFIX = '\u0000metadata ';

export const metadataKey = (lock: string, value: string): string =>
  `${METADATA_PREFIX}${lock}\u0000m${value.replace(/^~/, '').slice(33)}`;
export const ballotKey = (lock: string): string => `${BALLOT_PREFIX}${lock}`;
export const wantKey = (lock: string): string => `${WANT_PREFIX}${lock}`;

/** Marks a lock key that another program has set to a non-string type. */
export const WRONG_TYPE = '\u0000wrong type';

/** Thrown when a script reads a non-string key. Only that entry fails. */
export class WrongType extends Error {}

/** A script rule that negative controls can disable, to show that it is needed. */
export type ScriptRule = 'ballots' | 'owner of a release' | 'adoption swap' | 'membership' | 'window';

/** The environment of one script run. */
export interface ScriptContext {
  readonly keys: Keyspace;
  readonly settings: RedlockSettings;
  /** The process identity that the server's connection has verified. */
  readonly identity: string;
  readonly node: NodeId;
  readonly serverId: string;
  readonly clockUs: number;
  /** The disabled rules. */
  readonly without: ReadonlySet<ScriptRule>;
  /** Writes that need memory are refused, until the script has made one that needs none. */
  outOfMemory: boolean;
  /** The database also has the keys of another cluster. */
  readonly hasNeighbour?: boolean;
  /** Notifies all subscribed servers. */
  publish(hint: 'released', key: string): void;
}

export function status(ctx: ScriptContext): NodeReplyStatus {
  return {
    nowUs: nowUs(ctx),
    clockUs: ctx.clockUs,
    stamp: stampOf(ctx),
  };
}

export function stampOf({ keys }: ScriptContext): MembershipStamp {
  return (keys.get(BOOKKEEPING.stamp) ?? '') as MembershipStamp;
}

/** Whether the node has the stamp that the server expects, and the stamp belongs to this process. */
export function hasExpectedStamp(ctx: ScriptContext, expectedStamps: ExpectedStamps | undefined): boolean {
  if (ctx.without.has('membership')) return true;
  const stamp = stampOf(ctx);
  return expectedStamps?.[ctx.node] === stamp && tagOf(stamp)?.endsWith(tagEnd(ctx.identity)) === true;
}

/** Reads a string key. Throws `WrongType` if another program has stored a different type. */
export function textAt(ctx: ScriptContext, key: string): string | undefined {
  const text = ctx.keys.get(key);
  if (text === WRONG_TYPE) throw new WrongType(key);
  return text;
}

/** Returns the node's time, which is never earlier than its last recorded grant. */
export function nowUs(ctx: ScriptContext): number {
  return Math.max(ctx.clockUs, Number(ctx.keys.get(BOOKKEEPING.highestUs) ?? 0));
}

export function ballotOf(ctx: ScriptContext, lock: string): NodeToken | undefined {
  const ballot = textAt(ctx, ballotKey(lock));
  return ballot === undefined || ballot === '' ? undefined : Number(ballot);
}

/** Renews the TTL of a ballot that has refused a token. */
export function keepBallot(ctx: ScriptContext, lock: string): void {
  const ballot = ctx.keys.get(ballotKey(lock));
  if (ballot !== undefined) ctx.keys.set(ballotKey(lock), ballot, keptMs(ctx));
}

export function setBallot(ctx: ScriptContext, lock: string, token: NodeToken): void {
  ctx.keys.set(ballotKey(lock), String(token), keptMs(ctx));
}

/** Returns the ballot TTL, lengthened by how far the clock has gone back behind the node's time. */
function keptMs(ctx: ScriptContext): number {
  return ctx.settings.ballotMs + Math.ceil((nowUs(ctx) - ctx.clockUs) / 1_000);
}
