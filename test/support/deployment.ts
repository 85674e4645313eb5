import { awaitAll } from './deadline.js';
import { declareNewCluster } from './declare-cluster.js';
import { type Nginx, startNginx } from './nginx.js';
import { type PostgresOptions, PostgresServer, sharedPostgres, type TestDatabase } from './postgres/postgres-server.js';
import { GROUP, type GroupConfig, RedisGroup } from './redis-group.js';
import { type RedisOptions, type RedisServer, startRedis } from './redis-server.js';
import { canGrant, type ServerOptions, type ServerProcess, startServer } from './server-process.js';

export type Store = 'embedded' | 'postgres' | 'redis';

export interface DeploymentConfig {
  readonly store: Store;
  /** Default: none, until `addServer` is called. */
  readonly servers?: number;
  /** Flags for every server. */
  readonly args?: readonly string[];
  /** An administrator's access token, if the servers require one. */
  readonly token?: string;
  /** Starts a private PostgreSQL. Default: a new database in the shared one, which does not flush. */
  readonly postgres?: PostgresOptions;
  /** The number of Redis nodes. Default: 3. */
  readonly nodes?: number;
  readonly redis?: (node: number) => RedisOptions;
  /** Starts a primary with replicas and Sentinels instead of the nodes. */
  readonly group?: GroupConfig | undefined;
  /** The value of `--redis-cluster`. Default: `test`. */
  readonly cluster?: string;
}

export interface ServerConfig extends ServerOptions {
  /** Where this server reaches the store, for example through proxies. Default: `Deployment.urls`. */
  readonly urls?: readonly string[];
}

/** Returns the server flags for a PostgreSQL database. */
export function postgresFlags(url: string, { durable = false }: PostgresOptions = {}): readonly string[] {
  return ['--store', 'postgres', '--postgres-url', url, ...(durable ? [] : ['--postgres-without-fsync'])];
}

/** Returns the server flags for Redis nodes, which are named `redis-1` and so on. */
export function redisFlags(urls: readonly string[]): readonly string[] {
  return ['--store', 'redlock', '--redis-nodes', urls.map((url, index) => `redis-${index + 1}=${url}`).join()];
}

/** Returns the server flags for a group's Sentinels, which are named `sentinel-1` and so on. */
function groupFlags(urls: readonly string[]): readonly string[] {
  const sentinels = urls.map((url, index) => `sentinel-${index + 1}=${url}`).join();
  return ['--store', 'redlock', '--redis-sentinels', sentinels, '--redis-sentinel-group', GROUP];
}

/** A store and the servers that use it, each in a process of its own. Servers and nodes are numbered from 1. */
export class Deployment {
  readonly servers: ServerProcess[] = [];
  redises: readonly RedisServer[] = [];
  /** The URL of the database, or of each Redis node or Sentinel. */
  urls: readonly string[] = [];
  #group: RedisGroup | undefined;
  #postgres: PostgresServer | undefined;
  #database: TestDatabase | undefined;
  readonly #serverConfigs: ServerConfig[] = [];
  readonly #launched: ServerProcess[] = [];
  readonly #ended = new Set<ServerProcess>();
  readonly #cleanups: (() => unknown)[] = [];

  constructor(readonly config: DeploymentConfig) {}

  /** Starts the store and the servers, and waits until they can grant. Stops them again if that fails. */
  async start(): Promise<this> {
    try {
      await this.#startStore();
      await this.addServers(Array.from({ length: this.config.servers ?? 0 }, () => ({})));
      return this;
    } catch (error) {
      await this.stop();
      throw error;
    }
  }

  server(number = 1): ServerProcess {
    return numbered(this.servers, number, 'server');
  }

  redis(number: number): RedisServer {
    return numbered(this.redises, number, 'Redis node');
  }

  get addresses(): readonly string[] {
    return this.servers.map(({ address }) => address);
  }

  /** The servers that have not exited. */
  get running(): readonly ServerProcess[] {
    return this.servers.filter((server) => !this.#ended.has(server));
  }

  get group(): RedisGroup {
    if (this.#group === undefined) throw new Error('no Redis group was started');
    return this.#group;
  }

  get postgres(): PostgresServer {
    if (this.#postgres === undefined) throw new Error('no private PostgreSQL was started');
    return this.#postgres;
  }

  get database(): TestDatabase {
    if (this.#database === undefined) throw new Error('no database was created in the shared PostgreSQL');
    return this.#database;
  }

  /** Returns the flags with which a server joins this deployment. */
  flags(urls = this.urls): readonly string[] {
    const { store, postgres, group, cluster = 'test', args = [] } = this.config;
    if (store === 'postgres') return [...postgresFlags(urls.join(), postgres), ...args];
    return store === 'redis' ? [...(group ? groupFlags : redisFlags)(urls), '--redis-cluster', cluster, ...args] : args;
  }

  /** Starts servers concurrently and waits until they can grant. The very first declares a new Redis cluster. */
  async addServers(configs: readonly ServerConfig[]): Promise<void> {
    const added = await awaitAll(configs.map((config) => this.launch(config)));
    this.servers.push(...added);
    this.#serverConfigs.push(...configs);
    if (this.config.store === 'redis' && added.length > 0 && added[0] === this.server(1)) {
      await declareNewCluster(this.server(1).address, this.config.token);
    }
    await Promise.all(added.map((server) => this.#serving(server)));
  }

  async addServer(config: ServerConfig = {}): Promise<ServerProcess> {
    await this.addServers([config]);
    return this.server(this.servers.length);
  }

  /** Starts a server that gets no number and need not be able to grant. */
  async launch({ urls, args = [], ...options }: ServerConfig = {}): Promise<ServerProcess> {
    const server = await startServer({ ...options, args: [...this.flags(urls), ...args] });
    this.#launched.push(server);
    void server.ended.then(() => this.#ended.add(server));
    return server;
  }

  /** Replaces a server that has exited, with the same flags, addresses and data. */
  async restart(number: number, changes: Pick<ServerConfig, 'program'> = {}): Promise<void> {
    const { address, httpUrl, dataDir } = this.server(number);
    const config = numbered(this.#serverConfigs, number, 'server');
    const http = httpUrl === '' ? [] : ['--http-listen', new URL(httpUrl).host];
    const args = [...(config.args ?? []), '--listen', address, ...http];
    this.servers[number - 1] = await this.launch({ ...config, ...changes, args, dataDir });
    await this.#serving(this.server(number));
  }

  /** Starts nginx in front of the servers. */
  async balance(servers: readonly ServerProcess[] = this.servers): Promise<Nginx> {
    const addresses = servers.map(({ address }) => address);
    return this.own(await startNginx(addresses, servers.map(({ httpUrl }) => httpUrl).filter(Boolean)));
  }

  /** Makes `stop` also stop this part, after the servers and before the parts that were added earlier. */
  own<Part extends { stop(): unknown }>(part: Part): Part {
    this.#cleanups.unshift(() => part.stop());
    return part;
  }

  /** Kills the servers, stops the store and removes their data. Idempotent. */
  async stop(): Promise<void> {
    const servers = this.#launched.splice(0);
    await Promise.all(servers.map((server) => server.kill()));
    for (const server of servers) await server.stop();
    for (const cleanup of this.#cleanups.splice(0)) await cleanup();
  }

  async #startStore(): Promise<void> {
    const { store, postgres, nodes = 3, redis, group } = this.config;
    if (group !== undefined) {
      this.#group = this.own(await RedisGroup.start(group));
      this.redises = this.#group.redises;
      this.urls = this.#group.sentinels.map(({ url }) => url);
    } else if (store === 'redis') {
      const start = async (_: unknown, index: number) => this.own(await startRedis(redis?.(index + 1)));
      this.redises = await awaitAll(Array.from({ length: nodes }, start));
      this.urls = this.redises.map(({ url }) => url);
    } else if (store === 'postgres' && postgres !== undefined) {
      this.#postgres = this.own(await PostgresServer.start(postgres));
      this.urls = [this.#postgres.url()];
    } else if (store === 'postgres') {
      this.#database = this.own(await (await sharedPostgres()).newDatabase());
      this.urls = [this.#database.url];
    }
  }

  /** The check reads a metric, so a server without metrics is taken to be serving. */
  async #serving(server: ServerProcess): Promise<void> {
    if (server.metricsUrl !== undefined) await canGrant(server, this.config.token);
  }
}

/** Returns an element by its one-based number. */
export function numbered<T>(list: readonly T[], number: number, what: string): T {
  const found = list[number - 1];
  if (found === undefined) throw new RangeError(`there is no ${what} ${number}`);
  return found;
}
