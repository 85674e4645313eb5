import { redlockSettings } from '#support/redlock/model-settings.js';
import { SeededRandom } from '#support/seeded-random.js';
import type { RedlockSettings } from '../../../server/src/store/redlock/coordinator/settings.js';
import type { Scenario } from '../scenario.js';
import {
  backgroundLoad,
  company,
  expiringHolds,
  highContention,
  longHolds,
  mediumHolds,
  names,
  nestedLocks,
  type Profile,
  parallelHolds,
  pickProfile,
  SIDE,
  shortHolds,
} from '../workloads.js';

/** The configuration that a seed selects for Redis. */
export interface RedlockScenario extends Scenario {
  readonly redises: number;
  /** The number of initial members. Operators may add the other nodes later. */
  readonly listed: number;
  readonly isRebuilt: boolean;
  readonly windowMs: number;
  readonly nodeDeadlineMs: number;
  readonly stampTtlMs: number;
  readonly ballotMs: number;
  /** The cluster is declared new, which skips the initial quarantine. */
  readonly isDeclared: boolean;
  /** Uses a key template that is shared with other Redlock libraries. */
  readonly isShared: boolean;
  /** The last server grants much longer leases than the others. */
  readonly isMixed: boolean;
  /** The start delay of the last server. */
  readonly lastStartsMs: number;
  /** Nodes may evict keys. */
  readonly evicts: boolean;
  /** Another cluster uses the nodes too, so that no copy shortens a quarantine. */
  readonly hasNeighbour?: boolean;
}

/** The TTL multiplier of the last server if `isMixed` is set. */
export const LONGER = 4;

type Chosen = Omit<RedlockScenario, 'profile' | 'clients' | 'resources' | 'listed'> &
  Partial<Pick<RedlockScenario, 'listed'>>;
/** Workload profiles and their relative weights. */
const PROFILES: Readonly<Record<string, Profile<Chosen>>> = {
  /** All clients contend for one lock. */
  crowd: [
    20,
    (random, chosen) => {
      const base = { ...chosen, resources: names(1) };
      const clients = company(
        random,
        base,
        [random.pick([3, 4, 5]), shortHolds],
        [random.pick([0, 0, 1]), mediumHolds],
      );
      return { ...base, clients, servers: random.pick([2, 3, 3]), meanFaultEveryMs: random.pick([60, 120, 250]) };
    },
  ],
  /** Long queues with many cancellations. */
  queues: [
    6,
    (random, chosen) => {
      const base = { ...chosen, resources: names(random.pick([1, 2])) };
      return { ...base, clients: company(random, base, [random.pick([2, 4]), highContention]) };
    },
  ],
  /** Many names, so that calls carry several entries. */
  names: [
    8,
    (random, chosen) => {
      const base = { ...chosen, resources: names(random.pick([6, 12])) };
      const faultWeights = { farProposal: 4, sleepServer: 6, forgetful: 4 };
      return { ...base, faultWeights, clients: company(random, base, [2, shortHolds], [2, mediumHolds]) };
    },
  ],
  /** Multi-resource and single locks, while nodes fail and clients move. */
  several: [
    14,
    (random, chosen) => {
      const base = { ...chosen, resources: names(random.pick([2, 3, 5])) };
      const faultWeights = { slowServer: 8, loseAnswers: 6, unsteady: 6, wipeRedis: 4, cutSome: 4, duplicate: 4 };
      const one = company(random, base, [random.pick([1, 2]), shortHolds], [1, backgroundLoad]);
      const more = company(random, base, [2, shortHolds], [random.pick([0, 1]), longHolds]);
      const clients = [...one, ...more.map((work) => ({ ...work, several: 0.7 }))];
      return { ...base, clients, faultWeights, servers: random.pick([1, 2, 3]) };
    },
  ],
  /** Long leases, and nodes that lose their memory. */
  wipes: [
    16,
    (random, chosen) => {
      // Either term of the quarantine may be the greater one.
      const windowMs = random.pick([100, 200, 1_500]);
      const base = { ...chosen, resources: names(random.pick([1, 2])), windowMs };
      const faultWeights = {
        wipeRedis: 12,
        wipeInTurn: 15,
        wipeTwice: 20,
        restartRedis: 6,
        cutSome: 3,
        pauseClient: 3,
        duplicate: 5,
      };
      const clients = company(random, base, [random.pick([1, 2]), longHolds], [1, shortHolds], [1, backgroundLoad]);
      const calm = { clockFaults: 'none' as const, ballotMs: Math.max(chosen.ballotMs, 2 * windowMs + 2_000) };
      return { ...base, ...calm, clients, faultWeights, redises: random.pick([3, 3, 5]) };
    },
  ],
  /** Repairs of lost keys, with duplicated messages. */
  repairs: [
    9,
    (random, chosen) => {
      const base = { ...chosen, resources: names(random.pick([4, 8])) };
      const faultWeights = { wipeRedis: 15, duplicate: 25, restartRedis: 3, slowServer: 4 };
      const clients = company(random, base, [random.pick([2, 3]), parallelHolds], [1, backgroundLoad]);
      return { ...base, clockFaults: 'none' as const, isShared: false, clients, faultWeights };
    },
  ],
  /** Nodes gain and lose their votes while one server cannot see them. */
  lapses: [
    4,
    (random, chosen) => {
      const base = { ...chosen, resources: names(random.pick([1, 2])), isMixed: false, isDeclared: true };
      const clients = company(random, base, [2, shortHolds], [1, backgroundLoad]);
      const calm = { clockFaults: 'none' as const, evicts: false, meanFaultEveryMs: 400, grants: chosen.grants * 2 };
      return { ...base, ...calm, clients, faultWeights: { leapLater: 60, leap: 5 }, servers: random.pick([2, 3]) };
    },
  ],
  /** Cluster-wide clock jumps, with many delayed messages. */
  leaps: [
    4,
    (random, chosen) => {
      const base = { ...chosen, resources: names(random.pick([1, 2, 4])), isMixed: false };
      const faultWeights = { leapTogether: 15, stepClock: 4, duplicate: 10, slowLink: 3 };
      const windowMs = Math.round(random.between(100, 160));
      // As in production, a quarantine outlasts the ballot lifetime plus the window.
      const ballotMs = 2 * windowMs + chosen.maxTtlMs;
      const wrong = { clockFaults: 'leaps' as const, windowMs, ballotMs, stampTtlMs: 300_000 };
      const clients = company(random, base, [1, shortHolds], [2, longHolds], [1, backgroundLoad]);
      return { ...base, ...wrong, evicts: false, isDeclared: true, clients, faultWeights };
    },
  ],
  /** Slow servers that act on outdated information. */
  slow: [
    16,
    (random, chosen) => {
      const base = { ...chosen, resources: names(random.pick([1, 1, 2])) };
      const faultWeights = { slowServer: 15, slowLink: 8, loseAnswers: 12, pauseServer: 6, duplicate: 4, isolate: 4 };
      const clients = company(random, base, [random.pick([3, 4]), shortHolds], [random.pick([0, 1]), mediumHolds]);
      return {
        ...base,
        clients,
        faultWeights,
        servers: random.pick([2, 3]),
        nodeDeadlineMs: random.pick([50, 300, 300]),
      };
    },
  ],
  /** Clients move between servers while holding leases. */
  moves: [
    14,
    (random, chosen) => {
      const base = { ...chosen, resources: names(random.pick([1, 2])) };
      const faultWeights = {
        unsteady: 15,
        cutServer: 10,
        cutStream: 4,
        sever: 6,
        drainServer: 5,
        slowServer: 5,
        slowStreams: 8,
        failing: 6,
        restartRedis: 2,
      };
      const clients = company(random, base, [2, longHolds], [1, mediumHolds], [2, backgroundLoad]);
      return { ...base, clients, faultWeights, servers: random.pick([2, 3]) };
    },
  ],
  /** Repeatedly extended leases with waiters. */
  keepers: [
    10,
    (random, chosen) => {
      const kept = { ...chosen, resources: names(2) };
      const brief = { ...chosen, resources: names(8).slice(2) };
      const faultWeights = { isolate: 8, slowStreams: 8, sever: 6, slowServer: 8, pauseServer: 3, pauseClient: 3 };
      const clients = [
        ...company(random, kept, [random.pick([2, 3]), longHolds], [1, shortHolds]),
        ...company(random, brief, [1, shortHolds]),
      ];
      const resources = names(8);
      return { ...chosen, resources, clients, faultWeights, servers: random.pick([2, 3]), grants: chosen.grants * 2 };
    },
  ],
  /** Leases held until they expire, with late grants and partitioned holders. */
  overtime: [
    8,
    (random, chosen) => {
      // Longer TTLs let an acquire wait longer for its nodes.
      const maxTtlMs = Math.round(random.between(800, 1_500));
      const graceMs = random.pick([50, 300]);
      const late = { ...chosen, minTtlMs: 500, maxTtlMs, graceMs, isMixed: false, nodeDeadlineMs: 300 };
      const base = { ...late, resources: names(random.pick([1, 2])) };
      const faultWeights = { slowServer: 20, slowStreams: 5, strand: 25, isolate: 5, pauseServer: 8 };
      const clients = [
        ...company(random, base, [2, expiringHolds], [1, shortHolds]),
        ...company(random, { ...late, resources: SIDE }, [2, shortHolds]),
      ];
      const calm = {
        clockFaults: 'none' as const,
        grants: 2 * chosen.grants,
        meanFaultEveryMs: random.pick([60, 150]),
      };
      return { ...base, ...calm, clients, faultWeights, servers: random.pick([2, 3]) };
    },
  ],
  /** TTLs barely longer than message delays. */
  brief: [
    5,
    (random, chosen) => {
      const maxTtlMs = Math.round(random.between(200, 350));
      const base = { ...chosen, resources: names(random.pick([1, 3])), minTtlMs: 120, maxTtlMs };
      return { ...base, clients: company(random, base, [2, shortHolds], [2, mediumHolds]) };
    },
  ],
  /** Nodes are added, or replaced while the old machines keep running. */
  rebuilding: [
    10,
    (random, chosen) => {
      const base = { ...chosen, resources: names(random.pick([1, 2])) };
      const faultWeights = { replaceMachine: 20, grow: 20, wipeRedis: 4, cutLink: 3, duplicate: 4 };
      const clients = company(random, base, [random.pick([1, 2]), longHolds], [2, shortHolds], [1, backgroundLoad]);
      const calm = { clockFaults: 'none' as const, evicts: false, isDeclared: true };
      const nodes = { redises: 5, listed: random.pick([1, 3, 3, 5]), isRebuilt: true };
      return {
        ...base,
        ...calm,
        ...nodes,
        clients,
        faultWeights,
        servers: random.pick([2, 3]),
        grants: chosen.grants * 2,
      };
    },
  ],
  /** Nested locks that deadlock. */
  cycles: [
    8,
    (random, chosen) => {
      const base = { ...chosen, resources: names(random.pick([2, 3, 5])) };
      const clients = company(random, base, [random.pick([2, 3, 5]), nestedLocks], [1, backgroundLoad]);
      const mixed = clients.map((work) => ({ ...work, several: random.pick([0, 0.2]) }));
      // A cycle across servers must be found within a second only if it forms after the faults have ended.
      return { ...base, clients: mixed, calmMs: 3_000 };
    },
  ],
  /** A general mix. */
  mixture: [
    12,
    (random, chosen) => {
      const base = { ...chosen, resources: names(random.pick([1, 2, 3])) };
      const counts = [random.pick([1, 2]), random.pick([0, 1, 2]), random.pick([0, 1])] as const;
      return {
        ...base,
        clients: company(
          random,
          base,
          [counts[0], shortHolds],
          [counts[1], mediumHolds],
          [counts[2], longHolds],
          [1, backgroundLoad],
        ),
      };
    },
  ],
};

/** The fraction of runs that add read-write locks, on separate names. */
const WITH_READERS = 0.3;
const NEIGHBOUR_EVERY = 3;
const READERS_SEED = 0x4ead;
const READ: readonly string[] = ['m1', 'm2'];

export function redlockScenarioFor(random: SeededRandom, seed: number): RedlockScenario {
  const scenario = { ...scenarioWithoutReaders(random), hasNeighbour: seed % NEIGHBOUR_EVERY === 0 };
  return withReaders(scenario, new SeededRandom(seed ^ READERS_SEED));
}

/** Adds readers from a separate random generator, so that seeds without them are unaffected. */
function withReaders(scenario: RedlockScenario, random: SeededRandom): RedlockScenario {
  // Read locks are unavailable if the keys are shared with other libraries.
  if (scenario.isShared || !random.chance(WITH_READERS)) return scenario;
  const { minTtlMs, maxTtlMs } = scenario;
  const base = { minTtlMs, maxTtlMs, resources: READ.slice(0, random.pick([1, 1, 2])) };
  const readers = company(random, base, [2, shortHolds], [random.pick([0, 1]), longHolds]).map((work) => ({
    ...work,
    nested: 0,
    several: random.pick([0, 0, 0.3]),
    shared: random.pick([0.5, 0.8]),
    permits: random.pick([0, 0, 0.3]),
  }));
  const { clients, resources } = scenario;
  const more = { clients: [...clients, ...readers], resources: [...resources, ...base.resources] };
  // Writer precedence needs peer messages, so it is checked in a period without faults.
  return { ...scenario, ...more, calmMs: scenario.calmMs ?? random.pick([0, 0, 0, 1_000]) };
}

function scenarioWithoutReaders(random: SeededRandom): RedlockScenario {
  const maxTtlMs = Math.round(random.between(400, 1_000));
  const windowMs = Math.round(random.between(150, 300));
  const clockFaults = random.pick(['none', 'none', 'none', 'walls', 'small steps', 'steps', 'rates'] as const);
  const chosen: Chosen = {
    clockFaults,
    redises: random.pick([3, 3, 3, 3, 4, 5, 5]),
    servers: random.pick([1, 2, 2, 3]),
    meanFaultEveryMs: random.pick([100, 200, 400]),
    faultWeights: {},
    minTtlMs: 300,
    maxTtlMs,
    graceMs: random.pick([1_500, 5_000]),
    grants: 190,
    windowMs,
    nodeDeadlineMs: random.pick([50, 100, 300]),
    stampTtlMs: random.pick([4_000, 300_000]),
    // A clock that jumps takes short ballots along, and may go back before anybody has seen it.
    ballotMs:
      (clockFaults === 'none' || clockFaults === 'walls') && random.chance(0.3) ? 2 * windowMs + 2_000 : 600_000,
    isDeclared: random.chance(0.95),
    isShared: random.chance(0.1),
    isMixed: random.chance(0.2),
    lastStartsMs: random.chance(0.2) ? random.between(100, 2_000) : 0,
    evicts: random.chance(0.15),
    isRebuilt: false,
  };
  const [profile, choose] = pickProfile(random, PROFILES);
  const picked = { ...chosen, ...choose(random, chosen), profile };
  const scenario = { listed: picked.redises, ...picked, resources: [...picked.resources, ...SIDE] };
  if (!scenario.isMixed) return scenario;
  // The other servers reject TTLs above their own maximum.
  return {
    ...scenario,
    clients: scenario.clients.map((work) => ({ ...work, maxTtlMs: random.pick([1, 1.5, LONGER]) * scenario.maxTtlMs })),
  };
}

/** Returns the store settings for a scenario. */
export function settingsOf(scenario: RedlockScenario): RedlockSettings {
  const { maxTtlMs, windowMs, nodeDeadlineMs, stampTtlMs, ballotMs } = scenario;
  const keyTemplate = scenario.isShared ? 'holdfast:lock:{name}' : 'holdfast:{ns}:lock:{name}';
  return redlockSettings({ maxTtlMs, windowMs, nodeDeadlineMs, stampTtlMs, ballotMs, keyTemplate });
}
