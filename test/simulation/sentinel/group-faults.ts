import type { ModelGroup, ModelSentinel } from '#support/redlock/model-group.js';
import type { ModelRedis } from '#support/redlock/model-redis.js';
import { NODE_KEYS } from '#support/redlock/node-keys.js';
import type { SeededRandom } from '#support/seeded-random.js';
import type { DeploymentParts, FaultKind } from '../deployment.js';
import { LONGER } from '../redlock/redlock-scenario.js';
import type { Scenario } from '../scenario.js';
import type { GroupServer, Peer, Route } from './group-server.js';

/** The longest delay of a step of a failover. */
const LONGEST_MS = 6_000;
/** Leaves time for leases to be granted before the first pause. */
const FIRST_CHANGE_MS = 500;
/** Longer than any run. */
const FOR_EVER_MS = 1e9;

/** The configuration that a seed selects for Redis with Sentinel. */
export interface SentinelScenario extends Scenario {
  readonly sentinels: number;
  readonly confirmedMs: number;
  readonly clockLagMs: number;
  /** The last server grants much longer leases than the others. */
  readonly isMixed: boolean;
  /** The start delay of the last server. */
  readonly lastStartsMs: number;
  /** A change of the group runs its course before the next begins. Otherwise few pauses would ever end. */
  readonly isOrderly: boolean;
}

export interface GroupCluster extends DeploymentParts<SentinelScenario> {
  readonly group: ModelGroup;
  readonly servers: readonly GroupServer[];
  /** The pause after a failover. */
  readonly pauseMs: number;
}

/** Returns a delay up to `mostMs`. Every order of magnitude is equally likely. */
function anyScale(random: SeededRandom, mostMs: number): number {
  return mostMs ** random.unit();
}

/** Injects failovers, loss of data, and network faults between servers and the group. */
export class GroupFaults {
  readonly kinds: readonly FaultKind[] = [
    { name: 'cutGroup', weight: 6, inject: (random) => this.#impair(random, { isCut: true }) },
    { name: 'slowGroup', weight: 6, inject: (random) => this.#slow(random) },
    { name: 'stallReplica', weight: 3, inject: (random) => this.#mayChange() && this.#stallReplica(random) },
    { name: 'failOver', weight: 2, inject: (random) => this.#mayChange() && this.#failOver(random) },
    { name: 'split', weight: 2, inject: (random) => this.#mayChange() && this.#split(random) },
    { name: 'failBack', weight: 1, inject: (random) => this.#mayChange() && this.#failBack(random) },
    { name: 'forgetFailover', weight: 1, inject: (random) => this.#mayChange() && this.#forgetFailover(random) },
    { name: 'restartSentinel', weight: 1, inject: (random) => this.#restartSentinel(random) },
    {
      name: 'restartPrimary',
      weight: 0.5,
      inject: (random) => this.#mayChange() && this.#restart(random, this.cluster.group.primary),
    },
  ];
  /** The redises that are stopped. */
  readonly #stopped = new Set<ModelRedis>();
  /** When the last planned step of a change is due. */
  #busyUntilMs = 0;
  /** The servers that are split off, whose routes no other fault may heal. */
  readonly #splitOff = new Set<GroupServer>();

  constructor(private readonly cluster: GroupCluster) {}

  /** Repairs the group when the faults end. The calm periods before that do not, so that failovers can overlap. */
  begin(): void {
    const { activeFaults, group, servers } = this.cluster;
    const end = (): void => {
      if (!activeFaults.over) {
        this.begin();
        return;
      }
      for (const redis of this.#stopped) this.#start(redis, 'kept');
      for (const redis of group.redises) group.follow(redis);
      for (const sentinel of group.sentinels) {
        if (sentinel.primary !== group.primary) sentinel.restart(group.epoch, group.primary);
      }
      group.announce();
      for (const server of servers) for (const peer of this.#peers) server.route(peer, {});
    };
    activeFaults.during('the group may be in disorder', FOR_EVER_MS, () => undefined, end);
  }

  get #peers(): readonly Peer[] {
    return [...this.cluster.group.redises, ...this.cluster.group.sentinels];
  }

  #later(delayMs: number, action: () => void): void {
    const { activeFaults, world } = this.cluster;
    this.#busyUntilMs = Math.max(this.#busyUntilMs, world.nowMs + delayMs);
    world.after(delayMs, () => activeFaults.over || action());
  }

  #mayChange(): boolean {
    const { scenario, world } = this.cluster;
    return world.nowMs >= Math.max(FIRST_CHANGE_MS, scenario.isOrderly ? this.#busyUntilMs : 0);
  }

  #slow(random: SeededRandom): boolean {
    const delayMs = anyScale(random, LONGEST_MS);
    return this.#impair(random, random.pick([{ requestMs: delayMs }, { replyMs: delayMs }]));
  }

  #impair(random: SeededRandom, route: Route): boolean {
    const { activeFaults, servers } = this.cluster;
    const server = random.pick(servers);
    const peers = this.#peers.filter(() => random.chance(0.5));
    const set = (to: Route) => (): void => {
      if (!this.#splitOff.has(server)) for (const peer of peers) server.route(peer, to);
    };
    const what = `${server.process.name} has ${JSON.stringify(route)} to part of the group`;
    return activeFaults.during(what, anyScale(random, 2_000), set(route), set({}));
  }

  #stallReplica(random: SeededRandom): boolean {
    const { group, world } = this.cluster;
    const redis = random.pick(group.redises);
    world.note('world', `${redis.address} stops replicating`);
    group.stall(redis);
    this.#later(anyScale(random, LONGEST_MS), () => group.follow(redis));
    return true;
  }

  /** Stops each replica at another point of the latest writes, and then fails over. The old primary may be killed. */
  #failOver(random: SeededRandom): boolean {
    const { group } = this.cluster;
    const afterMs = anyScale(random, 500);
    for (const redis of group.redises) this.#later(random.between(0, 1.2 * afterMs), () => group.stall(redis));
    this.#later(afterMs, () => {
      if (random.chance(0.3)) this.#restart(random, group.primary);
      this.#switch(random, this.#successor(random), group.sentinels);
    });
    return true;
  }

  /** Fails over while one server reaches only the old primary and a minority of Sentinels, which learn nothing. */
  #split(random: SeededRandom): boolean {
    const { group, servers, world } = this.cluster;
    const [server, old] = [random.pick(servers), group.primary];
    const minority = Math.floor(group.sentinels.length / 2);
    const informed = group.sentinels.slice(minority);
    const isBeyond = (peer: Peer): boolean =>
      peer !== old && !group.sentinels.slice(0, minority).some((each) => each === peer);
    // The other servers may still reach this side.
    const parted = random.chance(0.7) ? servers : [server];
    const cut = (isCut: boolean): void => {
      for (const each of parted) {
        for (const peer of this.#peers) if (isBeyond(peer) === (each === server)) each.route(peer, { isCut });
        if (isCut) this.#splitOff.add(each);
        else this.#splitOff.delete(each);
      }
    };
    world.note('world', `${server.process.name} is split off with ${old.address}`);
    cut(true);
    group.stallReplicasOf(old);
    const forMs = random.between(0, LONGEST_MS);
    this.#later(anyScale(random, 300), () => this.#switch(random, this.#successor(random), informed, forMs));
    this.#later(forMs, () => {
      cut(false);
      group.announce();
    });
    return true;
  }

  /**
   * Fails over, and after about a pause back to the old primary, which was never demoted. Delayed calls may reach it in
   * between, and servers may restart, so that they know nothing of the other primary.
   */
  #failBack(random: SeededRandom): boolean {
    const { activeFaults, group, network, pauseMs, servers } = this.cluster;
    const [server, old] = [random.pick(servers), group.primary];
    const backMs = pauseMs + random.between(0, 800);
    server.route(old, { requestMs: random.pick([1, backMs]) });
    this.#later(random.between(0, 50), () =>
      this.#switch(random, this.#successor(random), group.sentinels, backMs + 50),
    );
    this.#later(backMs, () => {
      server.route(old, {});
      this.#switch(random, old, group.sentinels);
    });
    for (const each of servers.filter(() => random.chance(0.7))) {
      this.#later(backMs + anyScale(random, 100) + 20, () => {
        if (!each.running) return;
        activeFaults.end(`${each.process.name} is stalled`);
        each.kill(network);
        each.start();
      });
    }
    return true;
  }

  /** Restarts a Sentinel with its file, or from a template that names any Redis. */
  #restartSentinel(random: SeededRandom): boolean {
    const { group, scenario, world } = this.cluster;
    // The cluster must not be declared new on two primaries.
    if (world.nowMs < FIRST_CHANGE_MS) return false;
    const sentinel = random.pick(group.sentinels);
    if (!scenario.isMixed && random.chance(0.5)) sentinel.restart(0, random.pick(group.redises));
    else sentinel.restart();
    world.note('world', `${sentinel.id} restarts, and names ${sentinel.primary.address} in epoch ${sentinel.epoch}`);
    this.#later(anyScale(random, 2_000), () => sentinel.restart(group.epoch, group.primary));
    return true;
  }

  /**
   * Fails over while one server is cut off from the Sentinels. Those then restart with the old term, just after the
   * failover or after its pause, and may keep changing sides. Each server hears them only while they name its primary.
   */
  #forgetFailover(random: SeededRandom): boolean {
    const { group, pauseMs, scenario, servers, world } = this.cluster;
    const [stray, old, to] = [random.pick(servers), { ...group }, this.#successor(random)];
    if (!this.#knowsGreatestTtl(to) || !this.#knowsGreatestTtl(old.primary)) return false;
    group.promote(to);
    const next = { ...group };
    const majority = group.sentinels.slice(random.pick([0, group.sentinels.length >> 1]));
    const name = (side: typeof old): void => {
      world.note('world', `most Sentinels restart, and name ${side.primary.address} in epoch ${side.epoch}`);
      for (const sentinel of majority) sentinel.restart(side.epoch, side.primary);
      for (const server of servers) {
        this.#splitOff.add(server);
        for (const sentinel of majority) server.route(sentinel, { isRefused: (server === stray) !== (side === old) });
      }
    };
    const turnMs = random.pick([random.between(0.3, 1.2) * scenario.confirmedMs, pauseMs + random.between(0, 800)]);
    const turns = 2 * random.pick([1, Math.ceil(pauseMs / turnMs)]);
    for (let turn = 0; turn < turns; turn += 1) this.#later(turn * turnMs, () => name(turn % 2 === 0 ? next : old));
    this.#later(turns * turnMs, () => {
      this.#splitOff.clear();
      for (const server of servers) for (const peer of this.#peers) server.route(peer, {});
      for (const redis of group.redises) group.follow(redis);
      group.announce();
    });
    return true;
  }

  #successor(random: SeededRandom): ModelRedis {
    const { group } = this.cluster;
    return random.pick(group.redises.filter((redis) => redis !== group.primary));
  }

  /** Promotes a Redis. The Sentinels learn of that one by one, and the other Redises follow the new primary later. */
  #switch(random: SeededRandom, to: ModelRedis, sentinels: readonly ModelSentinel[], followMs?: number): void {
    const { group, world } = this.cluster;
    if (!this.#knowsGreatestTtl(to)) return;
    group.promote(to);
    const { epoch } = group;
    world.note('world', `${to.address} is the primary of epoch ${epoch}`);
    random.pick(sentinels).lead(epoch, to);
    for (const sentinel of sentinels) {
      const learnsMs = anyScale(random, random.pick([20, 20, 2_000]));
      this.#later(learnsMs, () => sentinel.learn(epoch, to));
      this.#later(learnsMs + anyScale(random, 2_000), () => sentinel.refresh());
    }
    for (const redis of group.redises) this.#later(followMs ?? anyScale(random, LONGEST_MS), () => group.follow(redis));
  }

  /** Keeps the assumption that the greatest maximum TTL has reached a new primary. */
  #knowsGreatestTtl(redis: ModelRedis): boolean {
    const { group, scenario } = this.cluster;
    group.stall(redis);
    const ttls = redis.keys.stored(NODE_KEYS.serverTtls);
    return !scenario.isMixed || (ttls instanceof Map && ttls.has(String(LONGER * scenario.maxTtlMs)));
  }

  /** Kills a Redis, which returns with all its data or none. Its replicas may then copy the empty data. */
  #restart(random: SeededRandom, redis: ModelRedis): boolean {
    const { group, scenario, world } = this.cluster;
    if (this.#stopped.has(redis)) return false;
    world.note('world', `${redis.address} is killed`);
    group.stallReplicasOf(redis);
    redis.stop();
    this.#stopped.add(redis);
    const data = scenario.isMixed || random.chance(0.5) ? 'kept' : 'empty';
    const downMs = anyScale(random, 2_000);
    this.#later(downMs, () => this.#start(redis, data));
    for (const sentinel of group.sentinels) this.#later(downMs + anyScale(random, 500), () => sentinel.refresh());
    for (const other of group.redises) this.#later(downMs + anyScale(random, LONGEST_MS), () => group.follow(other));
    return true;
  }

  #start(redis: ModelRedis, data: 'kept' | 'empty'): void {
    this.cluster.world.note('world', `${redis.address} starts, ${data}`);
    this.#stopped.delete(redis);
    redis.start(data);
  }
}
