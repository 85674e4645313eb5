import type { LockLoad } from '../generator/job.js';
import { etcd } from '../systems/etcd.js';
import { BY_HTTP, embedded, embeddedByHttp, onPostgres, onRedis, onReplicatedPostgres } from '../systems/holdfast.js';
import { postgres } from '../systems/stores.js';
import {
  ADVISORY_LOCKS,
  concentrated,
  contestant,
  EMBEDDED,
  EMBEDDED_DEFERRING,
  ETCD,
  ETCD_MUTEX,
  EVERY_STORE,
  JAVA_CLIENTS,
  NODE_REDLOCK,
  POSTGRES,
  POSTGRES_REPLICAS,
  pythonClients,
  REDIS,
  REDIS_REPLICAS,
  REDIS_SEMAPHORE,
  UNARY_GRPC,
  UNARY_HTTP,
  UNARY_POSTGRES,
  withGoDriver,
} from './contestants.js';
import { loadRow } from './load-row.js';
import type { Row } from './row.js';
import { startupRow } from './startup-row.js';

function locks(clients: number, inFlight: number, more: Partial<LockLoad> = {}): LockLoad {
  return { clients, inFlight, ...more };
}

/** For rows whose operations wait for each other, where the default warm-up would take most of the run. */
const SHORT_WARM_UP = 3_000;
/** For rows that keep both cores busy, which slows V8's compiler down, or that spread their load over replicas. */
const LONG_WARM_UP = 20_000;
/** For rows whose requests share messages and store calls, so that much of the code runs only once per batch. */
const BATCHED_WARM_UP = 80_000;

/** Every row, in the order of the report. */
export const ALL_ROWS: readonly Row[] = [
  loadRow({
    name: 'one-at-a-time',
    description: 'One client acquires and releases one name.',
    load: locks(1, 1),
    contestants: [EMBEDDED, EMBEDDED_DEFERRING, POSTGRES, REDIS, ETCD, ADVISORY_LOCKS, NODE_REDLOCK],
  }),
  loadRow({
    name: 'slow-disk',
    description: 'One lock at a time, with 1 ms added to every flush, as on a cloud volume.',
    warmUpOperations: 1_000,
    load: locks(1, 1),
    flushDelayMs: 1,
    contestants: [EMBEDDED, EMBEDDED_DEFERRING, ETCD],
  }),
  loadRow({
    name: 'clients-200',
    description: '200 clients in one process, each with its own connection, its own name and one request in flight.',
    load: locks(200, 1),
    contestants: [...EVERY_STORE, ETCD],
  }),
  loadRow({
    name: 'warm-100',
    description: 'A warm client and server take 100 locks a second, for three seconds.',
    load: locks(1, 4, { perSecond: 100 }),
    measureOperations: 300,
    contestants: [EMBEDDED, POSTGRES, ETCD],
  }),
  loadRow({
    name: 'in-flight-256',
    description:
      'One client with 256 requests in flight, each on its own name. Advisory locks use a pool of ten connections, ' +
      'or one pipelined connection whose users do not exclude each other.',
    warmUpOperations: BATCHED_WARM_UP,
    load: locks(1, 256),
    contestants: [
      ...[...EVERY_STORE, ETCD],
      ...[ADVISORY_LOCKS, contestant('advisory locks, pipelined', 'advisory-pipeline', postgres)],
      ...[NODE_REDLOCK, REDIS_SEMAPHORE],
    ],
  }),
  loadRow({
    name: 'hot-name',
    description: '32 clients take turns on one name.',
    warmUpOperations: SHORT_WARM_UP,
    load: locks(32, 1, { sharedNames: 1 }),
    contestants: [...EVERY_STORE, ETCD_MUTEX, ADVISORY_LOCKS],
  }),
  loadRow({
    name: 'transfers',
    description:
      '24 clients each lock two of 12 accounts, chosen at random, in one request. With three replicas, they are ' +
      'spread evenly unless the label says otherwise.',
    warmUpOperations: SHORT_WARM_UP,
    load: locks(24, 1, { sharedNames: 12, namesPerLock: 2 }),
    contestants: [
      ...[POSTGRES, POSTGRES_REPLICAS, concentrated(POSTGRES_REPLICAS)],
      ...[REDIS, REDIS_REPLICAS, concentrated(REDIS_REPLICAS)],
    ],
  }),
  loadRow({
    name: 'transfers-20ms',
    description: '24 clients each lock two of 12 accounts, and hold them for 20 ms.',
    warmUpOperations: 1_000,
    load: locks(24, 1, { sharedNames: 12, namesPerLock: 2, holdMs: 20 }),
    contestants: [POSTGRES, POSTGRES_REPLICAS, REDIS, REDIS_REPLICAS],
  }),
  loadRow({
    name: 'python',
    description:
      'One thread runs `with client.lock(name)`, with the Python SDK, python-etcd3 or redis-py. The last two ' +
      'neither extend their lock nor have a fencing token, and redis-py uses one Redis node.',
    warmUpOperations: 6_000,
    load: locks(1, 1),
    contestants: pythonClients('python-sdk'),
  }),
  loadRow({
    name: 'python-processes',
    description: 'Eight such Python processes each lock their own name, like the workers of gunicorn or Celery.',
    load: locks(8, 1),
    contestants: pythonClients('python-sdk'),
  }),
  loadRow({
    name: 'python-tasks',
    description:
      '64 tasks share one `AsyncClient`, and each locks its own name. python-etcd3 and redis-py get 64 threads.',
    load: locks(1, 64),
    contestants: pythonClients('python-asyncio'),
  }),
  loadRow({
    name: 'go',
    description:
      "64 goroutines share one client. Each locks its own name, with `Do` on the gRPC driver or with etcd's mutex.",
    warmUpOperations: LONG_WARM_UP,
    load: locks(1, 64),
    contestants: [...EVERY_STORE.map(withGoDriver), ETCD_MUTEX],
  }),
  loadRow({
    name: 'go-http',
    description: 'The same 64 goroutines without the gRPC driver: the Go SDK makes an HTTP call for each lock.',
    warmUpOperations: LONG_WARM_UP,
    load: locks(1, 64),
    contestants: [
      contestant(EMBEDDED.label, 'go-http', embeddedByHttp),
      contestant(POSTGRES.label, 'go-http', onPostgres(1, ...BY_HTTP)),
      contestant(REDIS.label, 'go-http', onRedis(1, ...BY_HTTP)),
      ETCD_MUTEX,
    ],
  }),
  loadRow({
    name: 'high-availability',
    description:
      'Three replicas on PostgreSQL with a synchronous standby, against three etcd members. Both flush a grant in ' +
      "two places. Each server has one Go client, with the gRPC driver or etcd's mutex, and each goroutine locks " +
      'its own name.',
    warmUpOperations: LONG_WARM_UP,
    load: locks(3, 16),
    contestants: [contestant('Holdfast', 'go-grpc', onReplicatedPostgres), contestant('etcd', 'etcd-mutex', etcd(3))],
  }),
  loadRow({
    name: 'java',
    description:
      '64 threads share one client, and each locks its own name. The embedded store, PostgreSQL and etcd ' +
      'flush each grant. Redis keeps it only in memory: on five nodes for Holdfast, and on one for Redisson.',
    warmUpOperations: BATCHED_WARM_UP,
    warmsUntilSteady: true,
    load: locks(1, 64),
    contestants: JAVA_CLIENTS,
  }),
  loadRow({
    name: 'java-one-thread',
    description:
      'One Java thread acquires and releases one name. After each measurement on the embedded store, it holds ' +
      '1,000 locks between two readings of the live heap.',
    warmsUntilSteady: true,
    load: locks(1, 1),
    contestants: JAVA_CLIENTS.map((each) =>
      each.system === embedded ? { ...each, load: locks(1, 1, { weighedLeases: 1_000 }) } : each,
    ),
  }),
  loadRow({
    name: 'unary-64',
    description:
      '64 Go clients without an SDK call `Acquire` and `Release`, by gRPC or HTTP/1.1 with JSON. Each has its own ' +
      'connection and its own name.',
    warmUpOperations: LONG_WARM_UP,
    load: locks(64, 1),
    contestants: [UNARY_GRPC, UNARY_HTTP, UNARY_POSTGRES, ETCD],
  }),
  loadRow({
    name: 'overload',
    description:
      'Ten times the clients of unary-64, and ten sessions with 5,000 requests in flight. In each of the three ' +
      'measurements of 10,000 locks, 20 further clients each extend a lease with a TTL of 2 s.',
    warmUpOperations: SHORT_WARM_UP,
    load: locks(640, 1, { holders: 20 }),
    measureOperations: 10_000,
    contestants: [
      UNARY_HTTP,
      UNARY_POSTGRES,
      ETCD,
      { ...POSTGRES, label: `${POSTGRES.label}, sessions`, load: locks(10, 500, { holders: 20 }) },
    ],
  }),
  loadRow({
    name: 'cold',
    description: 'The first 2,000 locks of a freshly started server, with the clients of unary-64.',
    load: locks(64, 1),
    warmUpOperations: 0,
    measureOperations: 2_000,
    contestants: [UNARY_HTTP, UNARY_POSTGRES, ETCD],
  }),
  startupRow([EMBEDDED, { ...ETCD, label: 'etcd' }]),
];
