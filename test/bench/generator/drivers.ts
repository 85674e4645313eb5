import type { Driver } from './driver.js';

/** Each driver is loaded on demand, so that one system's library cannot slow down another's. */
export const DRIVERS = {
  holdfast: async (target) => (await import('./holdfast-driver.js')).holdfastDriver(target),
  'holdfast-first': async (target) => (await import('./holdfast-driver.js')).holdfastDriver(target, true),
  'node-redlock': async (target) => (await import('./node-redlock-driver.js')).nodeRedlockDriver(target),
  'redis-semaphore': async (target) => (await import('./redis-semaphore-driver.js')).redisSemaphoreDriver(target),
  'advisory-pool': async (target) => (await import('./advisory-pool-driver.js')).advisoryPoolDriver(target),
  'advisory-pipeline': async (target) => (await import('./advisory-pool-driver.js')).advisoryPipelineDriver(target),
} satisfies Record<string, (target: string) => Promise<Driver>>;

/** The drivers of `go/generator`. */
type GoDriver = 'etcd-transaction' | 'etcd-mutex' | 'go-grpc' | 'go-http' | 'unary-grpc' | 'unary-http';

/** The drivers of `python/generator.py`. */
type PythonDriver = 'python-sdk' | 'python-asyncio' | 'python-redis' | 'python-etcd3';

/** The drivers of `java/bench`. */
type JavaDriver = 'java-sdk' | 'java-jetcd' | 'java-redisson';

export type DriverName = keyof typeof DRIVERS | GoDriver | PythonDriver | JavaDriver;
