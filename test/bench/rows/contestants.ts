import type { DriverName } from '../generator/drivers.js';
import type { LockLoad } from '../generator/job.js';
import { etcd } from '../systems/etcd.js';
import { BY_HTTP, embedded, embeddedByHttp, embeddedDeferring, onPostgres, onRedis } from '../systems/holdfast.js';
import { postgres, redisNodes } from '../systems/stores.js';
import type { System } from '../systems/testbed.js';

/** A system and the way it is used. */
export interface Contestant {
  readonly label: string;
  readonly driver: DriverName;
  readonly system: System;
  /** Replaces the load of the row. */
  readonly load?: LockLoad;
}

export function contestant(label: string, driver: DriverName, system: System): Contestant {
  return { label, driver, system };
}

export const EMBEDDED = contestant('Holdfast, embedded', 'holdfast', embedded);
export const EMBEDDED_DEFERRING = contestant('Holdfast, embedded, --defer-flush', 'holdfast', embeddedDeferring);
export const POSTGRES = contestant('Holdfast, PostgreSQL', 'holdfast', onPostgres(1));
export const REDIS = contestant('Holdfast, Redis', 'holdfast', onRedis(1));
export const EVERY_STORE = [EMBEDDED, POSTGRES, REDIS] as const;

export const POSTGRES_REPLICAS = contestant('Holdfast, PostgreSQL, 3 replicas', 'holdfast', onPostgres(3));
export const REDIS_REPLICAS = contestant('Holdfast, Redis, 3 replicas', 'holdfast', onRedis(3));

/** The same replicas with all clients at the first. */
export function concentrated({ label, system }: Contestant): Contestant {
  return contestant(`${label}, preferFirst`, 'holdfast-first', system);
}

/** The same servers with the Go SDK and its gRPC driver. */
export function withGoDriver({ label, system }: Contestant): Contestant {
  return contestant(label, 'go-grpc', system);
}

export const UNARY_GRPC = contestant('Holdfast, embedded, gRPC', 'unary-grpc', embedded);
export const UNARY_HTTP = contestant('Holdfast, embedded, HTTP', 'unary-http', embeddedByHttp);
export const UNARY_POSTGRES = contestant('Holdfast, PostgreSQL, HTTP', 'unary-http', onPostgres(1, ...BY_HTTP));

export const ETCD = contestant('etcd, transaction', 'etcd-transaction', etcd(1));
export const ETCD_MUTEX = contestant('etcd, mutex', 'etcd-mutex', etcd(1));

export const JAVA_CLIENTS = [
  ...EVERY_STORE.map(({ label, system }) => contestant(label, 'java-sdk', system)),
  contestant('jetcd', 'java-jetcd', etcd(1)),
  contestant('Redisson, fenced lock', 'java-redisson', (testbed) => redisNodes(testbed, 1)),
];

/** The locks of Python, with the SDK's blocking client or with its client for asyncio. */
export function pythonClients(driver: 'python-sdk' | 'python-asyncio'): readonly Contestant[] {
  return [
    ...EVERY_STORE.map(({ label, system }) => contestant(`${label}, gRPC`, driver, system)),
    contestant('Holdfast, PostgreSQL, HTTP', driver, onPostgres(1, ...BY_HTTP)),
    contestant('python-etcd3', 'python-etcd3', etcd(1)),
    contestant('redis-py', 'python-redis', (testbed) => redisNodes(testbed, 1)),
  ];
}

export const NODE_REDLOCK = contestant('node-redlock', 'node-redlock', redisNodes);
export const REDIS_SEMAPHORE = contestant('redis-semaphore', 'redis-semaphore', redisNodes);
export const ADVISORY_LOCKS = contestant('advisory locks', 'advisory-pool', postgres);
