import { randomBytes } from 'node:crypto';
import { awaitAll, eventually, within } from './deadline.js';
import { freePort } from './free-port.js';
import { type RedisOptions, type RedisServer, startRedis } from './redis-server.js';
import { TcpProxy } from './tcp-proxy.js';

/** The name under which the Sentinels monitor the group. */
export const GROUP = 'main';
/** Redis and Sentinel connect from this loopback address, so that a relay can tell them from Holdfast's servers. */
const PEER_SOURCE = '127.0.0.2';
const WITHIN_MS = 90_000;
const ANSWER_MS = 5_000;
const SIZE = 3;

export interface GroupConfig {
  /** Default: 5,000, which no stall of a loaded machine should reach. */
  readonly downAfterMs?: number;
  /** Puts relays before each Redis, and announces their address. */
  readonly isRelayed?: boolean;
  /** Makes the Sentinels look at the group more often, so that they demote an old primary within seconds. */
  readonly isHurried?: boolean;
  readonly redis?: (number: number) => RedisOptions;
  readonly sentinel?: RedisOptions;
}

/** The links to one Redis. */
export interface Relays {
  /** From Holdfast's servers. */
  readonly servers: TcpProxy;
  /** From the Sentinels and the other Redis processes. */
  readonly peers: TcpProxy;
}

/** A primary, two replicas and three Sentinels. Each keeps its role and state in a file, across restarts. */
export class RedisGroup {
  redises: readonly RedisServer[] = [];
  sentinels: readonly RedisServer[] = [];
  readonly #relays: Relays[] = [];
  /** The announced port of each Redis. */
  #ports: readonly number[] = [];
  readonly #parts: { stop(): Promise<void> }[] = [];

  private constructor(private readonly config: GroupConfig) {}

  static async start(config: GroupConfig = {}): Promise<RedisGroup> {
    const group = new RedisGroup(config);
    try {
      await group.#startRedises();
      await group.#startSentinels();
      await group.settled();
      return group;
    } catch (error) {
      await group.stop();
      throw error;
    }
  }

  relaysOf(redis: RedisServer): Relays {
    const relays = this.#relays[this.redises.indexOf(redis)];
    if (relays === undefined) throw new Error('the group has no relays');
    return relays;
  }

  /** Resolves to the primary that a majority of the Sentinels names, as soon as it differs from `except`. */
  primary(except?: RedisServer): Promise<RedisServer> {
    return eventually(WITHIN_MS, 'a primary', async () => {
      const named = await this.#named();
      return named.find((redis) => redis !== except && named.filter((other) => other === redis).length > SIZE / 2);
    });
  }

  /** Runs `SENTINEL FAILOVER`, and resolves to the new primary. */
  async failOver(): Promise<RedisServer> {
    const old = await this.primary();
    let isOrdered = false;
    // A Sentinel refuses until it has recent news of a replica, and forgets the order if it is killed.
    await eventually(WITHIN_MS, 'a promotion', async () => {
      const [named] = await this.#named();
      if (named !== old) return isOrdered ? named : undefined;
      if (await askSentinel(this.sentinels[0], 'FAILOVER')) isOrdered = true;
      return undefined;
    });
    return this.primary(old);
  }

  /** Resolves when all Sentinels name one primary, and both other processes replicate it. */
  async settled(): Promise<void> {
    await eventually(WITHIN_MS, 'a settled group', async () => {
      const [primary, ...others] = await this.#named();
      if (primary === undefined || others.some((other) => other !== primary)) return undefined;
      const port = this.#ports[this.redises.indexOf(primary)];
      const following = new RegExp(`master_port:${port}\\s+master_link_status:up`);
      const isInRole = async (redis: RedisServer): Promise<boolean> =>
        (redis === primary ? /role:master/ : following).test(await redis.client.info('replication'));
      return (await Promise.all(this.redises.map(isInRole))).every(Boolean) || undefined;
    });
  }

  /** With `fromTemplate`, the Sentinel gets its first file again, and so forgets every failover. */
  async restartSentinel(sentinel: RedisServer, { fromTemplate = false } = {}): Promise<void> {
    await sentinel.restart({ fromTemplate });
    await this.#hurry(sentinel);
  }

  async stop(): Promise<void> {
    await Promise.all(this.#parts.splice(0).map((part) => part.stop()));
  }

  #named(): Promise<readonly (RedisServer | undefined)[]> {
    const ask = async (sentinel: RedisServer): Promise<RedisServer | undefined> => {
      const [, port] = ((await askSentinel(sentinel, 'GET-MASTER-ADDR-BY-NAME')) ?? []) as readonly string[];
      return this.redises[this.#ports.indexOf(Number(port))];
    };
    return Promise.all(this.sentinels.map(ask));
  }

  async #startRedises(): Promise<void> {
    const ports = await freePorts();
    for (const port of this.config.isRelayed ? ports : []) {
      const relay = () => this.#own(TcpProxy.start(`127.0.0.1:${port}`));
      const [servers, peers] = [await relay(), await relay()];
      servers.divert(PEER_SOURCE, peers);
      this.#relays.push({ servers, peers });
    }
    this.#ports = ports.map((port, index) => Number(this.#relays[index]?.servers.address.split(':')[1] ?? port));
    const start = (port: number, index: number): Promise<RedisServer> => {
      const options = this.config.redis?.(index + 1) ?? {};
      const file = [
        'repl-diskless-sync-delay 0',
        'replica-announce-ip 127.0.0.1',
        `replica-announce-port ${this.#ports[index]}`,
        ...(index === 0 ? [] : [`replicaof 127.0.0.1 ${this.#ports[0]}`]),
        ...(options.password === undefined ? [] : [`masterauth ${options.password}`]),
      ];
      return this.#start(port, options, file);
    };
    // A replica that finds no primary tries again only after a second.
    const [first = 0, ...others] = ports;
    this.redises = [await start(first, 0), ...(await awaitAll(others.map((port, index) => start(port, index + 1))))];
  }

  /** The files already name the replicas and the other Sentinels, which saves the seconds of their discovery. */
  async #startSentinels(): Promise<void> {
    const { downAfterMs = 5_000, redis, sentinel = {} } = this.config;
    const { password } = redis?.(1) ?? {};
    const all = (await freePorts()).map((port) => ({ port, id: randomBytes(20).toString('hex') }));
    const [primary, ...replicas] = this.#ports;
    const start = async (self: (typeof all)[number]): Promise<RedisServer> => {
      const file = [
        `myid ${self.id}`,
        'announce-ip 127.0.0.1',
        `monitor ${GROUP} 127.0.0.1 ${primary} 2`,
        `down-after-milliseconds ${GROUP} ${downAfterMs}`,
        // After a split vote, the Sentinels wait twice this long.
        `failover-timeout ${GROUP} 5000`,
        `parallel-syncs ${GROUP} 2`,
        ...(password === undefined ? [] : [`auth-pass ${GROUP} ${password}`]),
        ...replicas.map((port) => `known-replica ${GROUP} 127.0.0.1 ${port}`),
        ...all
          .filter((other) => other !== self)
          .map(({ id, port }) => `known-sentinel ${GROUP} 127.0.0.1 ${port} ${id}`),
      ].map((line) => `sentinel ${line}`);
      const started = await this.#start(self.port, { ...sentinel, isSentinel: true }, file);
      await this.#hurry(started);
      return started;
    };
    this.sentinels = await awaitAll(all.map(start));
  }

  #start(port: number, options: RedisOptions, lines: readonly string[]): Promise<RedisServer> {
    const file = [
      ...lines,
      ...(this.config.isRelayed ? [`bind-source-addr ${PEER_SOURCE}`, 'protected-mode no'] : []),
      ...(options.tls === undefined ? [] : ['tls-replication yes']),
      ...(options.file ?? []),
    ];
    return this.#own(startRedis({ ...options, port, file }));
  }

  async #hurry({ client }: RedisServer): Promise<void> {
    if (this.config.isHurried) await client.call('SENTINEL', 'DEBUG', 'info-period', '1000', 'publish-period', '500');
  }

  async #own<Part extends { stop(): Promise<void> }>(starting: Promise<Part>): Promise<Part> {
    const part = await starting;
    this.#parts.push(part);
    return part;
  }
}

/** Resolves to `undefined` if the Sentinel refuses or is killed. A call that its restart interrupts never settles. */
async function askSentinel(sentinel: RedisServer | undefined, command: string): Promise<unknown> {
  if (!sentinel?.isRunning) return undefined;
  return within(ANSWER_MS, command, sentinel.client.call('SENTINEL', command, GROUP)).catch(() => undefined);
}

function freePorts(): Promise<number[]> {
  return Promise.all(Array.from({ length: SIZE }, freePort));
}
