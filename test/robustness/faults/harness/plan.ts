import type { Launch } from '#support/client-process.js';
import type { HistoryRecord } from '#support/history/record.js';
import type { GroupConfig } from '#support/redis-group.js';
import type { RedisOptions } from '#support/redis-server.js';
import type { Edit } from '../../mutants/mutant.js';

/** The deployment that a scenario needs. */
export interface Plan {
  /** Uses a private PostgreSQL, whatever `nodes` says. A server's link to it counts as the link to node 1. */
  readonly store?: 'postgres' | undefined;
  /** The number of Redis nodes. 0: one server with the embedded store. */
  readonly nodes: 0 | 3 | 5;
  /** Uses a group of three Redis processes. A server's links to the Sentinels count as its links to the nodes. */
  readonly group?: GroupConfig | undefined;
  readonly servers: number;
  readonly clients: number;
  /** Default: `MAX_TTL_MS`. */
  readonly maxTtlMs?: number;
  readonly serverArgs?: readonly string[];
  readonly serverLaunch?: Launch;
  readonly clientLaunch?: Launch;
  /** Replaces all spawn options of a client, by its one-based number. */
  readonly otherClient?: (number: number) => Launch | undefined;
  readonly redis?: RedisOptions;
  /** Extra environment by one-based node or server number. */
  readonly redisEnv?: (number: number) => Readonly<Record<string, string>>;
  readonly serverEnv?: (number: number) => Readonly<Record<string, string>>;
  /** Listen addresses of the node proxies and the client proxies. Default: loopback. */
  readonly nodeProxyHost?: string;
  readonly clientProxyHost?: string;
  /** The nodes that a server is partitioned from at startup. */
  readonly apart?: (server: number) => readonly number[];
  /** Source patches that inject the fault. They apply to the control run too. */
  readonly edits?: readonly Edit[];
}

/** One embedded server and no initial clients. */
export const ONE_SERVER: Plan = { nodes: 0, servers: 1, clients: 0 };

/** The context of one run. */
export interface RunContext {
  readonly folder: string;
  readonly record: HistoryRecord;
  /** Spawn options that disable safeguards. */
  readonly launch: Launch;
  /** A patched server to run instead of the built one. */
  readonly program?: string | undefined;
  readonly fenced: boolean;
}

/** Merges two sets of spawn options. */
export function both(one: Launch, other: Launch = {}): Launch {
  const nodeArgs = [...(one.nodeArgs ?? []), ...(other.nodeArgs ?? [])];
  return { env: { ...one.env, ...other.env }, nodeArgs, inside: [...(one.inside ?? []), ...(other.inside ?? [])] };
}
