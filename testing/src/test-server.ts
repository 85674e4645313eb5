import { randomBytes } from 'node:crypto';
import type { AcquireOptions, Client, ConnectOptions, Lease, Wanted } from '@holdfast/client';
import { connectInProcess } from '@holdfast/client/in-process';
import type { ServerOptions } from '@holdfast/server';
import { InProcessServer } from '@holdfast/server/in-process';
import { Network } from './network.js';
import type { VirtualClock } from './virtual-clock.js';

/** The virtual time allowed for reconnecting or closing. */
const SETTLE_TIMEOUT_MS = 10_000;
const STEP_MS = 10;

/** The server settings that tests can override. */
export type TestServerOptions = Pick<
  ServerOptions,
  'minTtl' | 'defaultTtl' | 'maxTtl' | 'maxHold' | 'grace' | 'maxWaitersPerResource' | 'maxRequestsPerSession'
> & {
  /** The namespace of `client` and of all names passed to the test server. Default: `default`. */
  readonly namespace?: string | undefined;
  /** The time at which the clock starts, which decides when scheduled jobs are due. Default: the real time. */
  readonly startTime?: Date | undefined;
};

/** Options of `hold`. */
export interface HoldOptions extends AcquireOptions {
  /** The holder's client name. Default: `somebody else`. */
  readonly by?: string | undefined;
}

/** @internal */
export async function openTestServer(
  clock: VirtualClock,
  { namespace, ...options }: TestServerOptions,
): Promise<TestServer> {
  const server = new InProcessServer({ clock, random: { bytes: randomBytes, unit: () => 0 } }, options);
  const network = new Network(server, clock);
  const client = await connectInProcess(network, clock, { name: 'tested', namespace });
  return new TestServer({ clock, server, network, client, namespace });
}

interface Parts {
  readonly clock: VirtualClock;
  readonly server: InProcessServer;
  readonly network: Network;
  readonly client: Client;
  readonly namespace: string | undefined;
}

/** An in-process server with fault injection and real clients. Create one with `startTestServer`. */
export class TestServer implements AsyncDisposable {
  /** A connected client for the code under test. */
  readonly client: Client;
  readonly #parts: Parts;
  readonly #clients: Client[];
  /** The network of the `hold` clients, which `cut` and `delay` do not affect. */
  readonly #others: Network;
  #held: readonly { readonly client: Client; readonly names: readonly string[] }[] = [];

  /** @internal */
  constructor(parts: Parts) {
    this.client = parts.client;
    this.#parts = parts;
    this.#clients = [parts.client];
    this.#others = new Network(parts.server, parts.clock);
  }

  /** Connects one more client for the code under test. */
  async connect(options?: ConnectOptions): Promise<Client> {
    const { clock, network, namespace } = this.#parts;
    const client = await connectInProcess(network, clock, { namespace, ...options });
    this.#clients.push(client);
    return client;
  }

  /**
   * Listens on a socket and returns its address, for code that calls `connect` itself. Such clients see changes
   * slightly later, ignore `delay` and `cut`, and use the real clock, so `advance` can expire their leases.
   */
  listen(): Promise<string> {
    return this.#parts.server.listen();
  }

  /** Advances the clock by `ms` milliseconds and runs the due timers in order. */
  async advance(ms: number): Promise<void> {
    await this.#parts.clock.advance(ms);
  }

  /** Ends every lease on a name immediately. Resolves after the holders' signals have aborted. */
  async lose(name: string): Promise<void> {
    await this.revoke(name, { now: true });
  }

  /**
   * Revokes every lease on a name, as `holdfast revoke` does: holders see `revoked` and the state `atRisk`, and lose
   * the lease when it expires. With `now` they lose it at once.
   */
  async revoke(name: string, { now = false }: { readonly now?: boolean | undefined } = {}): Promise<void> {
    this.#holderOf(name);
    this.#parts.server.revoke(this.#namespace, name, now);
    await this.#parts.clock.settle();
  }

  /** Blocks extensions of the lease on a name and advances the clock until it expires. */
  async expire(name: string): Promise<void> {
    const { clock, server } = this.#parts;
    this.#holderOf(name);
    const beganMs = clock.wallMs();
    server.neglect(this.#namespace, name, true);
    for (;;) {
      const lease = server.leaseOn(this.#namespace, name);
      // The next in line may have it by now.
      if (lease === undefined || lease.grantedAtWallMs > beganMs) break;
      await clock.advance(Math.max(STEP_MS, lease.remainingMs));
    }
    server.neglect(this.#namespace, name, false);
  }

  /** Makes another client hold a name until `free`. Rejects with `WaitTimeoutError` if it is already held. */
  async hold(name: Wanted, { by = 'somebody else', ...options }: HoldOptions = {}): Promise<Lease> {
    const { clock, namespace } = this.#parts;
    const client = await connectInProcess(this.#others, clock, { name: by, namespace });
    try {
      const lease = await client.acquire(name, { waitMs: 0, ...options });
      this.#held = [...this.#held, { client, names: lease.names }];
      await clock.settle();
      return lease;
    } catch (error) {
      await client.close();
      throw error;
    }
  }

  /** Releases a name taken by `hold`, so that the next waiter gets it. */
  async free(name: string): Promise<void> {
    const freed = this.#held.filter(({ names }) => names.includes(name));
    if (freed.length === 0) throw new Error(`cannot free ${name}: it was not taken with hold()`);
    this.#held = this.#held.filter((held) => !freed.includes(held));
    await Promise.all(freed.map(({ client }) => client.close()));
    await this.#parts.clock.settle();
  }

  /** Sets the one-way message delay in milliseconds. Call `advance` to deliver delayed messages. */
  delay(ms: number): void {
    this.#parts.network.delayMs = ms;
  }

  /** Disconnects the clients under test. Their leases expire unless `restore` is called in time. */
  async cut(): Promise<void> {
    this.#parts.network.cut();
    await this.#parts.clock.settle();
  }

  /** Ends `cut` and `delay`. Resolves when the clients are connected again, some milliseconds later. */
  async restore(): Promise<void> {
    const { clock, network } = this.#parts;
    network.restore();
    await clock.settle();
    const isBack = ({ state }: Client): boolean => !['connecting', 'reconnecting'].includes(state);
    for (let passedMs = 0; passedMs < SETTLE_TIMEOUT_MS && !this.#clients.every(isBack); passedMs += STEP_MS) {
      await clock.advance(STEP_MS);
    }
  }

  /** Closes the clients and the server. */
  async close(): Promise<void> {
    const { clock, network, server } = this.#parts;
    network.restore();
    const clients = [...this.#clients, ...this.#held.map(({ client }) => client)];
    const closing = Promise.all(clients.map((client) => client.close()));
    await clock.settle();
    await Promise.all([closing, clock.advance(SETTLE_TIMEOUT_MS)]);
    await Promise.all([server.close(), clock.advance(SETTLE_TIMEOUT_MS)]);
  }

  /** Stops the server at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  get #namespace(): string {
    return this.#parts.namespace ?? 'default';
  }

  #holderOf(name: string): { readonly leaseId: string } {
    const lease = this.#parts.server.leaseOn(this.#namespace, name);
    if (lease === undefined) throw new Error(`nobody holds ${name}`);
    return lease;
  }
}
