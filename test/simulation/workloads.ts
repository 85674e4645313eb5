import type { SeededRandom } from '#support/seeded-random.js';
import { MOST_NESTED, PERMITS, WEIGHTED_PERMITS, type Workload } from './sim-client.js';

/** What all clients of a run have in common. */
export interface WorkloadBase {
  readonly resources: readonly string[];
  readonly minTtlMs: number;
  readonly maxTtlMs: number;
}

const MAX_WAIT_MS = 3_000;
/** Longer than any session grace period. */
const LONG_WAIT_MS = 30_000;
/** An allowance for requests in flight. */
const IN_FLIGHT = 8;
/** Read locks accumulate if their releases are lost. */
const MOST_SHARED = 20;
/** Names that nobody holds for long. */
export const SIDE: readonly string[] = ['s1', 's2', 's3'];

/** Short holds and short pauses. Produces most grants of a run. */
export function shortHolds(random: SeededRandom, base: WorkloadBase): Workload {
  return {
    ...common(random, base),
    maxHoldMs: random.pick([3, 10, 30]),
    maxPauseMs: random.pick([2, 10, 40]),
    concurrency: random.pick([1, 2, 3]),
  };
}

/** Medium holds and pauses. */
export function mediumHolds(random: SeededRandom, base: WorkloadBase): Workload {
  return {
    ...common(random, base),
    maxHoldMs: random.pick([50, 150, 400]),
    maxPauseMs: random.pick([20, 100]),
    concurrency: random.pick([1, 2, 4]),
  };
}

/** Holds that can outlast the TTL and need extensions. */
export function longHolds(random: SeededRandom, base: WorkloadBase): Workload {
  return {
    ...common(random, base),
    maxHoldMs: random.pick([0.5, 1.5, 3]) * base.maxTtlMs,
    maxPauseMs: random.pick([5, 100]),
    concurrency: 1,
  };
}

/** Holds leases past their TTL, often without extending them, and keeps acquiring. */
export function expiringHolds(random: SeededRandom, base: WorkloadBase): Workload {
  return {
    ...common(random, base),
    maxHoldMs: random.pick([2, 4]) * base.maxTtlMs,
    maxPauseMs: random.pick([5, 50]),
    concurrency: random.pick([2, 6]),
    triesOnly: 0.7,
    unextended: random.pick([0, 0.5]),
  };
}

/** Holds several leases at once, each for up to one TTL. */
export function parallelHolds(random: SeededRandom, base: WorkloadBase): Workload {
  return { ...longHolds(random, base), maxHoldMs: base.maxTtlMs, unextended: 0, concurrency: random.pick([2, 4]) };
}

/** Short holds, mostly on other names, so that a run has grants while the main locks are busy. */
export function backgroundLoad(random: SeededRandom, base: WorkloadBase): Workload {
  const resources = [...SIDE, ...SIDE, ...base.resources];
  return { ...shortHolds(random, { ...base, resources }), maxWaitMs: 200, concurrency: 3 };
}

/** Many acquires at a time, so that there is always a queue. */
export function highContention(random: SeededRandom, base: WorkloadBase): Workload {
  const habit = { ...shortHolds(random, base), triesOnly: 0.05, cancelled: 0.3 };
  return { ...habit, concurrency: random.pick([4, 8, 16]), maxWaitMs: random.pick([1_000, MAX_WAIT_MS, LONG_WAIT_MS]) };
}

/** Resources for nested locks. Unary callers stay off them, because the deadlock checker sees only sessions. */
export const NESTED: readonly string[] = ['n1', 'n2', 'n3'];

/** Nested locks with long waits, which deadlock often. */
export function nestedLocks(random: SeededRandom, base: WorkloadBase): Workload {
  const patient = { ...shortHolds(random, base), maxWaitMs: LONG_WAIT_MS, triesOnly: 0.05, cancelled: 0.05 };
  return { ...patient, nested: 0.8, concurrency: random.pick([1, 2]) };
}

function common(
  random: SeededRandom,
  { resources, minTtlMs, maxTtlMs }: WorkloadBase,
): Omit<Workload, 'maxHoldMs' | 'maxPauseMs' | 'concurrency'> {
  return {
    ...{ resources, minTtlMs, maxTtlMs, maxWaitMs: random.pick([200, 1_000, MAX_WAIT_MS]) },
    triesOnly: random.pick([0.02, 0.1, 0.3]),
    cancelled: random.pick([0.05, 0.15, 0.4]),
    unextended: random.pick([0, 0.1, 0.5]),
    several: 0,
    bounded: random.pick([0, 0, 0.2]),
    nested: random.pick([0, 0, 0, 0.2]),
  };
}

/** Builds the given number of each workload, in order. */
export function company(
  random: SeededRandom,
  base: WorkloadBase,
  ...groups: readonly (readonly [count: number, build: (random: SeededRandom, base: WorkloadBase) => Workload])[]
): Workload[] {
  return groups.flatMap(([count, build]) => Array.from({ length: count }, () => build(random, base)));
}

/**
 * Returns a per-session request limit that only a leak can reach (I7): the client's acquires and final probes, as many
 * again that are being cancelled or released, and some in flight.
 */
export function mostRequests(clients: readonly Workload[], resources: readonly string[]): number {
  const asked = clients.map(
    ({ concurrency, nested, shared }) =>
      (nested > 0 ? MOST_NESTED : 1) * (shared === undefined ? 1 : MOST_SHARED) * concurrency,
  );
  return 2 * (Math.max(...asked) + resources.length) + IN_FLIGHT;
}

/** Returns the maximum number of lock keys, including semaphore slots. */
export function mostLocks(
  clients: readonly Pick<Workload, 'hasWeights' | 'permits' | 'resources'>[],
  resources: readonly string[],
): number {
  const inPermits = new Set(clients.flatMap((work) => ((work.permits ?? 0) > 0 ? work.resources : [])));
  return resources.length + (clients.some((work) => work.hasWeights) ? WEIGHTED_PERMITS : PERMITS) * inPermits.size;
}

/** Generates short resource names. */
export function names(count: number): readonly string[] {
  return Array.from({ length: count }, (_, index) => `r${index + 1}`);
}

/** A workload profile: its relative weight and a function that builds its scenario. */
export type Profile<Chosen> = readonly [
  share: number,
  choose: (
    random: SeededRandom,
    chosen: Chosen,
  ) => Partial<Chosen> & { readonly clients: readonly Workload[]; readonly resources: readonly string[] },
];

export function pickProfile<Chosen>(
  random: SeededRandom,
  profiles: Readonly<Record<string, Profile<Chosen>>>,
): readonly [name: string, choose: Profile<Chosen>[1]] {
  const all = Object.entries(profiles);
  let dice = random.unit() * all.reduce((sum, [, [share]]) => sum + share, 0);
  for (const [name, [share, choose]] of all) {
    dice -= share;
    if (dice < 0) return [name, choose];
  }
  throw new RangeError('no profile has a share');
}
