import { type WatchRequest, WatchResponse } from '@holdfast/protocol';
import type { History } from '#support/history/history.js';
import type { Seen } from '#support/history/watch-order.js';
import type { SeededRandom } from '#support/seeded-random.js';
import type { SimProcess } from '#support/sim-process.js';
import { UnavailableError } from '../../client/src/errors.js';
import type { Connected } from '../../client/src/transport/server-connection.js';
import { type NameHolder, type NameState, NameWatchState } from '../../client/src/watching/name-watch-state.js';
import { watchFor } from '../../client/src/watching/watch-call.js';
import { WatchStream } from '../../server/src/handlers/watch/watch-stream.js';
import type { Reachable } from './connection.js';
import type { Problem } from './deployment.js';
import { slotName } from './sim-client.js';

/** The message delay, and the interval at which a watcher checks that its server is alive. */
const DELAY_MS = { least: 0.05, most: 5 };
const POLL_INTERVAL_MS = 100;
/** How long a watcher stays with one server. */
const STAY_MS = { least: 200, most: 3_000 };
const NOTHING = (): void => undefined;

type Connection = NonNullable<ReturnType<Connected>>;
type Listener = (response: WatchResponse) => void;

/** Runs the real client and server logic of `watch` and `observe`, and records the events. */
export class NameWatcher {
  /** The last reported holders of each name. */
  readonly #holders = new Map<string, readonly NameHolder[]>();
  readonly #last = new Map<string, NameHolder>();
  /** For each holder, how often the server had started when it first sent that holder to this watcher. */
  readonly #sentAfterStarts = new Map<string, number>();
  readonly #states: AsyncGenerator<NameState, void, void>;
  #connection: Connection | undefined;
  #moved: () => void = NOTHING;
  #hasStopped = false;

  constructor(
    readonly process: SimProcess,
    private readonly servers: readonly Reachable[],
    private readonly random: SeededRandom,
    private readonly history: History,
    what: NonNullable<WatchRequest['what']>,
  ) {
    this.#states = watchFor(
      new NameWatchState(),
      {
        connected: () => this.#connection,
        clock: process,
        refusal: () => undefined,
        onMove: (moved) => {
          this.#moved = moved;
          return NOTHING;
        },
        tryAnotherServer: NOTHING,
        engage: () => NOTHING,
      },
      { namespace: '', what, resyncTimeoutMs: Infinity },
    );
    this.#moveOn();
    void this.#read();
  }

  /** Lists the names that the watcher still sees as held. There must be none at the end. */
  leftovers(): readonly Problem[] {
    return [...this.#holders].map(([name, holders]) => ({
      guarantee: 'S2/I14',
      what: `${this.process.name} still sees that ${name} is held with ${holders.map(({ token }) => token).join()}`,
      resource: name,
    }));
  }

  stop(): void {
    this.#hasStopped = true;
    void this.#states.return();
  }

  async #read(): Promise<void> {
    for await (const { holder, holders = [], name, permits = [] } of this.#states) {
      const all = [...(holder === undefined ? [] : [holder]), ...holders, ...permits];
      if (all.length === 0) this.#holders.delete(name);
      else this.#holders.set(name, all);
      this.#saw(name, holder);
      for (const permit of permits) this.#saw(slotName(name, permit.slot), permit);
      for (const other of holders) this.history.saw(this.process, name, other, undefined);
    }
  }

  #saw(resource: string, holder: NameHolder | undefined): void {
    const last = this.#last.get(resource);
    this.history.saw(this.process, resource, holder && this.#asSeen(holder), last && this.#asSeen(last));
    if (holder !== undefined) this.#last.set(resource, holder);
  }

  #asSeen({ clientName, token }: NameHolder): Seen {
    const laterStarts = this.#starts().slice(this.#sentAfterStarts.get(`${token} ${clientName ?? ''}`) ?? Infinity);
    // Tokens are the wall clock in µs, so only a clock at or before the token can yield that token or a lower one.
    const mayBeUndone = laterStarts.some((wallMs) => Math.floor(wallMs * 1_000) <= token);
    return { clientName, token, mayBeUndone };
  }

  #onSent({ names, parts }: WatchResponse): void {
    for (const { holder, token } of [...names, ...parts]) {
      const id = `${token} ${holder?.clientName}`;
      if (holder !== undefined && !this.#sentAfterStarts.has(id)) this.#sentAfterStarts.set(id, this.#starts().length);
    }
  }

  #starts(): readonly number[] {
    return this.servers.flatMap(({ earliestWallMs = [] }) => earliestWallMs);
  }

  /** Switches to a random server periodically. */
  #moveOn(): void {
    if (this.#hasStopped) return;
    this.#connection = this.#connectionTo(this.random.pick(this.servers));
    this.#moved();
    this.process.after(this.random.between(STAY_MS.least, STAY_MS.most), () => this.#moveOn());
  }

  #connectionTo(server: Reachable): Connection {
    const watch: Connection['watch'] = (request, heard, failed) => {
      const call = new WatchCall(this.process, server, this.random, failed);
      call.begin(request, (response) => this.#onSent(response), heard);
      return () => call.end();
    };
    // A watcher makes no other calls.
    return { watch } as Partial<Connection> as Connection;
  }
}

/** One call of `LockService.Watch`. */
class WatchCall {
  #stream: WatchStream | undefined;
  #isOver = false;
  #toClientMs = 0;
  readonly #down = {};
  readonly #serverLife: number;

  constructor(
    private readonly client: SimProcess,
    private readonly server: Reachable,
    private readonly random: SeededRandom,
    private readonly failed: (error: UnavailableError) => void,
  ) {
    this.#serverLife = server.process.generation;
  }

  begin(request: WatchRequest, sent: Listener, heard: Listener): void {
    const { process } = this.server;
    process.schedule(this.#arrivalMs(), undefined, () => {
      const { core } = this.server;
      if (core === undefined || this.#isOver) return;
      const write = (response: WatchResponse): void => {
        sent(response);
        const bytes = WatchResponse.encode(response).finish();
        this.#toClient(() => heard(WatchResponse.decode(bytes)));
      };
      const end = (): void => this.#toClient(() => this.#fail());
      this.#stream = new WatchStream({ write, isFull: () => false, end }, process, request);
      this.#stream.start(core.watches);
    });
    this.#poll();
  }

  end(): void {
    this.#isOver = true;
    this.server.process.schedule(this.#arrivalMs(), undefined, () => this.#stream?.stop(), this.#serverLife);
  }

  /** Fails the call when its server has crashed. */
  #poll(): void {
    this.client.after(POLL_INTERVAL_MS, () => {
      if (this.#isOver) return;
      if (this.server.core === undefined || this.server.process.generation !== this.#serverLife) this.#fail();
      else this.#poll();
    });
  }

  #fail(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.failed(new UnavailableError('connection lost'));
  }

  #toClient(run: () => void): void {
    this.#toClientMs = Math.max(this.#toClientMs, this.#arrivalMs());
    this.client.schedule(this.#toClientMs, this.#down, () => {
      if (!this.#isOver) run();
    });
  }

  #arrivalMs(): number {
    return this.client.world.nowMs + this.random.between(DELAY_MS.least, DELAY_MS.most);
  }
}
