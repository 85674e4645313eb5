import type { History } from '#support/history/history.js';
import type { SeededRandom } from '#support/seeded-random.js';
import type { SimProcess } from '#support/sim-process.js';
import type { World } from '#support/world.js';
import type { FaultKind, SimServer } from '../deployment.js';
import type { SimNetwork } from '../network.js';
import type { SimClient, Workload } from '../sim-client.js';
import type { ActiveFaults } from './active-faults.js';

/** The longest life of any lock, as a multiple of the smallest maximum TTL among the servers. */
export const MAX_LOCK_LIFE_TTLS = 4.2;

/** The targets of store-independent faults. */
export interface FaultTargets {
  readonly world: World;
  readonly history: History;
  readonly network: SimNetwork;
  readonly activeFaults: ActiveFaults;
  readonly servers: readonly SimServer[];
  readonly clients: SimClient[];
  readonly maxTtlMs: number;
  newClient(work: Workload): SimClient;
}

/** Pauses, suspends, drains and kills client and server processes. */
export class ProcessFaults {
  readonly kinds: readonly FaultKind[] = [
    { name: 'pauseClient', weight: 10, inject: (random) => this.#pauseClient(random, 'stop') },
    { name: 'sleepClient', weight: 4, inject: (random) => this.#pauseClient(random, 'sleep') },
    { name: 'killClient', weight: 5, inject: (random) => this.#killClient(random) },
    { name: 'pauseServer', weight: 9, inject: (random) => this.#pauseServer(random, 'stop') },
    { name: 'sleepServer', weight: 3, inject: (random) => this.#pauseServer(random, 'sleep') },
    { name: 'killServer', weight: 6, inject: (random) => this.#killServer(random) },
    { name: 'drainServer', weight: 4, inject: (random) => this.#drainServer(random) },
  ];
  readonly #pausedSince = new Map<SimProcess, number>();

  constructor(private readonly company: FaultTargets) {}

  #pauseClient(random: SeededRandom, how: 'stop' | 'sleep'): boolean {
    const { clients, maxTtlMs } = this.company;
    const { process } = random.pick(clients);
    const forMs = random.chance(0.4) ? random.between(5, 0.5 * maxTtlMs) : random.between(20, 2 * maxTtlMs);
    return this.#pause(process, forMs, how);
  }

  #killClient(random: SeededRandom): boolean {
    const { clients, history, network, newClient, activeFaults } = this.company;
    const [victim] = clients.splice(Math.floor(random.unit() * clients.length), 1);
    if (victim === undefined) return false;
    activeFaults.end(standsStill(victim.process));
    victim.process.kill();
    history.died(victim.process);
    network.clientDied(victim.process);
    // Replace the client, so that the workload stays the same.
    clients.push(newClient(victim.work));
    return true;
  }

  #pauseServer(random: SeededRandom, how: 'stop' | 'sleep'): boolean {
    const { maxTtlMs, servers } = this.company;
    const { process } = random.pick(servers);
    const forMs = random.chance(0.5) ? random.between(10, 200) : random.between(200, 2 * maxTtlMs);
    return this.#pause(process, forMs, how);
  }

  #killServer(random: SeededRandom): boolean {
    const { network, servers, maxTtlMs, activeFaults } = this.company;
    const server = random.pick(servers);
    const forMs = random.chance(0.5) ? random.between(0, 100) : random.between(0, 2 * maxTtlMs);
    return this.#down(server, forMs, () => {
      activeFaults.end(standsStill(server.process));
      server.kill(network);
    });
  }

  /** As on SIGTERM: clients are asked to move, then the streams end, then the process. */
  #drainServer(random: SeededRandom): boolean {
    const { network, servers, world } = this.company;
    const server = random.pick(servers);
    const drainMs = random.between(50, 1_000);
    const downMs = random.between(0, 500);
    const { core, process } = server;
    if (core === undefined || process.paused) return false;
    world.note(process.name, 'drains');
    core.drain(drainMs);
    process.after(drainMs, () => {
      core.endStreams();
      server.close();
      process.after(random.between(1, 200), () => {
        this.#down(server, downMs, () => server.kill(network));
      });
    });
    return true;
  }

  #down(server: SimServer, forMs: number, begin: () => void): boolean {
    if (!server.running) return false;
    return this.company.activeFaults.during(`${server.process.name} is down`, forMs, begin, () => server.start());
  }

  #pause(process: SimProcess, forMs: number, how: 'stop' | 'sleep'): boolean {
    const { history, maxTtlMs, activeFaults, world } = this.company;
    // A wall clock that was set back would hide the length of the suspend.
    const isSetBack = world.nowMs < process.setBackMs + MAX_LOCK_LIFE_TTLS * maxTtlMs;
    if (how === 'sleep' && isSetBack) return false;
    return activeFaults.during(
      standsStill(process),
      forMs,
      () => {
        this.#pausedSince.set(process, world.nowMs);
        process.pause(how);
      },
      () => {
        history.wasPaused(process, world.nowMs - (this.#pausedSince.get(process) ?? world.nowMs));
        if (process.paused) process.resume();
      },
    );
  }
}

function standsStill(process: SimProcess): string {
  return `${process.name} is stalled`;
}
