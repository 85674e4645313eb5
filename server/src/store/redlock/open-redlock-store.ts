import { createHash } from 'node:crypto';
import type { Clock, Random } from '../../core/ports/index.js';
import { assessCluster, type ClusterExamination } from './cluster-examination.js';
import { GroupNode } from './coordinator/group/group-node.js';
import type { MembershipEvents } from './coordinator/members/membership-events.js';
import type { RedisNode } from './coordinator/nodes/redis-node.js';
import { nodeCountProblem } from './coordinator/quorum.js';
import { RedlockStore } from './coordinator/redlock-store.js';
import { type RedlockSettings, sharesKeys } from './coordinator/settings.js';
import { examineGroup } from './group-examination.js';
import { examineNode } from './node/examination.js';
import { IoredisNode, type IoredisNodeOptions } from './node/ioredis-node.js';
import { IoredisSentinel } from './node/ioredis-sentinel.js';
import { addressAt, type GroupOptions, type NodeAddress, type NodeTls } from './node/node-address.js';
import { type NodeCounts, ObservedNode } from './observed-node.js';

export type { MembershipEvent } from './coordinator/members/membership-events.js';
export { sharesKeys } from './coordinator/settings.js';

/**
 * How long a node keeps a lock's ballot, the highest fencing token that the node has accepted for the lock. Much longer
 * than `windowMs`, yet short enough to bound memory at 1,000 new lock names per second.
 */
const BALLOT_MS = 10 * 60_000;
/** The TTL of a node's membership stamp, the key that identifies its data and its membership record. */
const STAMP_TTL_MS = 5 * 60_000;
/** The generation of a cluster that was never reconfigured. */
const FIRST_GENERATION = 1;
/** How long a Sentinel's answer counts. */
export const CONFIRMED_MS = 3_000;
/** How far a new primary's clock may be behind the old one's. */
export const CLOCK_LAG_MS = 1_000;
const MIN_SENTINELS = 3;

export interface RedlockOptions {
  readonly nodes: readonly { readonly id: string; readonly address: NodeAddress }[];
  /** Makes the only node a group. Its address gives the login, database and TLS, and the Sentinels the host and port. */
  readonly group?: GroupOptions | undefined;
  /** Applies to `rediss://` addresses. */
  readonly tls: NodeTls;
  readonly clusterId: string;
  /** The pattern of a lock's Redis key, such as `holdfast:{ns}:lock:{name}`. */
  readonly keyTemplate: string;
  /** How far a proposed fencing token, which is a time, may be from a node's clock. */
  readonly windowMs: number;
  readonly nodeDeadlineMs: number;
  /** The longest TTL that this server grants. */
  readonly maxTtlMs: number;
  /** The longest TTL of other libraries that share the keys. */
  readonly foreignMaxTtlMs: number;
  /** The maximum difference between clock rates; 0.01 is 1 %. */
  readonly clockRateDrift: number;
  /** A safety margin added to every expiry. */
  readonly clockMarginMs: number;
  /** Unique per server process. */
  readonly serverId: string;
  readonly clock: Clock;
  readonly random: Random;
}

export interface OpenRedlockStoreOptions extends RedlockOptions {
  readonly counts: NodeCounts;
  readonly events: MembershipEvents;
}

/**
 * Creates the store and starts connecting. The store takes calls at once, and grants when a quorum of nodes can vote.
 * Throws a `RangeError` for an invalid node count, which configuration checks normally reject first.
 */
export function openRedlockStore(options: OpenRedlockStoreOptions): RedlockStore {
  const { clock, random, counts, events } = options;
  const problem = nodeCountProblem(options.nodes.length) ?? groupProblem(options);
  if (problem !== undefined) throw new RangeError(`the store ${problem}`);
  const nodes = nodeOptions(options).map((node) => new ObservedNode(newNode(node, options), counts));
  const addressOf = (node: number): string => options.nodes[node]?.address.shown ?? '';
  const store = new RedlockStore(redlockSettings(options), nodes, { clock, random, events, addressOf });
  store.open();
  return store;
}

/** Examines every node, and whether a server could grant on them. Never rejects. */
export async function examineNodes(options: RedlockOptions, defaultTtlMs: number): Promise<ClusterExamination> {
  const [nodes, settings] = [nodeOptions(options), redlockSettings(options)];
  if (options.group && nodes[0]) return examineGroup(options.group, nodes[0], settings, defaultTtlMs);
  const isCopied = nodes.length > 1 && !sharesKeys(settings);
  return assessCluster(await Promise.all(nodes.map((node) => examineNode({ ...node, isCopied }))), settings);
}

/** Connects to the nodes only to exchange messages with the servers. The caller closes them. */
export function openForMessages(options: RedlockOptions, onMessage: (message: string) => void): readonly RedisNode[] {
  const ignore = (): undefined => undefined;
  const nodes = nodeOptions(options).map((node) => newNode(node, options));
  for (const node of nodes) node.open({ verified: ignore, down: ignore, released: ignore, onMessage });
  return nodes;
}

function groupProblem({ group, nodes, keyTemplate }: RedlockOptions): string | undefined {
  if (group === undefined) return undefined;
  if (nodes.length > 1) return 'cannot have a group beside other nodes';
  if (group.sentinels.length < MIN_SENTINELS) return `needs at least ${MIN_SENTINELS} Sentinels`;
  return sharesKeys({ keyTemplate }) ? 'cannot share the keys of a group with another library' : undefined;
}

function newNode(node: IoredisNodeOptions, { group, clock, clockRateDrift }: RedlockOptions): RedisNode {
  if (group === undefined) return new IoredisNode(node);
  const { name, tls } = group;
  return new GroupNode(node.id, {
    clock,
    clockRateDrift,
    confirmedMs: CONFIRMED_MS,
    sentinels: group.sentinels.map(({ id, address }) => new IoredisSentinel(id, name, { address, tls })),
    nodeAt: (primary) => new IoredisNode({ ...node, address: addressAt(node.address, primary) }),
  });
}

function nodeOptions(options: RedlockOptions): readonly IoredisNodeOptions[] {
  const { tls, clusterId, serverId, clock, random } = options;
  const shared = { tls, clusterId, serverId, settings: redlockSettings(options), clock, random };
  return options.nodes.map(({ id, address }) => ({ id, address, ...shared }));
}

function redlockSettings(options: RedlockOptions): RedlockSettings {
  const { windowMs, clockRateDrift, clockMarginMs, nodeDeadlineMs, keyTemplate, clusterId } = options;
  const nodeIds = options.nodes.map(({ id }) => id);
  const terms: ClusterSettings = { clusterId, nodeIds, windowMs, clockRateDrift, keyTemplate };
  const sentinelIds = options.group?.sentinels.map(({ id }) => id).sort();
  return {
    group: sentinelIds && { sentinels: sentinelIds.join(','), confirmedMs: CONFIRMED_MS, clockLagMs: CLOCK_LAG_MS },
    clockRateDrift,
    clockMarginMs,
    windowMs,
    ballotMs: BALLOT_MS,
    stampTtlMs: STAMP_TTL_MS,
    nodeDeadlineMs,
    maxTtlMs: Math.max(options.maxTtlMs, options.foreignMaxTtlMs),
    keyTemplate,
    configuration: { hash: settingsHash(terms), generation: FIRST_GENERATION },
  };
}

/** Settings that all servers of a cluster must share before any of them grants a lease. */
interface ClusterSettings {
  readonly clusterId: string;
  /** Logical node names, in any order. Addresses may differ between servers. */
  readonly nodeIds: readonly string[];
  /** How far a proposed fencing token, which is a time in microseconds, may be from a Redis node's clock. */
  readonly windowMs: number;
  /** The maximum difference between clock rates; 0.01 is 1 %. */
  readonly clockRateDrift: number;
  /** The pattern of a lock's Redis key, such as `holdfast:{ns}:lock:{name}`. */
  readonly keyTemplate: string;
}

/** 64 bits. */
const HASH_DIGITS = 16;

/** Serialises the settings canonically. The format must not change: servers of different versions compare its hash. */
export function canonicalSettings({
  clusterId,
  nodeIds,
  windowMs,
  clockRateDrift,
  keyTemplate,
}: ClusterSettings): string {
  return JSON.stringify([
    ['cluster', clusterId],
    ['nodes', nodeIds.length, ...[...nodeIds].sort()],
    ['window_ms', windowMs],
    // Parts per million, because languages format fractions differently.
    ['clock_drift_ppm', Math.round(clockRateDrift * 1e6)],
    ['key_template', keyTemplate],
  ]);
}

/** Returns the hash that nodes store: the first 16 hex digits of the SHA-256 of the canonical text. */
export function settingsHash(terms: ClusterSettings): string {
  return createHash('sha256').update(canonicalSettings(terms)).digest('hex').slice(0, HASH_DIGITS);
}
