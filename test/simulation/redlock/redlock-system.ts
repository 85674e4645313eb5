import { SETTINGS } from '#support/core-rig.js';
import { findLeaks } from '#support/history/leaks.js';
import { findLeftoverKeys, type KeyLeft } from '#support/history/leftover-keys.js';
import type { Hold } from '#support/history/types.js';
import { keepsToken, sharersIn } from '#support/redlock/lock-values.js';
import { ModelRedis } from '#support/redlock/model-redis.js';
import { kindOf, NODE_KEYS } from '#support/redlock/node-keys.js';
import type { ScriptRule } from '#support/redlock/script-rules.js';
import type { SimProcess } from '#support/sim-process.js';
import { resourceKey } from '../../../server/src/core/names.js';
import { LockKeys } from '../../../server/src/store/redlock/coordinator/keys.js';
import { quarantineMs } from '../../../server/src/store/redlock/coordinator/settings.js';
import { countsOf, type DeploymentParts, type FaultKind, type Problem, type SimDeployment } from '../deployment.js';
import type { Outcome } from '../outcome.js';
import type { RunOptions, Sabotage } from '../scenario.js';
import { runSimulation } from '../simulation.js';
import { mostLocks, mostRequests } from '../workloads.js';
import { ExpiryChecker } from './expiry-checker.js';
import { ExtensionChecker } from './extension-checker.js';
import { type Cluster, LinkFaults } from './link-faults.js';
import { MemberFaults } from './member-faults.js';
import { MemoryFaults } from './memory-faults.js';
import { NodeChecker } from './node-checker.js';
import { NodeFaults } from './node-faults.js';
import { LONGER, type RedlockScenario, redlockScenarioFor, settingsOf } from './redlock-scenario.js';
import { nodeIdOf, RedlockServer } from './redlock-server.js';
import type { ServerCheckers } from './watched-node.js';

/** Node clocks are synchronised, so they drift less than other clocks. */
const MAX_NODE_RATE_ERROR = 0.0009;
const MAX_CLOCKS_RATE_ERROR = 0.004;
const MAX_CLOCK_OFFSET_MS = 20;
/** The synchronisation interval, which keeps node clocks well within one window. */
const SET_EVERY_MS = 20_000;
/** When the first server declares the cluster new. */
const DECLARED_MS = 50;
/** The recovery time after the last fault, in addition to quarantine and lease expiry. */
const RECOVERY_MS = 4_000;
/** How long a server's observation of a node blocks its replacement, even after that server crashes. */
const OBSERVATION_MS = 5_000;
/** Extra recovery time for retried commands and consecutive membership changes. */
const REBUILT_MS = 15_000;
/** How much an excessively slow clock can stretch a duration. */
const SLOWEST = 1.06;

/** Votes lost within this time are attributed to one cause. */
const BLAME_MS = 1_500;
/** How long after a suspend a server may still wrongly disqualify a node. */
const LATE_VERDICT_MS = 5_000;

/** Lists all keys of a node. */
function keysOf({ id, keys }: ModelRedis): readonly KeyLeft[] {
  return keys.keys().map((key) => {
    const leftMs = keys.expiresInMs(key);
    const expiresInMs = leftMs < 0 ? undefined : leftMs;
    return { node: id, key: key.replaceAll('\0', ' '), kind: leftoverKindOf(key), expiresInMs };
  });
}

function leftoverKindOf(key: string): KeyLeft['kind'] {
  const kind = kindOf(key);
  // Each unary permit locks a name of its own, so those ballots are not counted. They must still expire.
  if (kind === 'ballot' && key.includes(' of ')) return 'other';
  // Without an id after it, this suffix names the index of a read lock.
  return kind === 'other' && /\0r./s.test(key) ? 'retired' : kind;
}

/** One to three servers over three or five Redis nodes. */
class RedlockDeployment implements SimDeployment {
  readonly servers: readonly RedlockServer[];
  readonly faults: readonly FaultKind[];
  readonly recoveryMs: number;
  readonly #redises: ModelRedis[];
  readonly #quorum: number;
  /** The rate that the clocks of nodes have in common. */
  readonly #nodesRate: number;
  readonly #keys: LockKeys;
  readonly #memory: MemoryFaults;
  readonly #leases = { longestMs: 0, proposals: new Map() };
  readonly #stands: ExpiryChecker;
  readonly #extensionChecker: ExtensionChecker;
  readonly #putBack: ServerCheckers['putBack'] = new Map();
  readonly #unadmittedMs = new Map<ModelRedis, number>();

  constructor(
    private readonly parts: DeploymentParts<RedlockScenario>,
    without: readonly ScriptRule[],
  ) {
    const { world, scenario, random } = parts;
    const clock = { nowMs: () => world.nowMs, after: world.after.bind(world) };
    const rate = (most: number): number => 1 + random.between(-most, most);
    this.#nodesRate = rate(MAX_CLOCKS_RATE_ERROR);
    const newMachine = (id: string, address = ''): ModelRedis => {
      const offsetMs = random.between(-MAX_CLOCK_OFFSET_MS, MAX_CLOCK_OFFSET_MS);
      const machine = new ModelRedis(clock, id, {
        ...{ offsetMs, rate: this.#nodesRate * rate(MAX_NODE_RATE_ERROR), without, address },
      });
      machine.hasNeighbour = scenario.hasNeighbour === true;
      return machine;
    };
    this.#redises = Array.from({ length: scenario.redises }, (_, index) => newMachine(nodeIdOf(index)));
    const settings = settingsOf(scenario);
    this.#keys = new LockKeys(settings.keyTemplate);
    const quorum = Math.floor(scenario.listed / 2) + 1;
    this.#quorum = quorum;
    this.#stands = new ExpiryChecker({
      ...{ quorum, nowMs: clock.nowMs },
      violated: (guarantee, what, resource) => parts.history.violated(guarantee, what, resource),
    });
    this.#extensionChecker = new ExtensionChecker({
      ...{ size: scenario.listed, quorum, nowMs: clock.nowMs, hasExactClocks: scenario.clockFaults === 'none' },
      violated: (guarantee, what, lock) => this.#violated(guarantee, what, lock),
    });
    for (const redis of this.#redises) redis.witness = this.#watch(redis);
    this.servers = Array.from({ length: scenario.servers }, (_, index) => this.#newServer(index));
    const longestMs = (scenario.isMixed ? LONGER : 1) * scenario.maxTtlMs;
    this.recoveryMs = SLOWEST * (quarantineMs(settings, longestMs) + 2 * longestMs) + OBSERVATION_MS + RECOVERY_MS;
    if (scenario.isRebuilt) this.recoveryMs += REBUILT_MS;
    const cluster: Cluster = { ...parts, servers: this.servers, redises: this.#redises, settings };
    this.#memory = new MemoryFaults(cluster);
    let replacements = 0;
    const members = new MemberFaults(cluster, {
      replaced: (node, address) => {
        replacements += 1;
        // A tag has only the start of a process's identity, so a long id would hide restarts.
        const machine = newMachine(`new-${replacements}`, address);
        machine.witness = this.#watch(machine);
        this.#redises[node] = machine;
        return machine;
      },
    });
    const injectors = [
      new LinkFaults(cluster),
      new NodeFaults(cluster),
      this.#memory,
      ...(scenario.isRebuilt ? [members] : []),
    ];
    this.faults = injectors.flatMap(({ kinds }) => kinds);
  }

  begin(): void {
    const { scenario, world } = this.parts;
    world.note(
      'world',
      `${scenario.redises} nodes, window ${scenario.windowMs} ms, node deadline ${scenario.nodeDeadlineMs} ms`,
    );
    this.servers.forEach((server, index) => {
      if (index < this.servers.length - 1) server.start();
      else world.at(scenario.lastStartsMs, () => server.start());
    });
    world.after(SET_EVERY_MS, () => this.#setClocks());
    if (!scenario.isDeclared) return;
    const firstStartsMs = scenario.servers > 1 ? 0 : scenario.lastStartsMs;
    world.at(firstStartsMs + DECLARED_MS, () => void this.servers[0]?.store?.nodes.declareNew());
  }

  stands(resource: string, token: bigint): boolean {
    const key = this.#keys.keyOf(resourceKey('default', resource));
    const having = this.#redises.filter(({ keys }) => keys.get(key)?.endsWith(`:${token}`) === true);
    return having.length >= Math.max(...this.servers.map(({ store }) => store?.nodes.quorum ?? this.#quorum));
  }

  /** The quarantine stands in for a node's lost data until a copy has replaced it. Other faults can end a lease early. */
  keptMs({ grant, resource, sinceMs }: Hold): number {
    const { clockFaults, evicts, isRebuilt, maxTtlMs } = this.parts.scenario;
    if (evicts || isRebuilt || (clockFaults !== 'none' && clockFaults !== 'walls')) return Infinity;
    const key = this.#keys.keyOf(resourceKey('default', resource));
    const kept = this.#redises.map(({ clockUs, copied, forgotMs, keys, rate }) => {
      if (forgotMs > sinceMs - LONGER * maxTtlMs && forgotMs >= copied.atMs) return Number.MAX_VALUE;
      const value = keys.get(key) ?? '';
      const records =
        grant.isShared && value.startsWith('~') ? sharersIn(value, clockUs) : [{ value, endsUs: Infinity }];
      const own = records.flatMap((record) => (keepsToken(record.value, grant.token) ? record.endsUs : []));
      return own.length === 0 ? 0 : Math.min(keys.expiresInMs(key), (Math.max(...own) - clockUs) / 1_000) / rate;
    });
    return kept.sort((one, other) => other - one)[this.#quorum - 1] ?? 0;
  }

  /** If a lease has a bare quorum, one node that loses its key early can free it. */
  holdsMayOverlap(resource: string, forMs: number): boolean {
    return this.#memory.holdsMayOverlap(resource, forMs);
  }

  /** Checks a hold against the nodes' expiries. Durations are comparable only without clock faults. */
  checkHold({ client, resource, grant }: Hold): void {
    const hasExactClocks = this.parts.scenario.clockFaults === 'none';
    const forMs = hasExactClocks ? grant.remainingMs() / (client as SimProcess).rate : undefined;
    this.#stands.checkHold(resource, grant, forMs);
  }

  healthProblems(): readonly Problem[] {
    const windowUs = this.parts.scenario.windowMs * 1_000;
    const setBack = this.#redises.filter(
      ({ clockUs, keys }) => Number(keys.get(NODE_KEYS.lastGrant) ?? 0) > clockUs + windowUs,
    );
    if (this.#redises.length - setBack.length < this.#quorum)
      return [{ guarantee: 'I11', what: 'most nodes refuse grants until their clocks have caught up' }];
    return this.servers.flatMap(({ process, store }) => {
      if (store === undefined) return [{ guarantee: 'I11', what: `${process.name} is not running at the end` }];
      return store.nodes
        .report()
        .filter(({ state }) => state !== 'admitted')
        .map(({ id, state, detail }) => ({
          guarantee: 'I11',
          what: `${id} is ${state} for ${process.name}: ${detail}`,
        }));
    });
  }

  leftovers(): readonly Problem[] {
    const { scenario } = this.parts;
    const keys = this.#redises.flatMap(keysOf);
    const names = mostLocks(
      [...scenario.clients, { ...scenario.calls, resources: scenario.resources }],
      scenario.resources,
    );
    return [
      ...findLeaks(this.servers.flatMap(countsOf)).map((what) => ({ guarantee: 'L4/I7', what })),
      ...findLeftoverKeys(keys, { names, ballotMs: scenario.ballotMs }).map((what) => ({
        guarantee: 'I6',
        what,
      })),
    ];
  }

  #watch(redis: ModelRedis): NodeChecker {
    const { scenario, world } = this.parts;
    return new NodeChecker(redis, {
      nowMs: () => world.nowMs,
      windowMs: scenario.windowMs,
      leases: this.#leases,
      stands: (key, value, expiresInMs) => this.#stands.stands(redis.id, key, value, expiresInMs / redis.rate),
      voted: (entry, vote, there) => this.#extensionChecker.voted(redis.id, entry, vote, there),
      repaired: (entry, expiresInMs) => this.#extensionChecker.repaired(redis.id, entry, expiresInMs / redis.rate),
      violated: (guarantee, what, lock) => this.#violated(guarantee, what, lock),
      unadmitted: () => this.#unadmitted(redis),
    });
  }

  /** Reverses each node's drift, so that clocks stay within the window in long runs. */
  #setClocks(): void {
    const { activeFaults, world } = this.parts;
    // Not during the short fault phase, when a clock may have a temporary rate.
    if (activeFaults.over) for (const redis of this.#redises) redis.setRate(2 * this.#nodesRate - redis.rate);
    world.after(SET_EVERY_MS, () => this.#setClocks());
  }

  #violated(guarantee: string, what: string, lock: string): void {
    this.parts.history.violated(guarantee, what, lock.slice(lock.lastIndexOf(':') + 1));
  }

  /**
   * Checks L6: without node clock faults, no node is disqualified. A suspended server may lack a reference clock, but
   * one suspend must never disqualify a majority.
   */
  #unadmitted(redis: ModelRedis): void {
    const { scenario, history, world } = this.parts;
    if (scenario.evicts || (scenario.clockFaults !== 'none' && scenario.clockFaults !== 'walls')) return;
    this.#unadmittedMs.set(redis, world.nowMs);
    const lately = [...this.#unadmittedMs.values()].filter((atMs) => atMs > world.nowMs - BLAME_MS).length;
    const sleeps = this.servers.reduce(
      (all, { process }) => all + process.sleepsSince(world.nowMs - LATE_VERDICT_MS),
      0,
    );
    if (sleeps > 0 && (2 * lately <= scenario.redises || lately <= sleeps)) return;
    const what = `${redis.id} (${lately} of ${scenario.redises} lately) has lost its vote`;
    history.violated('L6', `${what}, though no clock of a node has moved, nor has any evicted anything`);
  }

  #newServer(index: number): RedlockServer {
    const { polling, scenario, random, world } = this.parts;
    const { minTtlMs, maxTtlMs, graceMs } = scenario;
    const process = this.parts.newProcess(`server-${index + 1}`);
    const longestMs = scenario.isMixed && index === scenario.servers - 1 ? LONGER * maxTtlMs : maxTtlMs;
    const maxRequestsPerSession = mostRequests(scenario.clients, scenario.resources);
    const limits = { minTtlMs, maxTtlMs: longestMs, defaultTtlMs: longestMs, graceMs, maxRequestsPerSession };
    const core = { ...SETTINGS, limits: { ...SETTINGS.limits, ...limits } };
    const redlock = { ...settingsOf(scenario), maxTtlMs: longestMs };
    return new RedlockServer({
      ...{ polling, world, process, random: random.fork(), core, redlock },
      ...{
        redises: this.#redises,
        listed: scenario.listed,
        quorum: this.#quorum,
        extensionChecker: this.#extensionChecker,
        putBack: this.#putBack,
      },
      clocksMove: scenario.clockFaults !== 'none' && scenario.clockFaults !== 'walls',
      violated: (guarantee, what, lock) => this.#violated(guarantee, what, lock),
    });
  }
}

const REDLOCK = {
  name: 'redlock',
  scenarioFor: redlockScenarioFor,
  setUp: (parts: DeploymentParts<RedlockScenario>, without: readonly ScriptRule[]): SimDeployment =>
    new RedlockDeployment(parts, without),
};

/** Runs one seed over Redis nodes. */
export function simulateRedlock(
  seed: number,
  play: RunOptions = {},
  sabotage: Sabotage<ScriptRule, RedlockScenario> = {},
): Promise<Outcome> {
  return runSimulation(REDLOCK, seed, play, sabotage);
}
