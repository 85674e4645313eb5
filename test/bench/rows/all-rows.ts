import type { LockLoad } from '../generator/job.js';
import {
  embedded,
  embeddedBesideDatabase,
  embeddedTraced,
  embeddedWithIdentity,
  embeddedWithTls,
  onPostgres,
} from '../systems/holdfast.js';
import { applicationDatabase, postgres } from '../systems/stores.js';
import {
  ADVISORY_LOCKS,
  type Contestant,
  concentrated,
  contestant,
  EMBEDDED,
  EMBEDDED_DEFERRING,
  EMBEDDED_FLOOR,
  EMPTY_STREAM,
  ETCD,
  ETCD_LOCK_SERVICE,
  ETCD_MUTEX,
  EVERY_STORE,
  NODE_REDLOCK,
  POSTGRES,
  POSTGRES_FLOOR,
  POSTGRES_REPLICAS,
  REDIS,
  REDIS_FLOOR,
  REDIS_REPLICAS,
  REDIS_SEMAPHORE,
  UNARY_GRPC,
  UNARY_HTTP,
  UNARY_POSTGRES,
} from './contestants.js';
import { loadRow } from './load-row.js';
import type { Row } from './row.js';
import { startupRow } from './startup-row.js';

function locks(clients: number, inFlight: number, more: Partial<LockLoad> = {}): LockLoad {
  return { kind: 'locks', clients, inFlight, ...more };
}

const UNARY = [UNARY_GRPC, UNARY_HTTP, UNARY_POSTGRES, ETCD, ETCD_LOCK_SERVICE];
const ONE_AND_THREE_REPLICAS = [POSTGRES, POSTGRES_REPLICAS, REDIS, REDIS_REPLICAS];

const ONCE = [
  contestant('Holdfast, with a lease', 'once', embeddedBesideDatabase),
  contestant('Holdfast, lease-free', 'once-lease-free', applicationDatabase),
  contestant('a table by hand', 'table-by-hand', applicationDatabase),
];

function crowds(replicas: Contestant): readonly Contestant[] {
  return [
    { ...replicas, label: 'semaphore of 1,000, 900 held', load: locks(3, 16, { use: 'permits', held: 900 }) },
    { ...replicas, label: 'read lock, 200 held', load: locks(3, 16, { use: 'readers', held: 200 }) },
    { ...replicas, label: 'read lock, 2,000 held', load: locks(3, 16, { use: 'readers', held: 2_000 }) },
    { ...replicas, label: 'a name each, 900 held' },
  ];
}

/** Every row, in the order of the report. */
export const ALL_ROWS: readonly Row[] = [
  loadRow({
    name: 'one-at-a-time',
    description: 'One client acquires and releases one name.',
    load: locks(1, 1),
    contestants: [EMBEDDED, EMBEDDED_DEFERRING, POSTGRES, REDIS, ETCD, ETCD_LOCK_SERVICE, ADVISORY_LOCKS, NODE_REDLOCK],
  }),
  loadRow({
    name: 'floors',
    isForDevelopers: true,
    description: 'One lock at a time, at a server that runs only the bare store operation.',
    load: locks(1, 1),
    contestants: [EMPTY_STREAM, EMBEDDED_FLOOR, POSTGRES_FLOOR, REDIS_FLOOR],
  }),
  loadRow({
    name: 'slow-disk',
    description:
      'One lock at a time, with 1 ms added to every flush, as on a cloud volume. The warm-up is 2,000 locks.',
    warmUpOperations: 2_000,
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
    name: 'steady-100',
    description: 'A freshly started client and server take 100 locks a second, for five seconds.',
    load: locks(1, 20, { perSecond: 100 }),
    warmUpOperations: 0,
    measureOperations: 500,
    contestants: [...EVERY_STORE, ETCD],
  }),
  loadRow({
    name: 'round-trip-1ms',
    isForDevelopers: true,
    description:
      'One lock at a time, with a proxy that adds 1 ms per round trip on every link, also between server and store. ' +
      'The floor is two such round trips, so it shows what the proxy really adds. The warm-up is 1,000 locks.',
    warmUpOperations: 1_000,
    load: locks(1, 1),
    roundTripMs: 1,
    contestants: [...EVERY_STORE, ETCD, ADVISORY_LOCKS, NODE_REDLOCK, EMPTY_STREAM],
  }),
  loadRow({
    name: 'in-flight-256',
    description:
      'One client with 256 requests in flight, each on its own name. Advisory locks use a pool of ten connections, ' +
      'or one pipelined connection whose users do not exclude each other.',
    load: locks(1, 256),
    contestants: [
      ...EVERY_STORE,
      contestant('Holdfast, PostgreSQL advisory scope', 'holdfast', onPostgres(1, '--postgres-scope', 'advisory')),
      ...[ETCD, ADVISORY_LOCKS, contestant('advisory locks, pipelined', 'advisory-pipeline', postgres)],
      ...[NODE_REDLOCK, REDIS_SEMAPHORE],
    ],
  }),
  loadRow({
    name: 'hot-name',
    description:
      '32 clients take turns on one name. node-redlock has no queue, so the client that released usually wins again.',
    load: locks(32, 1, { sharedNames: 1 }),
    contestants: [
      ...[...EVERY_STORE, POSTGRES_REPLICAS, REDIS_REPLICAS],
      ...[ETCD_MUTEX, ETCD_LOCK_SERVICE, ADVISORY_LOCKS, NODE_REDLOCK],
    ],
  }),
  loadRow({
    name: 'transfers',
    description:
      '24 clients each lock two of 12 accounts, chosen at random, in one request. With three replicas, they are spread evenly unless the label says otherwise.',
    load: locks(24, 1, { sharedNames: 12, namesPerLock: 2 }),
    contestants: [
      POSTGRES,
      POSTGRES_REPLICAS,
      ...concentrated(POSTGRES_REPLICAS),
      REDIS,
      REDIS_REPLICAS,
      ...concentrated(REDIS_REPLICAS),
    ],
  }),
  loadRow({
    name: 'hot-name-5ms',
    isForDevelopers: true,
    description: '32 clients take turns on one name, and hold it for 5 ms.',
    load: locks(32, 1, { sharedNames: 1, holdMs: 5 }),
    contestants: [...ONE_AND_THREE_REPLICAS, ETCD_MUTEX],
  }),
  loadRow({
    name: 'transfers-5ms',
    isForDevelopers: true,
    description: '24 clients each lock two of 12 accounts, and hold them for 5 ms.',
    load: locks(24, 1, { sharedNames: 12, namesPerLock: 2, holdMs: 5 }),
    contestants: ONE_AND_THREE_REPLICAS,
  }),
  loadRow({
    name: 'transfers-20ms',
    description: '24 clients each lock two of 12 accounts, and hold them for 20 ms.',
    load: locks(24, 1, { sharedNames: 12, namesPerLock: 2, holdMs: 20 }),
    contestants: ONE_AND_THREE_REPLICAS,
  }),
  loadRow({
    name: 'unary',
    description: 'One Go client calls `Acquire` and `Release`, by gRPC or HTTP/1.1 with JSON.',
    load: locks(1, 1),
    contestants: UNARY,
  }),
  loadRow({
    name: 'unary-64',
    description: '64 Go clients, each with its own connection and its own name, make the calls of the unary row.',
    load: locks(64, 1),
    contestants: UNARY,
  }),
  loadRow({
    name: 'overload',
    description:
      'The clients of unary-64, which saturate each server, and then ten times as many. Likewise, ten sessions ' +
      'have 500 and then 5,000 requests in flight. In each of the three ' +
      'measurements of 15,000 locks, 20 further clients each extend a lease with a TTL of 2 s.',
    load: locks(64, 1),
    measureOperations: 15_000,
    contestants: [
      ...[UNARY_HTTP, UNARY_POSTGRES, ETCD].flatMap((each) =>
        [64, 640].map((clients) => ({
          ...each,
          label: `${each.label}, ${clients} clients`,
          load: locks(clients, 1, { holders: 20 }),
        })),
      ),
      ...[EMBEDDED, POSTGRES].flatMap((each) =>
        [50, 500].map((inFlight) => ({
          ...each,
          label: `${each.label}, sessions, ${(10 * inFlight).toLocaleString('en')} in flight`,
          load: locks(10, inFlight, { holders: 20 }),
        })),
      ),
    ],
  }),
  loadRow({
    name: 'cold',
    description: 'The first 2,000 locks of a freshly started server, with the clients of unary-64.',
    load: locks(64, 1),
    warmUpOperations: 0,
    measureOperations: 2_000,
    contestants: [UNARY_GRPC, UNARY_HTTP, UNARY_POSTGRES, ETCD],
  }),
  loadRow({
    name: 'unary-hot-name',
    description: '32 Go clients take turns on one name, with `Acquire` and `Release` calls by gRPC.',
    load: locks(32, 1, { sharedNames: 1 }),
    contestants: [
      ...[POSTGRES_REPLICAS, REDIS_REPLICAS].map(({ label, system }) => contestant(label, 'unary-grpc', system)),
      ETCD_LOCK_SERVICE,
    ],
  }),
  ...Object.entries({ PostgreSQL: POSTGRES_REPLICAS, Redis: REDIS_REPLICAS }).map(([store, replicas]) =>
    loadRow({
      name: `many-holders-${store.toLowerCase()}`,
      isForDevelopers: true,
      description: `48 workers at three replicas on ${store} acquire and release while other leases stay held.`,
      load: locks(3, 16, { held: 900 }),
      contestants: crowds(replicas),
    }),
  ),
  loadRow({
    name: 'features',
    isForDevelopers: true,
    description:
      'The embedded store with 64 requests in flight and one feature each. Tracing includes scraped metrics.',
    load: locks(1, 64),
    contestants: [
      { ...EMBEDDED, label: 'defaults' },
      { ...EMBEDDED, label: 'three names per lock', load: locks(1, 64, { namesPerLock: 3 }) },
      contestant('TLS', 'holdfast', embeddedWithTls),
      contestant('token, permissions and limits', 'holdfast', embeddedWithIdentity),
      contestant('every acquire traced', 'holdfast', embeddedTraced),
    ],
  }),
  loadRow({
    name: 'extensions',
    isForDevelopers: true,
    description: 'One client extends 256 leases over one stream. An operation is one extension.',
    load: { kind: 'extend', inFlight: 256 },
    contestants: [...EVERY_STORE, { ...ETCD, label: 'etcd, keep-alive' }],
  }),
  loadRow({
    name: 'once-new',
    description:
      'An operation updates a PostgreSQL row under a new idempotency key, through `client.once`, `postgresOnce` ' +
      '(lease-free) or a table of keys without crash recovery. With records in the embedded store, the work is empty.',
    load: { kind: 'once', inFlight: 1, isRepeated: false },
    contestants: [
      ...ONCE,
      ...[...ONCE, contestant('Holdfast, embedded records', 'once-at-server', embedded)].map((each) => ({
        ...each,
        label: `${each.label}, 64 in flight`,
        load: { kind: 'once', inFlight: 64, isRepeated: false } as const,
      })),
    ],
  }),
  loadRow({
    name: 'once-replay',
    isForDevelopers: true,
    description: 'An operation repeats a finished key and gets its stored result, with 64 in flight.',
    load: { kind: 'once', inFlight: 64, isRepeated: true },
    contestants: ONCE,
  }),
  startupRow([EMBEDDED, { ...ETCD, label: 'etcd' }]),
];
