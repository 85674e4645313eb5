import { SETTINGS } from '#support/core-rig.js';
import { findLeaks } from '#support/history/leaks.js';
import { ModelGroup } from '#support/redlock/model-group.js';
import { redlockSettings } from '#support/redlock/model-settings.js';
import type { ScriptRule } from '#support/redlock/script-rules.js';
import type { SeededRandom } from '#support/seeded-random.js';
import { quarantineMs } from '../../../server/src/store/redlock/coordinator/settings.js';
import { countsOf, type DeploymentParts, type FaultKind, type Problem, type SimDeployment } from '../deployment.js';
import type { Outcome } from '../outcome.js';
import { LONGER } from '../redlock/redlock-scenario.js';
import type { RunOptions, Sabotage, Scenario } from '../scenario.js';
import { runSimulation } from '../simulation.js';
import {
  backgroundLoad,
  company,
  expiringHolds,
  longHolds,
  mediumHolds,
  mostRequests,
  NESTED,
  names,
  nestedLocks,
  SIDE,
  shortHolds,
} from '../workloads.js';
import { GroupFaults, type SentinelScenario } from './group-faults.js';
import { GroupServer, type GroupServerParts } from './group-server.js';

/** The time after the last fault in which silent connections are replaced, and the longest delay of a message ends. */
const RECOVERY_MS = 10_000;
/** When the first server declares the cluster new. */
const DECLARED_MS = 50;
const MAX_RATE_ERROR = 0.004;
/** The fraction of runs that add nested locks, on separate names. */
const WITH_DEADLOCKS = 0.2;

function scenarioFor(random: SeededRandom): SentinelScenario {
  const chosen = {
    // Leases survive only a short confirmation. A long one is not hidden by the second that every quarantine adds.
    ...random.pick([
      { profile: 'survivors', confirmedMs: 100, clockLagMs: 40, minTtlMs: 600, maxTtlMs: 1_200 },
      { profile: 'survivors', confirmedMs: 250, clockLagMs: 10, minTtlMs: 300, maxTtlMs: 1_500 },
      { profile: 'lagging clocks', confirmedMs: 150, clockLagMs: 1_000, minTtlMs: 300, maxTtlMs: 800 },
      { profile: 'long confirmations', confirmedMs: 3_000, clockLagMs: 40, minTtlMs: 300, maxTtlMs: 700 },
    ]),
    clockFaults: random.pick(['none', 'walls'] as const),
    sentinels: random.pick([3, 3, 5]),
    servers: random.pick([2, 2, 3]),
    meanFaultEveryMs: random.pick([100, 200, 400]),
    faultWeights: random.pick([
      { failOver: 6 },
      { split: 10 },
      { failBack: 20 },
      { forgetFailover: 20 },
    ] as Scenario['faultWeights'][]),
    graceMs: random.pick([1_500, 5_000]),
    grants: 1_000,
    resources: names(random.pick([1, 2, 4])),
    isMixed: random.chance(0.15),
    isOrderly: random.chance(0.6),
    lastStartsMs: random.chance(0.2) ? random.between(100, 2_000) : 0,
  };
  const kinds = random.pick([{}, { several: 0.3 }, { shared: 0.5, permits: 0.3 }]);
  const holds = [
    [1, shortHolds],
    [1, mediumHolds],
    [2, longHolds],
    [random.pick([0, 1]), expiringHolds],
    [1, backgroundLoad],
  ] as const;
  const clients = company(random, chosen, ...holds).map((work) => ({
    ...work,
    ...kinds,
    nested: 0,
    // The other servers refuse TTLs above their own maximum.
    maxTtlMs: (chosen.isMixed ? random.pick([1, LONGER]) : 1) * chosen.maxTtlMs,
  }));
  const calls = 'shared' in kinds ? { calls: { shared: 0.5, permits: 0.5 } } : {};
  const scenario = { ...chosen, ...calls, clients, resources: [...chosen.resources, ...SIDE] };
  return random.chance(WITH_DEADLOCKS) ? withDeadlocks(scenario, random) : scenario;
}

/** Adds clients that nest locks. They keep working after the faults, when a cycle must be found within a second. */
function withDeadlocks(scenario: SentinelScenario, random: SeededRandom): SentinelScenario {
  const nesting = company(random, { ...scenario, resources: NESTED }, [3, nestedLocks]);
  return { ...scenario, clients: [...scenario.clients, ...nesting], calmMs: 3_000 };
}

/** Servers on a primary with two replicas, and three or five Sentinels. */
class SentinelDeployment implements SimDeployment {
  readonly servers: readonly GroupServer[];
  readonly faults: readonly FaultKind[];
  readonly recoveryMs: number;
  readonly #faults: GroupFaults;

  constructor(
    private readonly parts: DeploymentParts<SentinelScenario>,
    without: readonly ScriptRule[],
  ) {
    const { random, scenario, world } = parts;
    const clock = { nowMs: () => world.nowMs, after: world.after.bind(world) };
    const rate = 1 + random.between(-MAX_RATE_ERROR, MAX_RATE_ERROR);
    const options = () => ({ offsetMs: random.pick([0, random.unit(), 1]) * scenario.clockLagMs, rate, without });
    const group = new ModelGroup(clock, scenario.sentinels, options);
    this.servers = Array.from({ length: scenario.servers }, (_, index) => {
      const isLonger = scenario.isMixed && index === scenario.servers - 1;
      const settings = this.#settings((isLonger ? LONGER : 1) * scenario.maxTtlMs);
      const process = parts.newProcess(`server-${index + 1}`);
      return new GroupServer({ ...parts, ...settings, group, process, random: random.fork() });
    });
    const longestMs = (scenario.isMixed ? LONGER : 1) * scenario.maxTtlMs;
    const pauseMs = quarantineMs(this.#settings(longestMs).redlock, longestMs);
    this.recoveryMs = pauseMs + 2 * longestMs + RECOVERY_MS;
    this.#faults = new GroupFaults({ ...parts, group, servers: this.servers, pauseMs });
    this.faults = this.#faults.kinds;
  }

  begin(): void {
    const { scenario, world } = this.parts;
    this.#faults.begin();
    for (const server of this.servers.slice(0, -1)) server.start();
    world.at(scenario.lastStartsMs, () => this.servers.at(-1)?.start());
    world.at(DECLARED_MS, () => void this.servers[0]?.store?.nodes.declareNew());
  }

  holdsMayOverlap(): boolean {
    return false;
  }

  healthProblems(): readonly Problem[] {
    return this.servers.flatMap(({ process, store }) => {
      const problem = store === undefined ? 'is not running' : store.nodes.blockingReason();
      return problem === undefined ? [] : [{ guarantee: 'I11', what: `${process.name} at the end: ${problem}` }];
    });
  }

  leftovers(): readonly Problem[] {
    return findLeaks(this.servers.flatMap(countsOf)).map((what) => ({ guarantee: 'L4/I7', what }));
  }

  #settings(maxTtlMs: number): Pick<GroupServerParts, 'core' | 'redlock'> {
    const { clients, clockLagMs, confirmedMs, graceMs, minTtlMs, resources } = this.parts.scenario;
    const maxRequestsPerSession = mostRequests(clients, resources);
    const limits = { minTtlMs, maxTtlMs, defaultTtlMs: maxTtlMs, graceMs, maxRequestsPerSession };
    const group = { sentinels: 's1,s2,s3', confirmedMs, clockLagMs };
    return {
      core: { ...SETTINGS, limits: { ...SETTINGS.limits, ...limits } },
      redlock: { ...redlockSettings({ maxTtlMs, windowMs: 200, nodeDeadlineMs: 100 }), group },
    };
  }
}

const SENTINEL = {
  name: 'sentinel',
  scenarioFor,
  setUp: (parts: DeploymentParts<SentinelScenario>, without: readonly ScriptRule[]): SimDeployment =>
    new SentinelDeployment(parts, without),
};

/** Runs one seed over Redis with Sentinel. */
export function simulateSentinel(
  seed: number,
  play: RunOptions = {},
  sabotage: Sabotage<ScriptRule, SentinelScenario> = {},
): Promise<Outcome> {
  return runSimulation(SENTINEL, seed, play, sabotage);
}
