import { RecordedTelemetry } from '#support/core-rig.js';
import type { PollingChecker } from '#support/history/polling-checker.js';
import type { ModelDatabase } from '#support/postgres/model-database.js';
import { type DatabaseLink, ModelPostgresStore } from '#support/postgres/model-postgres-store.js';
import type { SeededRandom } from '#support/seeded-random.js';
import type { SimProcess } from '#support/sim-process.js';
import type { World } from '#support/world.js';
import { ServerCore } from '../../server/src/core/server-core.js';
import type { CoreSettings } from '../../server/src/core/session-api.js';
import type { SimServer } from './deployment.js';
import type { ActiveFaults } from './faults/active-faults.js';
import type { SimNetwork } from './network.js';

/** The normal message delay. */
const USUAL_MS = { least: 0.1, most: 2 };
/** The timeout of a database call. */
const DEADLINE_MS = 300;
/** A grant that reaches the database later than this has no effect. No other call is slow enough to be refused. */
const LATE_MS = 100;
/** The loss rate of peer messages, until the last fault. */
const LOST_HINTS = 0.1;

export interface PostgresServerParts {
  readonly world: World;
  readonly activeFaults: ActiveFaults;
  readonly process: SimProcess;
  readonly random: SeededRandom;
  readonly core: CoreSettings;
  readonly database: ModelDatabase;
  readonly polling: PollingChecker;
  readonly neighbours: () => readonly PostgresServer[];
}

/** The real core on a model of PostgreSQL, in a process that can crash. */
export class PostgresServer implements SimServer {
  core: ServerCore | undefined;
  readonly fatal: readonly string[] = [];
  /** The database cannot be reached, or its answers do not come back. */
  isCut: 'requests' | 'answers' | undefined;
  /** The longest a message may take. */
  slowestMs = USUAL_MS.most;
  #store: ModelPostgresStore | undefined;
  #answerDelayMs = 0;

  constructor(private readonly parts: PostgresServerParts) {}

  get process(): SimProcess {
    return this.parts.process;
  }

  get running(): boolean {
    return this.core !== undefined;
  }

  start(): void {
    const { polling, core, database, process, random, world } = this.parts;
    world.note(process.name, 'starts');
    const store = new ModelPostgresStore(process.name, database, this.#link());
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

  /** Delays the answer to the call that the database is running, if it is this server's. */
  delayAnswer(byMs: number): void {
    this.#answerDelayMs = byMs;
  }

  #link(): DatabaseLink {
    const { neighbours, process, random, world } = this.parts;
    const { generation } = process;
    const later = (): number => world.nowMs + random.between(USUAL_MS.least, this.slowestMs);
    return {
      call: (run, lost, grants) => {
        const sentMs = world.nowMs;
        let isOpen = true;
        const settle = (notify: () => void): void => {
          if (isOpen) notify();
          isOpen = false;
        };
        process.schedule(sentMs + DEADLINE_MS, undefined, () => settle(lost), generation);
        if (this.isCut === 'requests') return;
        world.at(later(), () => {
          if (grants && world.nowMs > sentMs + LATE_MS) return;
          this.#answerDelayMs = 0;
          const received = run();
          if (this.isCut !== undefined) return;
          process.schedule(later() + this.#answerDelayMs, undefined, () => settle(received), generation);
        });
      },
      announce: (notify) => {
        for (const other of neighbours()) {
          const store = other.#store;
          if (other === this || store === undefined || (random.chance(LOST_HINTS) && !this.parts.activeFaults.over))
            continue;
          other.process.schedule(later(), undefined, () => store.listener !== undefined && notify(store.listener));
        }
      },
    };
  }
}
