import type { ModelRedis } from '#support/redlock/model-redis.js';
import { NODE_KEYS } from '#support/redlock/node-keys.js';
import type { SeededRandom } from '#support/seeded-random.js';
import { resourceKey } from '../../../server/src/core/names.js';
import { quarantineMs } from '../../../server/src/store/redlock/coordinator/settings.js';
import type { FaultKind } from '../deployment.js';
import type { Cluster } from './link-faults.js';
import type { RedlockServer } from './redlock-server.js';

/** The end of a quarantine, in which a second wipe may fall between two polls. */
const LAST_OF_A_WAIT_MS = 1_000;

/** Injects faults into Redis processes. */
export class NodeFaults {
  readonly kinds: readonly FaultKind[] = [
    { name: 'restartRedis', weight: 9, inject: (random) => this.#restartRedis(random) },
    { name: 'wipeRedis', weight: 3, inject: (random) => this.#wipeRedis(random) },
    { name: 'wipeInTurn', weight: 2, inject: (random) => this.#wipeInTurn(random) },
    { name: 'wipeTwice', weight: 2, inject: (random) => this.#wipeTwice(random) },
    { name: 'leap', weight: 1, inject: (random) => this.#leapOnce(random) },
    { name: 'leapLater', weight: 2, inject: (random) => this.#leapLater(random) },
    { name: 'pauseRedis', weight: 6, inject: (random) => this.#pauseRedis(random) },
    { name: 'outOfMemory', weight: 3, inject: (random) => this.#outOfMemory(random) },
    { name: 'failing', weight: 3, inject: (random) => this.#failing(random) },
    { name: 'otherHistory', weight: 2, inject: (random) => this.#otherHistory(random) },
    { name: 'resetNode', weight: 2, inject: (random) => this.#resetNode(random) },
    { name: 'forgetLocks', weight: 1, inject: (random) => this.#forgetLocks(random) },
  ];

  constructor(private readonly cluster: Cluster) {}

  #restartRedis(random: SeededRandom): boolean {
    const { maxTtlMs } = this.cluster.scenario;
    const redis = random.pick(this.cluster.redises);
    const memory = random.chance(0.7) ? 'empty' : 'kept';
    const forMs = random.chance(0.5) ? random.between(0, 50) : random.between(50, 2 * maxTtlMs);
    return this.#restart(redis, memory, forMs);
  }

  #restart(redis: ModelRedis, memory: 'empty' | 'kept', forMs: number): boolean {
    const { activeFaults, world } = this.cluster;
    return activeFaults.during(
      `${redis.id} is down`,
      forMs,
      () => {
        activeFaults.end(`${redis.id} is stalled`);
        redis.stop();
      },
      () => {
        world.note(redis.id, `starts, memory ${memory}`);
        redis.start(memory);
      },
    );
  }

  #wipeRedis(random: SeededRandom): boolean {
    this.#wipe(random.pick(this.cluster.redises));
    return true;
  }

  #wipe(redis: ModelRedis): void {
    this.cluster.world.note(redis.id, 'is flushed');
    redis.wipe();
  }

  /** Wipes nodes one after another, either quickly or as each quarantine ends. */
  #wipeInTurn(random: SeededRandom): boolean {
    const { scenario, redises, settings, activeFaults, world } = this.cluster;
    const isRestart = random.chance(0.5);
    const pauseMs = random.chance(0.5) ? random.between(10, 500) : quarantineMs(settings, scenario.maxTtlMs) + 100;
    const order = random.shuffled(redises).slice(0, Math.ceil(random.unit() * redises.length));
    let next = 0;
    let going = true;
    const inject = (): void => {
      const redis = order[next];
      if (!going || redis === undefined) return;
      next += 1;
      if (isRestart) this.#restart(redis, 'empty', random.between(0, 50));
      else this.#wipe(redis);
      world.after(pauseMs * random.between(0.9, 1.3), inject);
    };
    return activeFaults.during('nodes lose their memory in turn', 1.3 * order.length * pauseMs + 1, inject, () => {
      going = false;
    });
  }

  /** Wipes a node again shortly before its quarantine ends. */
  #wipeTwice(random: SeededRandom): boolean {
    const { scenario, redises, settings, activeFaults, world } = this.cluster;
    const redis = random.pick(redises);
    const againMs = quarantineMs(settings, scenario.maxTtlMs) - random.between(0, LAST_OF_A_WAIT_MS);
    this.#wipe(redis);
    world.after(againMs, () => {
      if (!activeFaults.over) this.#wipe(redis);
    });
    return true;
  }

  #leapOnce(random: SeededRandom): boolean {
    return this.#leap(random.pick(this.cluster.redises));
  }

  /**
   * Jumps a clock forward and back unnoticed, which expires every volatile key. Skips nodes without a cluster record:
   * they would lose locks without losing a vote, which Holdfast does not tolerate.
   */
  #leap(redis: ModelRedis): boolean {
    if (!redis.keys.has(NODE_KEYS.record)) return false;
    this.cluster.world.note(redis.id, 'has its clock leap far ahead and back');
    for (const key of redis.keys.keys()) if (redis.keys.expiresInMs(key) >= 0) redis.keys.delete(key);
    redis.forgotMs = this.cluster.world.nowMs;
    redis.witness?.forgot();
    return true;
  }

  /** Hides a node from one server while it regains its vote and loses it again. */
  #leapLater(random: SeededRandom): boolean {
    const { scenario, redises, servers, settings, activeFaults, world } = this.cluster;
    const redis = random.pick(redises);
    const node = redises.indexOf(redis);
    const server = random.pick(servers);
    const waitMs = quarantineMs(settings, scenario.maxTtlMs);
    const leapMs = waitMs + random.between(100, 400);
    this.#wipe(redis);
    const hiddenMs = waitMs - random.between(50, 300);
    world.after(hiddenMs, () => {
      if (!activeFaults.over) this.#hide(node, server, leapMs + 1 - hiddenMs);
    });
    world.after(leapMs, () => {
      if (!activeFaults.over) this.#leap(redis);
    });
    return true;
  }

  #hide(node: number, server: RedlockServer, forMs: number): void {
    const { redises, activeFaults } = this.cluster;
    activeFaults.during(
      `${server.process.name} | ${redises[node]?.id} (both)`,
      forMs,
      () => server.cut(node, 'both'),
      () => {
        server.heal(node);
        server.disconnect(node);
      },
    );
  }

  #pauseRedis(random: SeededRandom): boolean {
    const { scenario, redises, activeFaults } = this.cluster;
    const redis = random.pick(redises);
    if (activeFaults.has(`${redis.id} is down`)) return false;
    return activeFaults.during(
      `${redis.id} is stalled`,
      random.chance(0.4) ? random.between(5, 100) : random.between(10, 3 * scenario.maxTtlMs),
      () => redis.pause(),
      () => redis.resume(),
    );
  }

  #outOfMemory(random: SeededRandom): boolean {
    const { redises, activeFaults } = this.cluster;
    const redis = random.pick(redises);
    return activeFaults.during(
      `${redis.id} is out of memory`,
      random.between(20, 1_500),
      () => {
        redis.outOfMemory = true;
      },
      () => {
        redis.outOfMemory = false;
      },
    );
  }

  #failing(random: SeededRandom): boolean {
    const { redises, activeFaults } = this.cluster;
    const redis = random.pick(redises);
    const kind = random.pick(['cannot_persist', 'read_only', 'error'] as const);
    return activeFaults.during(
      `${redis.id} fails (${kind})`,
      random.between(20, 1_500),
      () => {
        redis.failing = { kind, message: 'fails for a while' };
      },
      () => {
        redis.failing = undefined;
      },
    );
  }

  /** Changes the replication id, by a promotion (which needs a quarantine) or a first replica. */
  #otherHistory(random: SeededRandom): boolean {
    const { redises, world } = this.cluster;
    const redis = random.pick(redises);
    world.note(redis.id, 'has a new replication id');
    if (random.chance(0.5)) redis.promote();
    world.after(random.between(0, 1_000), () => redis.recheck());
    return true;
  }

  /** Runs the admin reset, which clears a node's ballots and keeps its locks. */
  #resetNode(random: SeededRandom): boolean {
    const { redises, servers, world } = this.cluster;
    const { id } = random.pick(redises);
    const { process, store } = random.pick(servers);
    if (store === undefined) return false;
    world.note(id, 'is reset by an operator');
    // A paused server runs the command when it resumes, so that its timestamps are consistent.
    process.take(undefined, () => void store.nodes.reset(id));
    return true;
  }

  /** Runs the admin command that deletes locks outlasting any possible lease. */
  #forgetLocks(random: SeededRandom): boolean {
    const { scenario, servers, world } = this.cluster;
    const name = random.pick(scenario.resources);
    const { process, store } = random.pick(servers);
    if (store === undefined) return false;
    world.note('operator', `forgets locks of ${name} that have no end`, name);
    process.take(undefined, () => void store.nodes.forget(resourceKey('default', name), false));
    return true;
  }
}
