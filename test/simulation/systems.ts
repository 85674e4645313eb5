import {
  DEFERRING_SEEDS_FROM,
  POSTGRES_SEEDS_FROM,
  SENTINEL_SEEDS_FROM,
  SHARING_SEEDS_FROM,
} from '#support/seed-ranges.js';
import { SeededRandom } from '#support/seeded-random.js';
import { simulateEmbedded, simulateRestarts } from './embedded-system.js';
import type { Outcome } from './outcome.js';
import { simulatePostgres } from './postgres-system.js';
import { simulateRedlock } from './redlock/redlock-system.js';
import type { RunOptions } from './scenario.js';
import { simulateSentinel } from './sentinel/sentinel-system.js';
import { simulateSharing } from './sharing-system.js';

export type { RunOptions } from './scenario.js';

/** A store with its servers and clients. */
export interface SimulatedSystem {
  readonly name: string;
  /** The percentage of seeds that select it. */
  readonly share: number;
  /** Runs one seed from beginning to end. The same seed gives the same trace. */
  simulate(seed: number, play?: RunOptions): Promise<Outcome>;
}

/** The systems that share the first seed range. */
export const SYSTEMS: readonly SimulatedSystem[] = [
  { name: 'redlock', share: 80, simulate: simulateRedlock },
  { name: 'embedded', share: 20, simulate: simulateEmbedded },
];

const POSTGRES: SimulatedSystem = { name: 'postgres', share: 0, simulate: simulatePostgres };

const SHARING: SimulatedSystem = { name: 'sharing', share: 0, simulate: simulateSharing };

const DEFERRING: SimulatedSystem = {
  name: 'deferring',
  share: 0,
  simulate: (seed, play) => {
    const simulate = seed % 2 === 0 ? simulateRestarts : seed % 4 === 1 ? simulateEmbedded : simulateSharing;
    return simulate(seed, play, { scenario: { deferringShare: 0.7 } });
  },
};

const SENTINEL: SimulatedSystem = { name: 'sentinel', share: 0, simulate: simulateSentinel };

/** Decorrelates the choice of system from the rest of the run. */
const CHOICE = 0x5eed;

/** Returns the system that a seed selects. */
export function systemOf(seed: number): SimulatedSystem {
  if (seed >= SENTINEL_SEEDS_FROM) return SENTINEL;
  if (seed >= DEFERRING_SEEDS_FROM) return DEFERRING;
  if (seed >= SHARING_SEEDS_FROM) return SHARING;
  if (seed >= POSTGRES_SEEDS_FROM) return POSTGRES;
  const total = SYSTEMS.reduce((sum, { share }) => sum + share, 0);
  let dice = new SeededRandom(seed ^ CHOICE).unit() * total;
  const chosen = SYSTEMS.find(({ share }) => {
    dice -= share;
    return dice < 0;
  });
  if (chosen === undefined) throw new RangeError('no system has a share');
  return chosen;
}

/** Runs a seed on the system that it selects. */
export function runSeed(seed: number, play?: RunOptions): Promise<Outcome> {
  return systemOf(seed).simulate(seed, play);
}
