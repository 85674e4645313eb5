import { nodeKeys } from '../../../server/src/store/redlock/node/node-keys.js';
import type { KeyLeft } from '../history/leftover-keys.js';
import type { RedisServer } from '../redis-server.js';

/** Returns the Redis key of a lock in the default namespace. */
export function lockKey(name: string): string {
  return `holdfast:default:lock:${name}`;
}

export function ballotKey(lock: string): string {
  return `${lock}\0b`;
}

/** The cluster of all model nodes, and its keys. */
export const CLUSTER_ID = 'model';
export const NODE_KEYS = nodeKeys(CLUSTER_ID);

/** The default ballot TTL. */
export const BALLOT_MS = 600_000;
const BOOKKEEPING =
  /^holdfast\0[^\0]+\0(adm|cfg|copy|mark|memory|members|next|now|own|seat|sights|tenure|ttls?|until|want)$/;

export function kindOf(key: string): KeyLeft['kind'] {
  if (BOOKKEEPING.test(key)) return 'own';
  if (!key.includes('\0')) return 'lock';
  return key.endsWith('\0b') ? 'ballot' : 'other';
}

/** Returns all keys of a node. */
export async function leftovers({ client, port }: RedisServer): Promise<readonly KeyLeft[]> {
  const keys = await client.keys('*');
  return Promise.all(
    keys.map(async (key) => {
      const kind = kindOf(key);
      const leftMs = await client.pttl(key);
      const expiresInMs = leftMs < 0 ? undefined : leftMs;
      return { node: `redis at ${port}`, key: key.replaceAll('\0', ' '), kind, expiresInMs };
    }),
  );
}
