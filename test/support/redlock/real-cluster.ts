import { randomUUID } from 'node:crypto';
import type { Clock } from '../../../server/src/core/ports/index.js';
import { systemClock } from '../../../server/src/process/system-clock.js';
import { systemRandom } from '../../../server/src/process/system-random.js';
import type { RedlockStore } from '../../../server/src/store/redlock/coordinator/redlock-store.js';
import {
  type OpenRedlockStoreOptions,
  openRedlockStore,
} from '../../../server/src/store/redlock/open-redlock-store.js';
import { eventually, PATIENCE_MS } from '../deadline.js';
import { nodeAddress } from '../node-address.js';
import { GROUP, RedisGroup } from '../redis-group.js';
import { type RedisOptions, type RedisServer, startRedisServers } from '../redis-server.js';

export type StoreChanges = Partial<Omit<OpenRedlockStoreOptions, 'nodes'>>;

/** Real Redis processes, and any number of stores on them. */
export class RealCluster {
  readonly #stores = new Set<RedlockStore>();

  private constructor(
    readonly redises: readonly RedisServer[],
    private readonly group?: RedisGroup,
  ) {}

  /** Starts a cluster whose only node is a group. `redises` then has only its primary. */
  static async startGroup(): Promise<RealCluster> {
    const group = await RedisGroup.start({ downAfterMs: 30_000 });
    return new RealCluster([await group.primary()], group);
  }

  static async start(size: number, options: RedisOptions = {}): Promise<RealCluster> {
    return new RealCluster(await startRedisServers(size, options));
  }

  redis(number: number): RedisServer {
    const redis = this.redises[number - 1];
    if (redis === undefined) throw new RangeError(`there is no redis-${number}`);
    return redis;
  }

  /** Opens one server's store. `urls` overrides addresses by node number, for example with a proxy. */
  open(changes: StoreChanges = {}, urls: ReadonlyMap<number, string> = new Map()): RedlockStore {
    const nodes = this.redises.map((redis, index) => {
      return { id: `redis-${index + 1}`, address: nodeAddress(urls.get(index + 1) ?? redis.url) };
    });
    const sentinels = this.group?.sentinels.map(({ port, url }) => ({ id: String(port), address: nodeAddress(url) }));
    const group = sentinels && { name: GROUP, sentinels, tls: {} };
    const store = openRedlockStore({ ...defaults(systemClock), nodes, group, ...changes });
    this.#stores.add(store);
    return store;
  }

  /** Opens a store and bootstraps the cluster. */
  async openNew(changes: StoreChanges = {}): Promise<RedlockStore> {
    const store = this.open(changes);
    await this.declareNew(store);
    return store;
  }

  async declareNew(store: RedlockStore): Promise<void> {
    const answers = new Set<string>();
    await eventually(PATIENCE_MS, 'the declaration of a new cluster', async () => {
      const outcome = await store.nodes.declareNew();
      answers.add(JSON.stringify(outcome));
      return outcome.kind === 'done' ? outcome : undefined;
    }).catch((error: Error) => {
      throw new Error(`${error.message}; answers: ${[...answers].join(' ')}`, { cause: error });
    });
    await this.admitted(store, this.redises.length);
  }

  /** Resolves when the store sees `count` voting nodes. */
  async admitted(store: RedlockStore, count: number, withinMs = PATIENCE_MS): Promise<void> {
    await eventually(withinMs, `${count} admitted nodes`, () => {
      const admitted = store.nodes.report().filter(({ state }) => state === 'admitted');
      return admitted.length >= count ? admitted : undefined;
    });
  }

  async close(store: RedlockStore): Promise<void> {
    this.#stores.delete(store);
    await store.close();
  }

  /** Shortens the TTL of all locks and ballots by `ms` on every node. */
  async age(ms: number): Promise<void> {
    await Promise.all(this.redises.map((redis) => redis.client.eval(AGE, 0, String(Math.round(ms)))));
  }

  /** Closes the stores and wipes the nodes, which keep running. */
  async clear(): Promise<void> {
    for (const store of [...this.#stores]) await this.close(store);
    await Promise.all(this.redises.map((redis) => redis.client.flushall()));
  }

  async stop(): Promise<void> {
    for (const store of [...this.#stores]) await this.close(store);
    await Promise.all(this.redises.map((redis) => redis.stop()));
    await this.group?.stop();
  }
}

/** Ages lease keys only. The cluster's own keys have names that no lock can have. */
const AGE = `
for _, key in ipairs(redis.call('KEYS', 'holdfast:*')) do
  local left = redis.call('PTTL', key) - ARGV[1]
  if left > 0 then redis.call('PEXPIRE', key, left) else redis.call('DEL', key) end
  -- Leases that share a lock end each by itself.
  local text = redis.pcall('GET', key)
  if left > 0 and type(text) == 'string' and string.byte(text) == 126 then
    text = string.gsub(text, '(%d+)\\n', function (ends) return string.format('%.0f\\n', ends - ARGV[1] * 1000) end)
    redis.call('SET', key, text, 'KEEPTTL')
    -- The index has the old times; the next call rebuilds it.
    redis.call('DEL', key .. '\\0r')
  end
end
`;

function defaults(clock: Clock): Omit<OpenRedlockStoreOptions, 'nodes'> {
  return {
    tls: {},
    clusterId: 'test',
    keyTemplate: 'holdfast:{ns}:lock:{name}',
    windowMs: 5_000,
    // Longer than the default 300 ms, because nodes and parallel tests share the CPU.
    nodeDeadlineMs: 1_000,
    maxTtlMs: 5_000,
    foreignMaxTtlMs: 0,
    clockRateDrift: 0.01,
    clockMarginMs: 5,
    serverId: randomUUID(),
    clock,
    random: systemRandom(),
    counts: { fault: () => undefined, refused: () => undefined },
    events: {
      event: () => undefined,
      fatal: (problem) => {
        throw new Error(problem);
      },
    },
  };
}
