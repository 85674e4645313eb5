import type { ModelRedis } from '#support/redlock/model-redis.js';
import { ballotKey, kindOf, NODE_KEYS } from '#support/redlock/node-keys.js';
import type { SeededRandom } from '#support/seeded-random.js';
import { resourceKey } from '../../../server/src/core/names.js';
import { LockKeys } from '../../../server/src/store/redlock/coordinator/keys.js';
import type { FaultKind } from '../deployment.js';
import { MAX_RELATIVE_DRIFT, TOO_FAST } from '../faults/clock-faults.js';
import { MAX_LOCK_LIFE_TTLS } from '../faults/process-faults.js';
import type { Cluster } from './link-faults.js';

/** Small enough that a backward step never undoes a whole quarantine. */
const SMALL_STEP_MS = 90;
const LARGEST_STEP_WINDOWS = 1.5;
/** How far a cluster-wide clock jump may exceed the ballot lifetime. */
const FURTHER_MS = 100;
/** The longest duration of a jump. It is undone soon after every node has recorded it. */
const LONGEST_LEAP_MS = 1_500;
const SEEN_MS = 300;
const POLL_INTERVAL_MS = 2;
const STRAY_US = 3_600_000_000;

/** Injects key evictions and clock faults into Redis nodes. */
export class MemoryFaults {
  readonly kinds: readonly FaultKind[];
  readonly #offsets = new Map<ModelRedis, number>();
  /** By resource: the node that has a far-future ballot. */
  readonly #strayed = new Map<string, ModelRedis>();
  /** When each resource's lock was last evicted. */
  readonly #evictedMs = new Map<string, number>();
  /** Forward clock steps, which shorten locks. */
  readonly #steps: { readonly atMs: number; readonly byMs: number }[] = [];
  /** The true time at which the last excessive drift ends. */
  #beyondUntilMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly cluster: Cluster) {
    const step: FaultKind = { name: 'stepClock', weight: 8, inject: (random) => this.#stepClock(random) };
    const runOff: FaultKind = { name: 'runOffRedis', weight: 8, inject: (random) => this.#runOff(random) };
    const leap: FaultKind = { name: 'leapTogether', weight: 4, inject: (random) => this.#leapTogether(random) };
    const clocks = { none: [], walls: [], 'small steps': [step], steps: [step], leaps: [leap, step], rates: [runOff] };
    const evict: FaultKind = { name: 'evict', weight: 8, inject: (random) => this.#evict(random) };
    this.kinds = [
      { name: 'sweep', weight: 2, inject: (random) => this.#sweep(random) },
      { name: 'strayBallot', weight: 2, inject: (random) => this.#strayBallot(random) },
      { name: 'evictBookkeeping', weight: 2, inject: (random) => this.#evictBookkeeping(random) },
      ...clocks[cluster.scenario.clockFaults],
      ...(cluster.scenario.evicts ? [evict] : []),
    ];
  }

  /** Holds may overlap after an eviction, or by as much as clock faults have shortened a lock or a quarantine. */
  holdsMayOverlap(resource: string, forMs: number): boolean {
    const standsMs = MAX_LOCK_LIFE_TTLS * this.cluster.scenario.maxTtlMs;
    const sinceMs = this.cluster.world.nowMs - standsMs;
    if ((this.#evictedMs.get(resource) ?? Number.NEGATIVE_INFINITY) >= sinceMs) return true;
    if (this.#beyondUntilMs >= sinceMs && forMs <= MAX_RELATIVE_DRIFT * standsMs) return true;
    const stepsMs = this.#steps.reduce((sum, { atMs, byMs }) => sum + (atMs >= sinceMs ? byMs : 0), 0);
    return stepsMs > 0 && forMs <= stepsMs;
  }

  #stepClock(random: SeededRandom): boolean {
    const { scenario, world } = this.cluster;
    const most = scenario.clockFaults === 'steps' ? LARGEST_STEP_WINDOWS * scenario.windowMs : SMALL_STEP_MS;
    const redis = this.#pickWrong(random);
    if (redis === undefined) return false;
    const offsetMs = random.chance(0.3) ? 0 : random.between(-most, most);
    const byMs = offsetMs - (this.#offsets.get(redis) ?? 0);
    if (offsetMs === 0) this.#offsets.delete(redis);
    else this.#offsets.set(redis, offsetMs);
    world.note(redis.id, `has its clock stepped by ${byMs.toFixed()} ms`);
    redis.stepClock(byMs);
    if (byMs > 0) this.#steps.push({ atMs: world.nowMs, byMs });
    if (random.chance(0.5)) redis.sweep(() => random.chance(0.5));
    return true;
  }

  /**
   * Moves all node clocks forward by more than the ballot lifetime, then back. A node that accepted a lock meanwhile
   * remembers the later time. Any other node loses its admission, which expires before its ballots do.
   */
  #leapTogether(random: SeededRandom): boolean {
    const { scenario, redises, activeFaults, world } = this.cluster;
    const what = 'all node clocks jump';
    const byMs = scenario.ballotMs + random.between(0, FURTHER_MS);
    const leaptUs = new Map(redises.map((redis) => [redis, redis.clockUs + 1_000 * byMs]));
    const hasSeen = (redis: ModelRedis): boolean =>
      Number(redis.keys.get(NODE_KEYS.lastGrant) ?? 0) >= (leaptUs.get(redis) ?? 0);
    const begin = (): void => {
      for (const redis of redises) redis.stepClock(byMs);
      this.#steps.push({ atMs: world.nowMs, byMs });
      if (random.chance(0.5)) for (const redis of redises) redis.sweep(() => random.chance(0.5));
      check();
    };
    const check = (): void => {
      if (redises.every(hasSeen)) world.after(random.between(0, SEEN_MS), () => void activeFaults.end(what));
      else if (!activeFaults.over) world.after(POLL_INTERVAL_MS, () => (activeFaults.has(what) ? check() : undefined));
    };
    return activeFaults.during(what, LONGEST_LEAP_MS, begin, () => {
      for (const redis of redises.filter((each) => !hasSeen(each))) {
        redis.keys.delete(NODE_KEYS.membership);
        redis.witness?.forgot();
      }
      for (const redis of redises) redis.stepClock(-byMs);
    });
  }

  /**
   * Picks a node for a lasting clock or ballot fault. Keeps such nodes a minority, which is all that Holdfast
   * tolerates.
   */
  #pickWrong(random: SeededRandom): ModelRedis | undefined {
    const { scenario, redises } = this.cluster;
    const wrong = [...new Set([...this.#offsets.keys(), ...this.#strayed.values()])];
    // Count only the initial members, because the others may never join.
    if (2 * (wrong.length + 1) < scenario.listed) return random.pick(redises);
    return wrong.length === 0 ? undefined : random.pick(wrong);
  }

  #runOff(random: SeededRandom): boolean {
    const { redises, activeFaults, world } = this.cluster;
    const redis = random.pick(redises);
    const forMs = random.between(200, 3_000);
    const off = random.between(-TOO_FAST, TOO_FAST);
    const usual = redis.rate;
    return activeFaults.during(
      `${redis.id} has a drifting clock`,
      forMs,
      () => {
        world.note(redis.id, `has a clock that is ${(100 * off).toFixed(1)} % too fast`);
        this.#beyondUntilMs = Math.max(this.#beyondUntilMs, world.nowMs + forMs);
        redis.setRate(1 + off);
      },
      () => redis.setRate(usual),
    );
  }

  #sweep(random: SeededRandom): boolean {
    random.pick(this.cluster.redises).sweep(() => random.chance(0.5));
    return true;
  }

  /** Evicts locks and old ballots, as Redis may under memory pressure. */
  #evict(random: SeededRandom): boolean {
    const { scenario, redises, world } = this.cluster;
    const redis = random.pick(redises);
    const youngestMs = scenario.ballotMs - 2.5 * scenario.windowMs;
    const evictable = redis.keys
      .keys()
      .filter((key) => kindOf(key) !== 'own')
      .filter((key) => kindOf(key) !== 'ballot' || redis.keys.expiresInMs(key) < youngestMs)
      .filter(() => random.chance(0.5));
    if (evictable.length === 0) return false;
    world.note(redis.id, `evicts ${evictable.length} keys`);
    for (const key of evictable) {
      redis.keys.delete(key);
      if (kindOf(key) === 'lock') this.#evictedMs.set(key.slice(key.lastIndexOf(':') + 1), world.nowMs);
    }
    redis.evictedKeys += evictable.length;
    return true;
  }

  /** Plants a ballot one hour ahead on one node. The others must serve that resource without it. */
  #strayBallot(random: SeededRandom): boolean {
    const { scenario, settings, world } = this.cluster;
    const redis = this.#pickWrong(random);
    if (redis === undefined) return false;
    const name = random.pick(scenario.resources);
    if (this.#strayed.has(name)) return false;
    this.#strayed.set(name, redis);
    world.note(redis.id, 'finds a ballot that is an hour ahead', name);
    const lock = new LockKeys(settings.keyTemplate).keyOf(resourceKey('default', name));
    redis.keys.set(ballotKey(lock), String(redis.clockUs + STRAY_US), scenario.ballotMs);
    return true;
  }

  #evictBookkeeping(random: SeededRandom): boolean {
    const { redises, world } = this.cluster;
    const redis = random.pick(redises);
    world.note(redis.id, 'loses a part of its bookkeeping');
    return redis.keys.delete(random.pick([NODE_KEYS.membership, NODE_KEYS.record, NODE_KEYS.reachability]));
  }
}
