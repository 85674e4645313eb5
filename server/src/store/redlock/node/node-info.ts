import type { NodeFacts, NodeFault } from '../coordinator/nodes/redis-node.js';

export type Inspection =
  { readonly kind: 'fit'; readonly facts: NodeFacts } | { readonly kind: 'unfit'; readonly fault: NodeFault };

const MINIMUM_MAJOR = 7;
const POLICY = 'noeviction';
const ALSO_REPLICATED = '; it also has a replica, which is unsafe if it is the only node in --redis-nodes';
/** The known eviction policies. A message repeats only recognised text from the node. */
const POLICIES = /^(?:allkeys|volatile)-(?:lru|lfu|lrm|random|ttl)$/;

export const SENTINEL: NodeFault = {
  kind: 'unsuitable',
  message: 'is a Redis Sentinel, which stores no data; list it in --redis-sentinels instead',
};

/** Tests whether an `INFO` reply comes from a Sentinel. */
export function isSentinel(info: string): boolean {
  return /^(?:redis|server)_mode:sentinel\b/m.test(info);
}

/** Parses an `INFO` reply and checks that the node is suitable for locks, or for a replica, would be once promoted. */
export function inspect(info: string, isReplica = false): Inspection {
  const fields = new Map<string, string>();
  for (const line of info.split('\n')) {
    const at = line.indexOf(':');
    if (at > 0) fields.set(line.slice(0, at), line.slice(at + 1).trimEnd());
  }
  const field = (name: string): string => fields.get(name) ?? '';
  const fault = isSentinel(info) ? SENTINEL : findUnsuitability(field, isReplica);
  if (fault !== undefined) return { kind: 'unfit', fault };
  return {
    kind: 'fit',
    facts: {
      identity: field('run_id'),
      promotion: promotionOf(field),
      version: versionOf(field),
      evictedKeys: Number(field('evicted_keys')) || 0,
      isFull: isFull(field),
      hasReplicas: hasReplicas(field),
    },
  };
}

type Field = (name: string) => string;

function findUnsuitability(field: Field, isReplica: boolean): NodeFault | undefined {
  const unsuitable = (message: string): NodeFault => ({ kind: 'unsuitable', message });
  const policy = field('maxmemory_policy');
  // Valkey 8 reports `server_mode`, unless it runs in Redis compatibility mode.
  const mode = field('server_mode') || field('redis_mode');
  if (field('loading') === '1') return { kind: 'loading', message: 'is still loading its data' };
  if (field('run_id') === '' || field('master_replid') === '')
    return unsuitable('does not report run_id and master_replid in INFO');
  if (mode !== 'standalone') return unsuitable(`runs in ${mode === 'cluster' ? mode : 'another'} mode, not standalone`);
  if (!newEnough(field)) return unsuitable(`is ${versionOf(field)}; it must be Redis ${MINIMUM_MAJOR}.0 or Valkey`);
  if (!isReplica && field('role') !== 'master') return { kind: 'read_only', message: 'is a replica' };
  if (policy !== POLICY) {
    const shown = POLICIES.test(policy) ? policy : '(unknown)';
    // Otherwise the operator of a managed Redis would correct the policy before learning that the node cannot be used.
    const replica = hasReplicas(field) ? ALSO_REPLICATED : '';
    return unsuitable(`has the eviction policy ${shown}; it must be ${POLICY}${replica}`);
  }
  return undefined;
}

/**
 * Returns an id that changes when the node is promoted from replica to primary, or an empty string. A promotion keeps
 * the old primary's replication id in `master_replid2`, which is otherwise all zeros.
 */
function promotionOf(field: Field): string {
  const before = field('master_replid2');
  return /^0*$/.test(before) ? '' : before;
}

/** Leaves out backups by `redis-cli --rdb`, which are listed as replicas without a port. */
function hasReplicas(field: Field): boolean {
  const listed = Array.from({ length: Number(field('connected_slaves')) }, (_, index) => field(`slave${index}`));
  return listed.some((replica) => !replica.includes(',port=0,'));
}

/** Mirrors Redis's own check before a write, which excludes replica and AOF buffers. */
function isFull(field: Field): boolean {
  const most = Number(field('maxmemory')) || 0;
  const used = (Number(field('used_memory')) || 0) - (Number(field('mem_not_counted_for_evict')) || 0);
  return most > 0 && used > most;
}

function newEnough(field: Field): boolean {
  return field('valkey_version') !== '' || Number.parseInt(field('redis_version'), 10) >= MINIMUM_MAJOR;
}

function versionOf(field: Field): string {
  const valkey = field('valkey_version');
  return valkey === '' ? `redis ${shownVersion(field('redis_version'))}` : `valkey ${shownVersion(valkey)}`;
}

function shownVersion(version: string): string {
  return /^\d+(?:\.\d+){1,3}(?:-rc\d+)?$/.exec(version)?.[0] ?? '(unknown)';
}
