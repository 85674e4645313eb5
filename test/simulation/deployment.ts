import type { History } from '#support/history/history.js';
import type { CountLeft } from '#support/history/leaks.js';
import type { PollingChecker } from '#support/history/polling-checker.js';
import type { Hold } from '#support/history/types.js';
import type { SeededRandom } from '#support/seeded-random.js';
import type { SimProcess } from '#support/sim-process.js';
import type { World } from '#support/world.js';
import type { ServerCore } from '../../server/src/core/server-core.js';
import type { Reachable } from './connection.js';
import type { ActiveFaults } from './faults/active-faults.js';
import type { SimNetwork } from './network.js';
import type { Scenario } from './scenario.js';

/** A kind of fault, chosen in proportion to its weight. */
export interface FaultKind {
  readonly name: string;
  readonly weight: number;
  /** Injects the fault, using only this generator. Returns false if there was no target. */
  inject(random: SeededRandom): boolean;
}

/** A real server core on simulated infrastructure, in a process that can crash. */
export interface SimServer extends Reachable {
  readonly core: ServerCore | undefined;
  readonly running: boolean;
  /** Errors that would have stopped a real process. */
  readonly fatal: readonly string[];
  start(): void;
  kill(network: SimNetwork): void;
  /** Closes the store gracefully. */
  close(): void;
}

/** A condition that becomes a violation if it persists. */
export interface Problem {
  readonly guarantee: string;
  readonly what: string;
  readonly resource?: string;
}

/** The dependencies of a simulated deployment. */
export interface DeploymentParts<C extends Scenario = Scenario> {
  readonly world: World;
  readonly history: History;
  readonly network: SimNetwork;
  /** Observes the servers' store calls. */
  readonly polling: PollingChecker;
  readonly activeFaults: ActiveFaults;
  readonly random: SeededRandom;
  readonly scenario: C;
  /** Creates a process with its own clocks. */
  newProcess(name: string): SimProcess;
}

/** A simulated deployment: the servers, their store and its faults. */
export interface SimDeployment {
  readonly servers: readonly SimServer[];
  /** The store-specific faults. */
  readonly faults: readonly FaultKind[];
  /** How soon after the last fault every resource must be available (I11). */
  readonly recoveryMs: number;
  begin(): void;
  /** Called when a hold begins or may have been extended. */
  checkHold?(hold: Hold): void;
  /** For how much more true time the store keeps a lease, or grants nothing in its place. */
  keptMs?(hold: Hold): number;
  /** Whether the store still holds a lease. Omitted for stores in which a crash can briefly undo a release. */
  stands?(resource: string, token: bigint): boolean;
  /** Whether a documented limitation now allows holds to overlap for `forMs`. */
  holdsMayOverlap(resource: string, forMs: number): boolean;
  /** What has not recovered yet. */
  healthProblems(): readonly Problem[];
  /** Lists the state that remains after all clients have left. */
  leftovers(): readonly Problem[];
}

/** Returns a running server's object counts for the leak check. */
export function countsOf({ core, process }: SimServer): readonly CountLeft[] {
  if (core === undefined) return [];
  // Simulated clients all share the empty identity.
  const { sessions, leases, waiters } = core.quotas.of('');
  const quotas = { 'sessions of a quota': sessions, 'leases of a quota': leases, 'waiters of a quota': waiters };
  return Object.entries({ ...core.sizes(), ...quotas }).map(([what, count]) => ({ where: process.name, what, count }));
}
