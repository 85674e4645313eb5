import { SeededRandom } from '#support/seeded-random.js';
import { simulateEmbedded } from './embedded-system.js';
import type { Outcome } from './outcome.js';
import type { DatabaseRule } from './postgres-rules.js';
import { simulatePostgres } from './postgres-system.js';
import type { RunOptions, Sabotage } from './scenario.js';
import {
  backgroundLoad,
  company,
  longHolds,
  mediumHolds,
  NESTED,
  names,
  nestedLocks,
  SIDE,
  shortHolds,
} from './workloads.js';

/** Decorrelates the choice of workload from the rest of the run. */
const CHOICE = 0x5a4e;

/** Runs one seed with read-write locks and semaphores. In half of the seeds, readers and writers also deadlock. */
export function simulateSharing(
  seed: number,
  play: RunOptions = {},
  sabotage: Sabotage<DatabaseRule> = {},
): Promise<Outcome> {
  const random = new SeededRandom(seed ^ CHOICE);
  const base = { resources: names(random.pick([1, 2, 3])), minTtlMs: 300, maxTtlMs: random.pick([400, 700]) };
  const groups = [
    [2, shortHolds],
    [1, mediumHolds],
    [random.pick([0, 1]), longHolds],
  ] as const;
  const clients = company(random, base, ...groups, [1, backgroundLoad]).map((work) => ({
    ...work,
    nested: 0,
    several: random.pick([0, 0, 0.2]),
    shared: random.pick([0.3, 0.6, 0.9]),
    permits: random.pick([0, 0.5]),
  }));
  const isEmbedded =
    (random.chance(0.5) || sabotage.scenario?.deferringShare !== undefined) && sabotage.without === undefined;
  const nestedBase = { ...base, resources: NESTED.slice(0, random.pick([2, 3])) };
  const nesting = company(random, nestedBase, [random.pick([0, 0, 2, 3]), nestedLocks]).map((work) => ({
    ...work,
    shared: random.pick([0.4, 0.7]),
  }));
  const scenario = {
    ...base,
    clients: [...clients, ...nesting],
    resources: [...base.resources, ...SIDE],
    profile: 'sharing',
    calls: { shared: 0.5, permits: 0.5 },
  };
  return isEmbedded
    ? simulateEmbedded(seed, play, { scenario: { ...scenario, ...sabotage.scenario } })
    : simulatePostgres(seed, play, { ...sabotage, scenario });
}
