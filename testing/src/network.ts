import type { Wire, WireEnd } from '@holdfast/client/in-process';
import type { InProcessServer } from '@holdfast/server/in-process';
import type { VirtualClock } from './virtual-clock.js';

/** The gRPC status of an unreachable server. */
const CUT = { code: 14, details: 'the connection is cut', metadata: { get: () => [] } };

/** One direction of a connection, with in-order delivery. */
class Lane {
  #lastMs = 0;

  constructor(private readonly clock: VirtualClock) {}

  carry(delayMs: number, deliver: () => void): void {
    const nowMs = this.clock.nowMs();
    this.#lastMs = Math.max(this.#lastMs, nowMs + delayMs);
    this.clock.after(this.#lastMs - nowMs, deliver);
  }
}

/** The simulated network between the test server and its in-process clients. Can delay messages and cut connections. */
export class Network implements Wire {
  /** How long each message takes, one way. */
  delayMs = 0;
  #isCut = false;
  readonly #connections = new Set<() => void>();

  constructor(
    private readonly server: InProcessServer,
    private readonly clock: VirtualClock,
  ) {}

  open(client: WireEnd): ReturnType<Wire['open']> {
    return this.#connect(client, (peer) => this.server.connect(peer));
  }

  watch(request: Uint8Array, client: WireEnd): ReturnType<Wire['open']> {
    return this.#connect(client, (peer) => this.server.watch(request, peer));
  }

  #connect(client: WireEnd, connect: InProcessServer['connect']): ReturnType<Wire['open']> {
    const [there, back] = [new Lane(this.clock), new Lane(this.clock)];
    let isOpen = true;
    const whileOpen = (lane: Lane, deliver: () => void): void =>
      lane.carry(this.delayMs, () => {
        if (isOpen) deliver();
      });
    const end = (): void => {
      isOpen = false;
      this.#connections.delete(broken);
    };
    const broken = (): void => {
      end();
      stream?.gone();
      client.closed(CUT);
    };
    let stream: ReturnType<InProcessServer['connect']> | undefined;
    whileOpen(there, () => {
      if (this.#isCut) return broken();
      this.#connections.add(broken);
      stream = connect({
        receive: (message) => whileOpen(back, () => client.receive(message)),
        closed: (how) =>
          whileOpen(back, () => {
            end();
            client.closed(how);
          }),
      });
      whileOpen(back, () => client.ready());
    });
    return {
      send: (message) => whileOpen(there, () => stream?.received(message)),
      end: () => {
        end();
        stream?.gone();
      },
    };
  }

  async call(method: 'batch' | 'getHolders' | 'getTicks', request: Uint8Array): Promise<Uint8Array> {
    const lane = new Lane(this.clock);
    const passed = (): Promise<void> => new Promise((resolve) => lane.carry(this.delayMs, resolve));
    await passed();
    if (this.#isCut) throw Object.assign(new Error(CUT.details), CUT);
    const answer = await this.server[method](request);
    await passed();
    return answer;
  }

  /** Closes all connections and refuses new ones. */
  cut(): void {
    this.#isCut = true;
    for (const broken of [...this.#connections]) broken();
  }

  /** Accepts connections again and removes the delay. */
  restore(): void {
    this.#isCut = false;
    this.delayMs = 0;
  }
}
