import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';

/** How the proxy treats traffic in one direction. */
export type Treatment =
  | { readonly kind: 'pass' }
  | { readonly kind: 'delay'; readonly ms: number }
  /** Drops all bytes but keeps the connection open. */
  | { readonly kind: 'swallow' }
  /** Buffers bytes until the treatment changes, like a partition that heals before any timeout. */
  | { readonly kind: 'hold' }
  /** Resets each connection after forwarding `bytes`. */
  | { readonly kind: 'reset_after'; readonly bytes: number }
  /** Silently drops a connection that is idle for `ms`, as a NAT does. */
  | { readonly kind: 'forget_idle'; readonly ms: number };

/** A direction: `up` is from the client to the server. */
export type Direction = 'up' | 'down';

/** A TCP proxy that can delay, drop or reset traffic in each direction. */
export class TcpProxy {
  readonly #server: Server;
  readonly #flows = new Set<Flow>();
  #forgotten = 0;
  readonly #treatments: Record<Direction, Treatment> = { up: { kind: 'pass' }, down: { kind: 'pass' } };
  #refusing = false;
  #asked = 0;
  readonly #diversions = new Map<string | undefined, TcpProxy>();

  private constructor(
    private readonly target: { readonly host: string; port: number },
    private readonly host: string,
  ) {
    this.#server = createServer((client) => (this.#diversions.get(client.remoteAddress) ?? this).#relay(client));
  }

  /** Starts a proxy for `address` on a free port of `host`. */
  static async start(address: string, host = '127.0.0.1'): Promise<TcpProxy> {
    const at = address.lastIndexOf(':');
    const proxy = new TcpProxy({ host: address.slice(0, at), port: Number(address.slice(at + 1)) }, host);
    proxy.#server.listen(0, host);
    await once(proxy.#server, 'listening');
    return proxy;
  }

  /** Sends new connections to another port. Open connections stay where they are. */
  redirect(port: number): void {
    this.target.port = port;
  }

  /** Leaves connections that come from the IP address `source` to another proxy. */
  divert(source: string, other: TcpProxy): void {
    this.#diversions.set(source, other);
  }

  get address(): string {
    return `${this.host}:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Sets the treatment for existing and new connections. */
  treat(direction: Direction, treatment: Treatment): void {
    this.#treatments[direction] = treatment;
    for (const flow of this.#flows) if (flow.direction === direction) flow.treat(treatment);
  }

  /** Whether any bytes are buffered. */
  get hasBufferedBytes(): boolean {
    return [...this.#flows].some(({ isEmpty }) => !isEmpty);
  }

  /** Resets every connection. New ones are accepted unless `refuse` is set. */
  cut(refuse = false): void {
    this.#refusing = refuse;
    for (const flow of this.#flows) flow.reset();
  }

  /** Number of connection attempts, including refused ones. */
  get asked(): number {
    return this.#asked;
  }

  /** Number of connections dropped as idle. */
  get forgotten(): number {
    return this.#forgotten;
  }

  /** Closes one direction of all open connections, including its buffered bytes. */
  halfClose(direction: Direction): void {
    for (const flow of this.#flows) if (flow.direction === direction) flow.halfClose();
  }

  /** Blackholes all open connections. New connections work normally. */
  deafen(): void {
    for (const flow of this.#flows) flow.deafen();
  }

  /**
   * Closes the client side of all connections but keeps their buffered requests, as a network may. `deliver` forwards
   * them and resolves when the server responds or has closed the connection.
   */
  strand(): { deliver(): Promise<void> } {
    const stranded = [...this.#flows].filter((flow) => flow.strand());
    return {
      deliver: async () => {
        await Promise.all(stranded.map((flow) => flow.deliver()));
      },
    };
  }

  /** Accepts connections and forwards all traffic again. */
  heal(): void {
    this.#refusing = false;
    this.treat('up', { kind: 'pass' });
    this.treat('down', { kind: 'pass' });
  }

  async stop(): Promise<void> {
    this.cut();
    this.#server.close();
    await once(this.#server, 'close');
  }

  #relay(client: Socket): void {
    this.#asked += 1;
    if (this.#refusing) {
      client.resetAndDestroy();
      return;
    }
    const upstream = connect(this.target);
    const memory = new IdleState(() => {
      this.#forgotten += 1;
    });
    this.#pipe(client, upstream, 'up', memory);
    this.#pipe(upstream, client, 'down', memory);
  }

  #pipe(from: Socket, to: Socket, direction: Direction, memory: IdleState): void {
    const flow = new Flow(from, to, direction, this.#treatments[direction], memory);
    this.#flows.add(flow);
    from.setNoDelay(true);
    from.on('data', (bytes: Buffer) => flow.take(bytes));
    from.on('error', () => to.destroy());
    from.on('close', () => {
      this.#flows.delete(flow);
      flow.close();
    });
  }
}

/** Idle state shared by both directions of a connection. */
class IdleState {
  isForgotten = false;
  #usedMs = performance.now();

  constructor(private readonly forgotten: () => void) {}

  /** Records activity. `mostMs` is the idle timeout. */
  used(mostMs: number): void {
    const nowMs = performance.now();
    if (nowMs - this.#usedMs > mostMs && !this.isForgotten) {
      this.isForgotten = true;
      this.forgotten();
    }
    this.#usedMs = nowMs;
  }
}

/** One direction of one connection. Delayed bytes are queued in order. */
class Flow {
  readonly #waiting: { readonly bytes: Buffer; readonly dueMs: number }[] = [];
  #timer: NodeJS.Timeout | undefined;
  #passed = 0;
  #deaf = false;
  #stranded = false;

  constructor(
    private readonly from: Socket,
    private readonly to: Socket,
    readonly direction: Direction,
    private treatment: Treatment,
    private readonly memory: IdleState,
  ) {}

  get isEmpty(): boolean {
    return this.#waiting.length === 0;
  }

  treat(treatment: Treatment): void {
    if (this.#stranded) return;
    this.treatment = treatment;
    this.#passed = 0;
    this.#forward();
  }

  deafen(): void {
    this.#deaf = true;
    this.#waiting.length = 0;
  }

  halfClose(): void {
    this.deafen();
    this.to.end();
  }

  take(bytes: Buffer): void {
    this.memory.used(this.treatment.kind === 'forget_idle' ? this.treatment.ms : Number.POSITIVE_INFINITY);
    if (this.#deaf || this.memory.isForgotten || this.treatment.kind === 'swallow') return;
    const delayMs = this.treatment.kind === 'delay' ? this.treatment.ms : 0;
    this.#waiting.push({ bytes, dueMs: performance.now() + delayMs });
    this.#forward();
  }

  /** Keeps the buffered bytes for later delivery. Returns false if there are none. */
  strand(): boolean {
    if (this.direction !== 'up' || this.#waiting.length === 0) return false;
    this.#stranded = true;
    this.from.resetAndDestroy();
    return true;
  }

  async deliver(): Promise<void> {
    // A Holdfast server terminates the PostgreSQL backend of a connection that it has lost.
    if (this.to.destroyed) return;
    const answered = new Promise((resolve) => this.to.once('data', resolve).once('close', resolve));
    for (const { bytes } of this.#waiting.splice(0)) this.to.write(bytes);
    await answered;
    this.to.destroy();
  }

  reset(): void {
    this.from.resetAndDestroy();
  }

  close(): void {
    clearTimeout(this.#timer);
    if (!this.#stranded) this.to.destroy();
  }

  #forward(): void {
    clearTimeout(this.#timer);
    if (this.treatment.kind === 'hold') return;
    for (;;) {
      const [next] = this.#waiting;
      if (next === undefined) return;
      const earlyMs = next.dueMs - performance.now();
      if (earlyMs > 0) {
        this.#timer = setTimeout(() => this.#forward(), Math.ceil(earlyMs));
        return;
      }
      this.#waiting.shift();
      this.#write(next.bytes);
    }
  }

  #write(bytes: Buffer): void {
    if (this.to.destroyed) return;
    if (this.treatment.kind !== 'reset_after') {
      this.to.write(bytes);
      return;
    }
    const left = this.treatment.bytes - this.#passed;
    this.#passed += bytes.length;
    if (bytes.length <= left) this.to.write(bytes);
    else this.to.write(bytes.subarray(0, Math.max(0, left)), () => this.to.resetAndDestroy());
  }
}
