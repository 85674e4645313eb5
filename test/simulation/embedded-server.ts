import { RecordedTelemetry } from '#support/core-rig.js';
import type { PollingChecker } from '#support/history/polling-checker.js';
import { MemoryDisk } from '#support/memory-log.js';
import type { SeededRandom } from '#support/seeded-random.js';
import type { SimProcess } from '#support/sim-process.js';
import type { World } from '#support/world.js';
import { ServerCore } from '../../server/src/core/server-core.js';
import type { CoreSettings } from '../../server/src/core/session-api.js';
import { EmbeddedStore } from '../../server/src/store/embedded/embedded-store.js';
import type { SimServer } from './deployment.js';
import type { SimNetwork } from './network.js';
import { type LogMoment, SlowLog } from './slow-log.js';

/** The real core and embedded store on a simulated disk, in a process that can crash. */
export class EmbeddedServer implements SimServer {
  core: ServerCore | undefined;
  readonly earliestWallMs: number[] = [];
  readonly fatal: readonly string[] = [];
  /** The longest duration of a slow commit. */
  slowestMs = 120;
  /** The fraction of commits that are slow. */
  slowShare = 0.05;
  /** The fraction of starts with `--defer-flush`. */
  deferringShare = 0;
  readonly #disk = new MemoryDisk();
  #store: EmbeddedStore | undefined;
  #crash: { readonly moment: LogMoment; readonly run: () => void } | undefined;

  constructor(
    private readonly world: World,
    readonly process: SimProcess,
    private readonly random: SeededRandom,
    private readonly settings: CoreSettings,
    private readonly polling: PollingChecker,
  ) {}

  get running(): boolean {
    return this.core !== undefined;
  }

  start(): void {
    const { process, random, settings } = this;
    const defersFlush = this.deferringShare > 0 && random.chance(this.deferringShare);
    this.world.note(process.name, defersFlush ? 'starts with --defer-flush' : 'starts');
    const { generation } = process;
    const log = new SlowLog(this.#disk, {
      after: (delayMs, callback) => void process.after(delayMs, callback),
      delayMs: () => (random.chance(this.slowShare) ? random.between(5, this.slowestMs) : random.between(0.2, 2)),
      reached: (moment) => {
        if (process.generation === generation) this.#reached(moment);
      },
    });
    const start = this.earliestWallMs.push(Infinity) - 1;
    const wallMs = (): number => {
      const time = process.wallMs();
      this.earliestWallMs[start] = Math.min(this.earliestWallMs[start] ?? Infinity, time);
      return time;
    };
    const store = new EmbeddedStore({
      clock: { nowMs: () => process.nowMs(), after: process.after.bind(process), wallMs },
      log,
      defersFlush,
      clockRateDrift: settings.clockRateDrift,
      clockMarginMs: settings.clockMarginMs,
      onFailure: (error) => {
        throw error;
      },
    });
    this.#store = store;
    const asked = this.polling.begins(process.name, store);
    this.core = new ServerCore(settings, { store: asked, clock: process, random, telemetry: new RecordedTelemetry() });
  }

  close(): void {
    void this.#store?.close();
  }

  kill(network: SimNetwork): void {
    this.core = undefined;
    this.#store = undefined;
    this.#crash = undefined;
    this.process.kill();
    network.serverDied(this);
  }

  /** Runs a callback right after a commit next reaches this stage. */
  crashAt(moment: LogMoment, run: () => void): void {
    this.#crash = { moment, run };
  }

  #reached(moment: LogMoment): void {
    const crash = this.#crash;
    if (crash?.moment !== moment) return;
    this.#crash = undefined;
    this.world.note(this.process.name, `has ${moment} a commit`);
    this.world.at(this.world.nowMs, crash.run);
  }
}
