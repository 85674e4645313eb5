import { RecordedTelemetry } from '#support/core-rig.js';
import type { PollingChecker } from '#support/history/polling-checker.js';
import type { DatabaseLink } from '#support/postgres/virtual/virtual-connection.js';
import type { VirtualDatabase } from '#support/postgres/virtual/virtual-database.js';
import type { SeededRandom } from '#support/seeded-random.js';
import type { SimProcess } from '#support/sim-process.js';
import type { World } from '#support/world.js';
import { ServerCore } from '../../server/src/core/server-core.js';
import type { CoreSettings } from '../../server/src/core/session-api.js';
import type { PostgresStore } from '../../server/src/store/postgres/postgres-store.js';
import type { SimServer } from './deployment.js';
import type { ActiveFaults } from './faults/active-faults.js';
import type { SimNetwork } from './network.js';

/** The normal message delay. */
const USUAL_MS = { least: 0.1, most: 2 };
/** The timeout of a database call. */
const DEADLINE_MS = 300;
/** The loss rate of peer messages, until the last fault. */
const LOST_HINTS = 0.1;

export interface PostgresServerParts {
  readonly world: World;
  readonly activeFaults: ActiveFaults;
  readonly process: SimProcess;
  readonly random: SeededRandom;
  readonly core: CoreSettings;
  readonly database: VirtualDatabase;
  readonly polling: PollingChecker;
}

/** The real core and PostgreSQL store, in a process that can crash. */
export class PostgresServer implements SimServer, DatabaseLink {
  core: ServerCore | undefined;
  readonly fatal: readonly string[] = [];
  /** The database cannot be reached, or its answers do not come back. */
  isCut: 'requests' | 'answers' | undefined;
  /** The longest a message may take. */
  slowestMs = USUAL_MS.most;
  #store: PostgresStore | undefined;

  constructor(private readonly parts: PostgresServerParts) {}

  get process(): SimProcess {
    return this.parts.process;
  }

  get running(): boolean {
    return this.core !== undefined;
  }

  /** Why the server cannot grant, or does not hear the others. */
  get problem(): string | undefined {
    if (this.#store === undefined) return 'it is not running';
    return this.#store.nodes.blockingReason() ?? this.#store.messagingFault;
  }

  start(): void {
    const { polling, core, database, process, random, world } = this.parts;
    world.note(process.name, 'starts');
    const store = database.openStore(this, { random, callDeadlineMs: DEADLINE_MS, maxTtlMs: core.limits.maxTtlMs });
    this.#store = store;
    this.core = new ServerCore(
      { ...core, serverId: process.runId },
      {
        store: polling.begins(process.name, store, process.runId),
        clock: process,
        random,
        telemetry: new RecordedTelemetry(),
      },
    );
  }

  close(): void {
    void this.#store?.close();
  }

  kill(network: SimNetwork): void {
    this.core = undefined;
    this.#store = undefined;
    this.process.kill();
    network.serverDied(this);
  }

  delayMs(kind: 'request' | 'answer' | 'hint'): number | undefined {
    const { activeFaults, random } = this.parts;
    if (kind === 'request' ? this.isCut === 'requests' : this.isCut !== undefined) return undefined;
    if (kind === 'hint' && random.chance(LOST_HINTS) && !activeFaults.over) return undefined;
    return random.between(USUAL_MS.least, this.slowestMs);
  }
}
