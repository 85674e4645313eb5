import { AnswerChecker } from '#support/history/answer-checker.js';
import { History } from '#support/history/history.js';
import { PollingChecker } from '#support/history/polling-checker.js';
import { QueueObserver } from '#support/history/queue-observer.js';
import { WaitObserver } from '#support/history/wait-observer.js';
import type { WaitingWriter } from '#support/history/writer-precedence.js';
import { SeededRandom } from '#support/seeded-random.js';
import { SimProcess } from '#support/sim-process.js';
import { World } from '#support/world.js';
import { resourceParts } from '../../server/src/core/names.js';
import type { DeploymentParts, Problem, SimDeployment } from './deployment.js';
import { ActiveFaults } from './faults/active-faults.js';
import { ClockFaults, MAX_RELATIVE_DRIFT } from './faults/clock-faults.js';
import { Nemesis } from './faults/nemesis.js';
import { type FaultTargets, MAX_LOCK_LIFE_TTLS, ProcessFaults } from './faults/process-faults.js';
import { StreamFaults } from './faults/stream-faults.js';
import { LockCaller } from './lock-caller.js';
import { NameWatcher } from './name-watcher.js';
import { SimNetwork } from './network.js';
import { type Outcome, outcomeOf } from './outcome.js';
import type { RunOptions, Sabotage, Scenario } from './scenario.js';
import { FAILURE_CODES, SimClient, type Workload } from './sim-client.js';

/** Start-up time before the first fault. */
const BEGINNING_MS = 100;
/** The duration of the fault phase. */
const FAULT_PHASE_MS = { least: 800, most: 6_000 };
const LEAST_FAULTS = 6;
/** The minimum grants per run. Work continues after the faults until it is reached. */
const LEAST_GRANTS = 200;
const LONGEST_WORK_MS = 300_000;
/** Keeps any two clocks within ρ = 1% of each other. */
const MAX_RATE_ERROR = 0.0049;
/** Once faults and clients have stopped, every resource is free within two TTLs plus this time. */
const SETTLING_MS = 2_000;
/** The polling interval of the checks, and how long the leak check must stay clean. */
const POLL_INTERVAL_MS = 50;
const CLEAN_MS = 500;
/** A watcher sees a change within this time even if the peer notification was lost. */
const SEEN_MS = 12_000;
/** The timer for other servers' watch subscriptions, which expire after about half a minute. */
const REMEMBERS_WATCHERS = /^1 timers are left/;
/** All remaining activity ends within the session grace period plus this time. */
const QUIET_MS = 5_000;

/** The fraction of runs with unary `LockService` callers, and their maximum number. */
const WITH_CALLERS = 0.3;
const MOST_CALLERS = 3;
const LONGEST_CALLS_MS = 30_000;
const CALLERS_SEED = 0x5eed;
/** The fraction of runs with watchers, and their maximum number. */
const WITH_WATCHERS = 0.25;
const MOST_WATCHERS = 3;
const WATCHERS_SEED = 0x5ee;
/** The time that peer messaging needs to recover after the last fault. */
const CALM_AFTER_MS = 1_000;

/** Defines a simulated system. */
export interface SystemKind<Rule extends string, C extends Scenario> {
  readonly name: string;
  /** `seed` is for parts that need an independent random generator. */
  scenarioFor(random: SeededRandom, seed: number): C;
  setUp(parts: DeploymentParts<C>, without: readonly Rule[]): SimDeployment;
}

/** One simulation run: sets up the system and clients, injects faults and runs the final checks. */
class Simulation<Rule extends string, C extends Scenario> {
  readonly world: World;
  readonly history: History;
  readonly nemesis: Nemesis;
  readonly scenario: C;
  readonly #deployment: SimDeployment;
  readonly #clients: SimClient[] = [];
  #callers: readonly LockCaller[] = [];
  #watchers: readonly NameWatcher[] = [];
  /** Since when all servers have been able to reach the store and each other. */
  #calmFromMs = Number.POSITIVE_INFINITY;
  readonly #network: SimNetwork;
  readonly #polling: PollingChecker;
  readonly #waits: WaitObserver;
  readonly #activeFaults: ActiveFaults;
  readonly #random: SeededRandom;
  readonly #clockFaults: ClockFaults;
  #named = 0;
  #hasUnkeptLease = false;
  readonly #goesOn: boolean;
  readonly #seed: number;
  /** The number of grants when the faults ended. */
  grantsUnderFaults: number | undefined;

  constructor(kind: SystemKind<Rule, C>, seed: number, play: RunOptions, sabotage: Sabotage<Rule, C>) {
    this.#seed = seed;
    this.#random = new SeededRandom(seed);
    this.scenario = { ...kind.scenarioFor(this.#random.fork(), seed), ...sabotage.scenario };
    const { scenario } = this;
    this.#goesOn = play.goesOn === true;
    this.world = new World(this.#random.fork(), play.isReplay === true);
    const { world } = this;
    this.history = new History(world, (resource, forMs) => this.#holdsMayOverlap(resource, forMs), {
      failureCodes: FAILURE_CODES,
      checkHold: (hold) => this.#deployment.checkHold?.(hold),
      waitingWriters: () => this.#waitingWriters(),
    });
    const { history } = this;
    history.log.fenced = sabotage.unfenced !== true;
    const watch = new QueueObserver(history.queues);
    const violated = (guarantee: string, what: string, resource: string): void =>
      history.violated(guarantee, what, resource);
    this.#polling = new PollingChecker(watch, { nowMs: () => world.nowMs, violated });
    this.#waits = new WaitObserver(history.cycles);
    this.#network = new SimNetwork(
      world,
      this.#random.fork(),
      (client) => history.checkHolds(client),
      watch,
      new AnswerChecker(violated),
      this.#waits,
    );
    const network = this.#network;
    network.closesOnBreak = sabotage.closesOnBreak === true;
    this.#activeFaults = new ActiveFaults(world);
    const activeFaults = this.#activeFaults;
    const newProcess = (name: string): SimProcess => this.#newProcess(name);
    const random = this.#random.fork();
    const polling = this.#polling;
    this.#deployment = kind.setUp(
      { world, history, network, polling, activeFaults, random, scenario, newProcess },
      sabotage.without ?? [],
    );
    const { servers } = this.#deployment;
    const company: FaultTargets = {
      ...{ world, history, network, activeFaults, servers, clients: this.#clients, maxTtlMs: scenario.maxTtlMs },
      newClient: (work) => this.#newClient(work),
    };
    this.#clockFaults = new ClockFaults(company, scenario.clockFaults);
    const injectors = [new ProcessFaults(company), new StreamFaults(company), this.#clockFaults];
    this.nemesis = new Nemesis({
      ...{
        world,
        activeFaults,
        random: this.#random.fork(),
        meanFaultEveryMs: scenario.meanFaultEveryMs,
        faultWeights: scenario.faultWeights,
      },
      ...{ wanted: sabotage.kinds, kept: play.faults },
      kinds: [...injectors.flatMap(({ kinds }) => kinds), ...this.#deployment.faults],
    });
  }

  async run(): Promise<void> {
    const { scenario, history, nemesis, world } = this;
    world.note('world', `${scenario.profile}: ${scenario.servers} servers, ${scenario.clients.length} clients`);
    world.note(
      'world',
      `times to live ${scenario.minTtlMs} to ${scenario.maxTtlMs} ms, clocks: ${scenario.clockFaults}`,
    );
    this.#deployment.begin();
    this.#poll();
    for (const work of scenario.clients) this.#clients.push(this.#newClient(work));
    this.#callers = this.#newCallers();
    this.#watchers = this.#newWatchers();
    await this.#until(BEGINNING_MS);
    nemesis.begin();
    const isEnough = (): boolean =>
      history.grants >= scenario.grants && nemesis.due >= LEAST_FAULTS && world.nowMs >= FAULT_PHASE_MS.least;
    await this.#until(FAULT_PHASE_MS.most, isEnough);
    await this.#until(LONGEST_WORK_MS, () => nemesis.due >= LEAST_FAULTS);
    nemesis.stop();
    const healedByMs = world.nowMs + this.#deployment.recoveryMs;
    // The recovery deadline counts from the last fault, even if clients keep working.
    world.at(healedByMs, () => this.#report(this.#deployment.healthProblems()));
    this.grantsUnderFaults = history.grants;
    this.#calmFromMs = world.nowMs + CALM_AFTER_MS;
    world.note('world', 'no more faults');
    const goesOnUntilMs = scenario.calmMs ? this.#calmFromMs + scenario.calmMs : 0;
    const isDone = (): boolean => history.grants >= LEAST_GRANTS && world.nowMs >= goesOnUntilMs;
    await this.#until(world.nowMs + LONGEST_WORK_MS, isDone);
    for (const client of this.#clients) client.stop();
    for (const caller of this.#callers) caller.stop();
    await this.#until(world.nowMs + LONGEST_CALLS_MS, () => this.#callers.every(({ isBusy }) => !isBusy));
    await this.#recover(healedByMs);
    for (const client of this.#clients) void client.session.close();
    await this.#waitUntilClean(world.nowMs + scenario.maxTtlMs + SEEN_MS, 0, () =>
      this.#watchers.flatMap((one) => one.leftovers()),
    );
    for (const watcher of this.#watchers) watcher.stop();
    await this.#waitUntilClean(world.nowMs + scenario.graceMs + QUIET_MS, CLEAN_MS, () => this.#leftovers());
    history.finish();
    for (const { fatal, process } of this.#deployment.servers) {
      for (const problem of fatal) history.violated('crash', `${process.name} would have stopped: ${problem}`);
    }
  }

  /** Advances time. Stops at the first violation, because later ones may be its consequences. */
  async #until(untilMs: number, isOver: () => boolean = () => false): Promise<void> {
    const failed = (): boolean => !this.#goesOn && this.history.found.length > (this.#hasUnkeptLease ? 1 : 0);
    if (failed()) return;
    await this.world.runUntil(untilMs, () => {
      this.#checkLeasesKept();
      return failed() || isOver();
    });
  }

  /** Reports the first lease that the store keeps for less time than its client. The run goes on, to show the harm. */
  #checkLeasesKept(): void {
    if (this.#deployment.keptMs === undefined || this.history.found.length > 0) return;
    for (const hold of this.history.holds) {
      const { client, grant, resource } = hold;
      const reliedMs = grant.remainingMs() / (client as SimProcess).rate;
      const keptMs = reliedMs > 0 ? Math.max(0, this.#deployment.keptMs(hold)) : 0;
      if (keptMs >= reliedMs) continue;
      const what = `${client.name} relies on ${resource} (${grant.token}) for ${reliedMs.toFixed(1)} ms`;
      this.history.violated('S3', `${what}, and the store keeps it for ${keptMs.toFixed(1)} ms`, resource);
      this.#hasUnkeptLease = true;
      return;
    }
  }

  /** Runs the periodic liveness checks. */
  #poll(): void {
    const going = new Set<string>();
    for (const { core, process, running } of this.#deployment.servers) {
      const goesOn = running && !process.paused;
      if (goesOn) going.add(process.name);
      for (const key of (goesOn && core?.findMissingMarks()) || []) {
        const { name } = resourceParts(key);
        this.history.violated('L1', `${process.name} left ${name} unserved, although it was at rest`, name);
      }
      this.#polling.check(process, goesOn, POLL_INTERVAL_MS);
      if (process.sleptMs > this.world.nowMs - POLL_INTERVAL_MS) this.history.cycles.suspended(process.name);
    }
    this.#waits.check((server) => going.has(server), this.#activeFaults.over, POLL_INTERVAL_MS);
    // A silent connection takes a while to time out, and its peer messages are lost until then.
    if (this.#calmFromMs < Number.POSITIVE_INFINITY && this.#deployment.healthProblems().length > 0)
      this.#calmFromMs = Math.max(this.#calmFromMs, this.world.nowMs + CALM_AFTER_MS);
    this.history.queues.calmFromMs = this.#calmFromMs;
    this.world.at(this.world.nowMs + POLL_INTERVAL_MS, () => this.#poll());
  }

  /** Checks I11: every client can acquire every resource again. */
  async #recover(healedByMs: number): Promise<void> {
    const { scenario, history, world } = this;
    const deadlineMs = Math.max(healedByMs, world.nowMs + 2 * scenario.maxTtlMs + SETTLING_MS);
    let open = 0;
    for (const client of this.#clients) {
      for (const resource of scenario.resources) {
        open += 1;
        client.probe(resource, deadlineMs, (denied) => {
          open -= 1;
          if (denied === undefined) return;
          const what = `${client.process.name} cannot have ${resource} after all faults: ${denied}`;
          history.violated('I11', what, resource);
        });
      }
    }
    await this.#waitUntilClean(deadlineMs, 0, () => this.#deployment.healthProblems());
    await this.#until(deadlineMs + QUIET_MS, () => open === 0);
  }

  /** Waits until there has been no problem for `cleanMs`. Problems left at the deadline are violations. */
  async #waitUntilClean(deadlineMs: number, cleanMs: number, problems: () => readonly Problem[]): Promise<void> {
    const { history, world } = this;
    let cleanSinceMs: number | undefined;
    while (world.nowMs < deadlineMs) {
      await this.#until(Math.min(deadlineMs, world.nowMs + POLL_INTERVAL_MS));
      if (!this.#goesOn && history.found.length > 0) return;
      cleanSinceMs = problems().length > 0 ? undefined : (cleanSinceMs ?? world.nowMs);
      if (cleanSinceMs !== undefined && world.nowMs >= cleanSinceMs + cleanMs) return;
    }
    this.#report(problems());
  }

  #leftovers(): readonly Problem[] {
    const left = this.#deployment.leftovers();
    return this.#watchers.length === 0 ? left : left.filter(({ what }) => !REMEMBERS_WATCHERS.test(what));
  }

  #report(problems: readonly Problem[]): void {
    for (const { guarantee, what, resource } of problems) this.history.violated(guarantee, what, resource);
  }

  #holdsMayOverlap(resource: string, forMs: number): boolean {
    const standsMs = MAX_LOCK_LIFE_TTLS * this.scenario.maxTtlMs;
    const ranOff = this.world.nowMs <= this.#clockFaults.beyondUntilMs + standsMs;
    return (ranOff && forMs <= MAX_RELATIVE_DRIFT * standsMs) || this.#deployment.holdsMayOverlap(resource, forMs);
  }

  #newProcess(name: string): SimProcess {
    const rate = 1 + this.#random.between(-MAX_RATE_ERROR, MAX_RATE_ERROR);
    return new SimProcess(this.world, name, { rate, startMs: this.#random.between(1_000, 1_000_000) });
  }

  /** Uses a separate random generator, so that seeds without callers are unaffected. */
  #newCallers(): readonly LockCaller[] {
    const { scenario, history } = this;
    const random = new SeededRandom(this.#seed ^ CALLERS_SEED);
    if (!random.chance(WITH_CALLERS) && !scenario.calls?.checksReleases) return [];
    const stands = (name: string, token: bigint): boolean => this.#deployment.stands?.(name, token) === true;
    return Array.from({ length: Math.ceil(random.between(0, MOST_CALLERS)) }, (_, index) => {
      const process = this.#newProcess(`caller-${index + 1}`);
      const { servers } = this.#deployment;
      return new LockCaller(process, this.#network, servers, random.fork(), history, scenario, stands, this.#polling);
    });
  }

  /** Uses a separate random generator, so that seeds without watchers are unaffected. */
  #newWatchers(): readonly NameWatcher[] {
    const { scenario, history } = this;
    const random = new SeededRandom(this.#seed ^ WATCHERS_SEED);
    if (!random.chance(WITH_WATCHERS)) return [];
    return Array.from({ length: Math.ceil(random.between(0, MOST_WATCHERS)) }, (_, index) => {
      const process = this.#newProcess(`watcher-${index + 1}`);
      const what = random.chance(0.5)
        ? ({ $case: 'name', value: random.pick(scenario.resources) } as const)
        : ({ $case: 'namePrefix', value: random.pick(['', 'r', 'm']) } as const);
      return new NameWatcher(process, this.#deployment.servers, random.fork(), history, what);
    });
  }

  #waitingWriters(): readonly WaitingWriter[] {
    if (this.world.nowMs < this.#calmFromMs) return [];
    return this.#deployment.servers.flatMap(({ process, running }) =>
      running ? [...this.#polling.waitedFor(process)].filter(({ sinceMs }) => sinceMs >= this.#calmFromMs) : [],
    );
  }

  #newClient(work: Workload): SimClient {
    this.#named += 1;
    const process = this.#newProcess(`client-${this.#named}`);
    const random = this.#random.fork();
    const { servers } = this.#deployment;
    // Each client starts with a random server.
    const first = Math.floor(random.unit() * servers.length);
    const mine = [...servers.slice(first), ...servers.slice(0, first)];
    const stands = (name: string, token: bigint): boolean => this.#deployment.stands?.(name, token) === true;
    return new SimClient(process, this.#network, mine, random, this.history, work, stands);
  }
}

/** Runs one seed of a system. The same seed always gives the same trace. */
export async function runSimulation<Rule extends string, C extends Scenario>(
  kind: SystemKind<Rule, C>,
  seed: number,
  play: RunOptions,
  sabotage: Sabotage<Rule, C>,
): Promise<Outcome> {
  const frame = new Simulation(kind, seed, play, sabotage);
  const { scenario, history, nemesis, world } = frame;
  const { profile } = scenario;
  return outcomeOf(
    { system: kind.name, seed, profile, world, history, nemesis, grantsUnderFaults: () => frame.grantsUnderFaults },
    () => frame.run(),
  );
}
