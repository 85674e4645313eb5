import type { SeededRandom } from '#support/seeded-random.js';
import type { World } from '#support/world.js';
import type { FaultKind } from '../deployment.js';
import type { ActiveFaults } from './active-faults.js';

/** One fault of a run. */
export interface InjectedFault {
  /** Its position in the schedule, so that a rerun can omit it. */
  readonly number: number;
  readonly atMs: number;
  readonly name: string;
}

export interface NemesisParts {
  readonly world: World;
  readonly random: SeededRandom;
  readonly activeFaults: ActiveFaults;
  readonly kinds: readonly FaultKind[];
  readonly meanFaultEveryMs: number;
  /** Weight multipliers by fault name. */
  readonly faultWeights: Readonly<Record<string, number>>;
  /** The fault kinds to use. Default: a random subset. */
  readonly wanted: readonly string[] | undefined;
  /** The numbers of the faults to inject. Default: all. */
  readonly kept: ReadonlySet<number> | undefined;
}

/** Most runs use a subset of fault kinds with skewed weights, so that no kind always masks another. */
const SHARES = [1, 0.5, 0.3];
const WEIGHT_FACTORS = [0.3, 1, 1, 6];
const STORM_MS = { least: 200, most: 1_500 };
const LONGEST_CALM_MS = 1_000;

/** Schedules and injects random faults, like Jepsen's nemesis. */
export class Nemesis {
  readonly injected: InjectedFault[] = [];
  #leftOut = 0;
  readonly #kinds: readonly FaultKind[];
  #due = 0;
  #stopped = false;

  constructor(private readonly parts: NemesisParts) {
    const { random, kinds, faultWeights, wanted } = parts;
    const share = random.pick(SHARES);
    const chosen = kinds.filter(({ name }) => {
      const chance = random.chance(share);
      return wanted?.includes(name) ?? (chance || name in faultWeights);
    });
    this.#kinds = (chosen.length === 0 ? kinds : chosen).map((kind) => ({
      name: kind.name,
      weight: kind.weight * random.pick(WEIGHT_FACTORS) * (faultWeights[kind.name] ?? 1),
      inject: (source) => kind.inject(source),
    }));
  }

  /** The number of faults injected or deliberately omitted. */
  get due(): number {
    return this.injected.length + this.#leftOut;
  }

  /** Starts bursts of faults, with quiet periods in which the system can make progress. */
  begin(): void {
    const { world, random, activeFaults } = this.parts;
    const calmFromMs = world.nowMs + random.between(STORM_MS.least, STORM_MS.most);
    const calmMs = random.between(0, LONGEST_CALM_MS);
    const heals = random.chance(0.7);
    this.#plan(calmFromMs);
    world.at(calmFromMs, () => {
      if (this.#stopped) return;
      if (heals) activeFaults.endAll();
      world.at(world.nowMs + calmMs, () => {
        if (!this.#stopped) this.begin();
      });
    });
  }

  /** Heals all faults. Clock offsets remain. */
  stop(): void {
    this.#stopped = true;
    this.parts.activeFaults.over = true;
    this.parts.activeFaults.endAll();
  }

  #plan(untilMs: number): void {
    const { world, random, meanFaultEveryMs } = this.parts;
    const atMs = world.nowMs + random.between(0, 2 * meanFaultEveryMs);
    if (atMs >= untilMs) return;
    world.at(atMs, () => {
      if (this.#stopped) return;
      this.#inject();
      this.#plan(untilMs);
    });
  }

  /** Gives each fault its own random generator, so that omitting one does not change the others. */
  #inject(): void {
    const { world, random, kept } = this.parts;
    this.#due += 1;
    const number = this.#due;
    let dice = random.unit() * this.#kinds.reduce((sum, { weight }) => sum + weight, 0);
    const kind = this.#kinds.find(({ weight }) => {
      dice -= weight;
      return dice < 0;
    });
    const source = random.fork();
    if (kind === undefined) return;
    if (kept?.has(number) === false) {
      this.#leftOut += 1;
      return;
    }
    if (kind.inject(source)) this.injected.push({ number, atMs: world.nowMs, name: kind.name });
  }
}
