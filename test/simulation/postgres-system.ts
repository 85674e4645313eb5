import { SETTINGS } from '#support/core-rig.js';
import { findLeaks } from '#support/history/leaks.js';
import type { Hold } from '#support/history/types.js';
import { type DatabaseRule, ModelDatabase } from '#support/postgres/model-database.js';
import type { SeededRandom } from '#support/seeded-random.js';
import { keyParts, type ResourceKey, resourceKey } from '../../server/src/core/names.js';
import { countsOf, type DeploymentParts, type FaultKind, type Problem, type SimDeployment } from './deployment.js';
import type { Outcome } from './outcome.js';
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
/** Where the database's clock begins: tokens are never below 1. */
const EPOCH_MS = 1_790_000_000_000;

function scenarioFor(random: SeededRandom): Scenario {
  const maxTtlMs = Math.round(random.between(400, 1_000));
  const chosen = {
    profile: 'mixture',
    clockFaults: random.pick(['none', 'walls'] as const),
    servers: random.pick([1, 2, 2, 3]),
    meanFaultEveryMs: random.pick([60, 150, 300]),
    faultWeights: random.pick([{}, {}, {}, { loseUndoing: 10 }] as Scenario['faultWeights'][]),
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
    { name: 'crashDatabase', weight: 4, inject: (random) => this.#disconnect(random, () => this.#database.crash()) },
    { name: 'failOver', weight: 2, inject: (random) => this.#failOver(random, LAG_MS ** random.unit()) },
    { name: 'loseUndoing', weight: 3, inject: (random) => this.#loseUndoing(random) },
  ];
  readonly recoveryMs: number;
  readonly #database: ModelDatabase;

  constructor(
    private readonly parts: DeploymentParts,
    without: readonly DatabaseRule[],
  ) {
    const { activeFaults, polling, scenario, newProcess, random, world } = parts;
    const { minTtlMs, maxTtlMs, graceMs } = scenario;
    const maxRequestsPerSession = mostRequests(scenario.clients, scenario.resources);
    const own = { minTtlMs, maxTtlMs, defaultTtlMs: maxTtlMs, graceMs, maxRequestsPerSession };
    const core = { ...SETTINGS, limits: { ...SETTINGS.limits, ...own } };
    const database = new ModelDatabase(() => EPOCH_MS + world.nowMs, core, without);
    this.#database = database;
    this.servers = Array.from({ length: scenario.servers }, (_, index) => {
      const process = newProcess(`server-${index + 1}`);
      const neighbours = (): readonly PostgresServer[] => this.servers;
      return new PostgresServer({
        activeFaults,
        polling,
        core,
        database,
        neighbours,
        process,
        random: random.fork(),
        world,
      });
    });
    this.recoveryMs = 2 * maxTtlMs + RECOVERY_MS;
  }

  begin(): void {
    for (const server of this.servers) server.start();
  }

  keptMs({ grant, resource }: Hold): number {
    return this.#database.keptMs(resourceKey('default', resource), grant.token);
  }

  holdsMayOverlap(): boolean {
    return false;
  }

  healthProblems(): readonly Problem[] {
    const down = this.servers.filter(({ running }) => !running);
    const problems = down.map(({ process }) => ({
      guarantee: 'L4',
      what: `${process.name} is not running at the end`,
    }));
    if (this.#database.pauseLeftMs === 0) return problems;
    return [...problems, { guarantee: 'I11', what: 'the database grants nothing at the end' }];
  }

  leftovers(): readonly Problem[] {
    const left = findLeaks(this.servers.flatMap(countsOf)).map((what) => ({ guarantee: 'L4/I7', what }));
    return [...left, ...this.#database.held.map((what) => ({ guarantee: 'I6', what: `${what} is held by nobody` }))];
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

  /**
   * Stops replication just before a grant is undone, and fails over once that name has been granted again. A failover at
   * a random time almost never meets this window.
   */
  #loseUndoing(random: SeededRandom): boolean {
    const { activeFaults, history, world } = this.parts;
    const what = 'replication is about to stop';
    // Sessions get far more grants, and would otherwise always come first.
    const target = random.pick(['client', 'caller']);
    let undone: { readonly resource: ResourceKey; readonly client: string; readonly atMs: number } | undefined;
    const observer: ModelDatabase['observer'] = (change, resource, { grantee: { clientName: client }, token }) => {
      const isTarget = client.startsWith(target);
      if (change === 'ended') {
        if (isTarget && !history.wasGranted(keyParts(resource).name, token))
          undone = { resource, client, atMs: world.nowMs - 0.01 };
      } else if (resource !== undone?.resource) {
        if (isTarget) this.#obstructDelivery(client, random);
      } else if (client === undone.client) undone = undefined;
      else {
        const { atMs } = undone;
        activeFaults.end(what);
        const failOver = (): boolean => !activeFaults.over && this.#failOver(random, world.nowMs - atMs);
        world.after(random.between(0, 10), failOver);
      }
    };
    const observe = (by: ModelDatabase['observer']) => (): void => {
      this.#database.observer = by;
    };
    return activeFaults.during(what, random.between(100, 1_500), observe(observer), observe(undefined));
  }

  /** Breaks a session's stream while its grant is on the way, or delays the answer so that a unary call may end first. */
  #obstructDelivery(client: string, random: SeededRandom): void {
    const { network, world } = this.parts;
    if (client.startsWith('caller')) for (const server of this.servers) server.delayAnswer(random.between(50, 290));
    else if (random.chance(0.3)) world.after(0, () => network.interrupt(client, random.between(5, 100)));
  }

  #failOver(random: SeededRandom, lagMs: number): boolean {
    return this.#disconnect(random, () => this.#database.failOver(lagMs, this.parts.scenario.maxTtlMs));
  }

  /** Takes the database down for a while. `forget` applies its data loss. */
  #disconnect(random: SeededRandom, forget: () => void): boolean {
    const downMs = random.between(1, random.pick(DOWN_MS));
    if (this.servers.some(({ isCut }) => isCut !== undefined)) return false;
    const reach = (isCut: 'requests' | undefined): void => {
      for (const server of this.servers) server.isCut = isCut;
    };
    return this.parts.activeFaults.during(
      'the database is down',
      downMs,
      () => {
        reach('requests');
        forget();
      },
      () => reach(undefined),
    );
  }
}

const POSTGRES = {
  name: 'postgres',
  scenarioFor,
  setUp: (parts: DeploymentParts, without: readonly DatabaseRule[]): SimDeployment =>
    new PostgresDeployment(parts, without),
};

/** Runs one seed over a database. */
export function simulatePostgres(
  seed: number,
  play: RunOptions = {},
  sabotage: Sabotage<DatabaseRule> = {},
): Promise<Outcome> {
  return runSimulation(POSTGRES, seed, play, sabotage);
}
