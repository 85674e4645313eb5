import { SETTINGS } from '#support/core-rig.js';
import { findLeaks } from '#support/history/leaks.js';
import type { Hold } from '#support/history/types.js';
import { VirtualDatabase } from '#support/postgres/virtual/virtual-database.js';
import type { SeededRandom } from '#support/seeded-random.js';
import { countsOf, type DeploymentParts, type FaultKind, type Problem, type SimDeployment } from './deployment.js';
import type { Outcome } from './outcome.js';
import { type DatabaseRule, engineWithout } from './postgres-rules.js';
import { PostgresServer } from './postgres-server.js';
import type { RunOptions, Sabotage, Scenario } from './scenario.js';
import { runSimulation } from './simulation.js';
import {
  backgroundLoad,
  company,
  longHolds,
  mediumHolds,
  mostRequests,
  names,
  nestedLocks,
  SIDE,
  shortHolds,
} from './workloads.js';

/** The recovery time after the last fault, in addition to the failover pause. */
const RECOVERY_MS = 4_000;
/** The maximum replication lag. Every order of magnitude below it is equally likely. */
const LAG_MS = 10_000;
/** The longest outages of the database. Only after a short one do most leases still exist. */
const DOWN_MS = [20, 800];

function scenarioFor(random: SeededRandom): Scenario {
  const maxTtlMs = Math.round(random.between(400, 1_000));
  const chosen = {
    profile: 'mixture',
    clockFaults: random.pick(['none', 'walls'] as const),
    servers: random.pick([1, 2, 2, 3]),
    meanFaultEveryMs: random.pick([60, 150, 300]),
    faultWeights: random.pick([{}, {}, {}, { failOver: 10 }] as Scenario['faultWeights'][]),
    minTtlMs: 300,
    maxTtlMs,
    graceMs: random.pick([1_500, 5_000]),
    grants: 190,
    resources: names(random.pick([1, 2, 4])),
  };
  const clients = company(
    random,
    chosen,
    [2, shortHolds],
    [1, mediumHolds],
    [random.pick([0, 1]), longHolds],
    [random.pick([0, 2]), nestedLocks],
    [1, backgroundLoad],
  );
  return { ...chosen, clients, resources: [...chosen.resources, ...SIDE] };
}

/** Servers on one database. */
class PostgresDeployment implements SimDeployment {
  readonly servers: readonly PostgresServer[];
  readonly faults: readonly FaultKind[] = [
    { name: 'cutDatabase', weight: 6, inject: (random) => this.#cut(random) },
    { name: 'slowDatabase', weight: 6, inject: (random) => this.#slow(random) },
    { name: 'crashDatabase', weight: 4, inject: (random) => this.#disconnect(random, () => this.database.crash()) },
    { name: 'failOver', weight: 2, inject: (random) => this.#failOver(random) },
  ];
  readonly recoveryMs: number;

  constructor(
    private readonly parts: DeploymentParts,
    private readonly database: VirtualDatabase,
  ) {
    const { activeFaults, polling, scenario, newProcess, random, world } = parts;
    const { minTtlMs, maxTtlMs, graceMs } = scenario;
    const maxRequestsPerSession = mostRequests(scenario.clients, scenario.resources);
    const own = { minTtlMs, maxTtlMs, defaultTtlMs: maxTtlMs, graceMs, maxRequestsPerSession };
    const core = { ...SETTINGS, limits: { ...SETTINGS.limits, ...own } };
    database.keepsConnections = random.chance(0.5);
    this.servers = Array.from({ length: scenario.servers }, (_, index) => {
      const process = newProcess(`server-${index + 1}`);
      return new PostgresServer({ activeFaults, polling, core, database, process, random: random.fork(), world });
    });
    this.recoveryMs = 2 * maxTtlMs + RECOVERY_MS;
  }

  begin(): void {
    for (const server of this.servers) server.start();
  }

  keptMs({ grant, resource }: Hold): number {
    return this.database.keptMs(resource, grant.token, grant.isShared === true);
  }

  holdsMayOverlap(): boolean {
    return false;
  }

  healthProblems(): readonly Problem[] {
    const problems = this.servers.flatMap(({ problem, process }) =>
      problem === undefined ? [] : [{ guarantee: 'I11', what: `${process.name} has not recovered: ${problem}` }],
    );
    if (!this.database.isPaused) return problems;
    return [...problems, { guarantee: 'I11', what: 'the database grants nothing at the end' }];
  }

  leftovers(): readonly Problem[] {
    const left = findLeaks(this.servers.flatMap(countsOf)).map((what) => ({ guarantee: 'L4/I7', what }));
    return [...left, ...this.database.held.map((what) => ({ guarantee: 'I6', what: `${what} is held by nobody` }))];
  }

  #cut(random: SeededRandom): boolean {
    const server = random.pick(this.servers);
    const direction = random.pick(['requests', 'answers'] as const);
    return this.parts.activeFaults.during(
      `${server.process.name} without the database`,
      random.between(1, 1_500),
      () => {
        server.isCut = direction;
      },
      () => {
        server.isCut = undefined;
      },
    );
  }

  #slow(random: SeededRandom): boolean {
    const server = random.pick(this.servers);
    const usualMs = server.slowestMs;
    const slowestMs = random.between(20, 400);
    return this.parts.activeFaults.during(
      `${server.process.name} far from the database`,
      random.between(50, 2_000),
      () => {
        server.slowestMs = slowestMs;
      },
      () => {
        server.slowestMs = usualMs;
      },
    );
  }

  #failOver(random: SeededRandom): boolean {
    const replicatedMs = this.parts.world.nowMs - LAG_MS ** random.unit();
    return this.#disconnect(random, () => this.database.failOver(replicatedMs));
  }

  /** Takes the database down for a while. `forget` applies its data loss. */
  #disconnect(random: SeededRandom, forget: () => void): boolean {
    return this.parts.activeFaults.during(
      'the database is down',
      random.between(1, random.pick(DOWN_MS)),
      () => {
        this.database.isUp = false;
        forget();
      },
      () => {
        this.database.isUp = true;
      },
    );
  }
}

/** Runs one seed on the real SQL. A process can run only one at a time. */
export async function simulatePostgres(
  seed: number,
  play: RunOptions = {},
  sabotage: Sabotage<DatabaseRule> = {},
): Promise<Outcome> {
  const engine = await engineWithout(sabotage.without ?? []);
  let database: VirtualDatabase | undefined;
  const setUp = (parts: DeploymentParts): SimDeployment => {
    database = new VirtualDatabase(parts.world, engine);
    return new PostgresDeployment(parts, database);
  };
  return runSimulation({ name: 'postgres', scenarioFor, setUp }, seed, play, sabotage).finally(() => database?.close());
}
