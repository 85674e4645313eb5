import type { SeededRandom } from '#support/seeded-random.js';
import type { World } from '#support/world.js';
import type { FaultKind } from '../deployment.js';
import type { EmbeddedServer } from '../embedded-server.js';
import type { SimNetwork } from '../network.js';
import type { Scenario } from '../scenario.js';
import type { LogMoment } from '../slow-log.js';
import type { ActiveFaults } from './active-faults.js';

/** How far behind a clock may be after a reboot. */
const BEHIND_MS = [2_000, 3_600_000, 86_400_000];
const MOMENTS: readonly LogMoment[] = ['begun', 'written', 'acknowledged'];

export interface DiskFaultsParts {
  readonly scenario: Scenario;
  readonly network: SimNetwork;
  readonly server: EmbeddedServer;
  readonly activeFaults: ActiveFaults;
  readonly world: World;
}

/** Injects crashes and disk faults into an embedded server. */
export class DiskFaults {
  readonly kinds: readonly FaultKind[] = [
    { name: 'crashInCommit', weight: 10, inject: (random) => this.#crashInCommit(random) },
    { name: 'comeUpBehind', weight: 6, inject: (random) => this.#comeUpBehind(random) },
    { name: 'slowDisk', weight: 5, inject: (random) => this.#slowDisk(random) },
  ];

  constructor(private readonly parts: DiskFaultsParts) {}

  /** The process dies right after one of the next commits has begun, reached the disk, or been acknowledged. */
  #crashInCommit(random: SeededRandom): boolean {
    const { scenario, network, server, activeFaults } = this.parts;
    const downMs = random.chance(0.7) ? random.between(0, 50) : random.between(0, 2 * scenario.maxTtlMs);
    if (!server.running || server.process.paused) return false;
    server.crashAt(random.pick(MOMENTS), () => {
      if (!server.running) return;
      activeFaults.end(`${server.process.name} is stalled`);
      activeFaults.during(
        `${server.process.name} is down`,
        downMs,
        () => server.kill(network),
        () => server.start(),
      );
    });
    return true;
  }

  /** Reboots the machine with its wall clock behind. */
  #comeUpBehind(random: SeededRandom): boolean {
    const { network, server, activeFaults } = this.parts;
    const { process } = server;
    const behindMs = random.pick(BEHIND_MS) * random.unit();
    const downMs = random.between(0, 50);
    if (!server.running || process.paused) return false;
    return activeFaults.during(
      `${process.name} is down, and its clock behind`,
      downMs,
      () => {
        server.kill(network);
        process.stepWall(-behindMs);
      },
      () => server.start(),
    );
  }

  #slowDisk(random: SeededRandom): boolean {
    const { server, activeFaults } = this.parts;
    const { slowShare, slowestMs } = server;
    return activeFaults.during(
      'the disk is slow',
      random.between(50, 1_000),
      () => {
        server.slowShare = random.between(0.2, 1);
        server.slowestMs = random.between(10, 300);
      },
      () => {
        server.slowShare = slowShare;
        server.slowestMs = slowestMs;
      },
    );
  }
}
