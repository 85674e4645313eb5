import {
  type Contestant,
  EMBEDDED,
  EMBEDDED_DEFERRING,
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
} from '../rows/contestants.js';
import type { Results } from './results.js';
import { markdownTable } from './tables.js';

/** In a row, a contestant's rate should be at least this many times the best rate of the baselines. */
type Goal = readonly [row: string, ours: Contestant, ratio: number, baselines: readonly Contestant[]];

const GOALS: readonly Goal[] = [
  ['one-at-a-time', EMBEDDED, 2, [ETCD, ETCD_LOCK_SERVICE]],
  ['one-at-a-time', EMBEDDED_DEFERRING, 2, [ETCD, ETCD_LOCK_SERVICE]],
  ['slow-disk', EMBEDDED_DEFERRING, 6, [ETCD]],
  ['one-at-a-time', POSTGRES, 1 / 1.3, [POSTGRES_FLOOR]],
  ['one-at-a-time', REDIS, 1 / 1.3, [REDIS_FLOOR]],
  ...EVERY_STORE.map((store): Goal => ['clients-200', store, 3, [ETCD]]),
  ['in-flight-256', REDIS, 2.5, [NODE_REDLOCK, REDIS_SEMAPHORE]],
  ['hot-name', REDIS, 6, [ETCD_MUTEX, ETCD_LOCK_SERVICE]],
  ['transfers', POSTGRES_REPLICAS, 0.5, [POSTGRES]],
  ['transfers', REDIS_REPLICAS, 0.5, [REDIS]],
  ['hot-name', POSTGRES_REPLICAS, 1, [ETCD_MUTEX]],
  ['hot-name', REDIS_REPLICAS, 1, [ETCD_MUTEX]],
  ...['hot-name-5ms', 'transfers-5ms'].flatMap((row): Goal[] => [
    [row, POSTGRES_REPLICAS, 0.8, [POSTGRES]],
    [row, REDIS_REPLICAS, 0.8, [REDIS]],
  ]),
  ['unary-64', UNARY_GRPC, 1, [ETCD, ETCD_LOCK_SERVICE]],
];

/** Formats the goals with their measured ratios. Omits those without a result. */
export function goalsTable({ rows }: Results): string {
  const lines = GOALS.filter(([row, { label }]) => rows[row]?.figures[label] !== undefined).map(
    ([row, ours, goal, baselines]) => {
      const rateOf = ({ label }: Contestant): number => rows[row]?.figures[label]?.perSecond ?? Number.NaN;
      const best = baselines.reduce((one, other) => (rateOf(other) > rateOf(one) ? other : one));
      const ratio = rateOf(ours) / rateOf(best);
      const verdict = ratio >= goal ? 'met' : 'missed';
      return [`${row}: ${ours.label}`, best.label, `${goal.toFixed(2)}×`, `${ratio.toFixed(2)}×`, verdict];
    },
  );
  return markdownTable(['Rate of', 'Relative to', 'Goal', 'Measured', ''], lines);
}
