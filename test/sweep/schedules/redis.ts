import { sharersIn } from '#support/redlock/model-readers.js';
import { redlockSettings } from '#support/redlock/model-settings.js';
import type { SimProcess } from '#support/sim-process.js';
import type { ResourceKey } from '../../../server/src/core/names.js';
import { LockKeys } from '../../../server/src/store/redlock/coordinator/keys.js';
import { RedlockStore } from '../../../server/src/store/redlock/coordinator/redlock-store.js';
import type { RedlockSettings } from '../../../server/src/store/redlock/coordinator/settings.js';
import { Keys, type LuaEngine } from './lua-engine.js';
import type { Reliance } from './oracle.js';
import { type Node, RedisLink, type RunScript } from './redis-link.js';
import { ignore, type Run } from './run.js';
import { type Backend, type Host, LOW_TTL_MS, type Servers } from './servers.js';

const TEMPLATES = { old: 'holdfast:{ns}:lock:{name}', new: 'locks:{ns}:{name}' };
/** The least that a server accepts, so that the leases decide the length of a quarantine. */
const WINDOW_MS = 600;
/** The number of a server that has no clients. */
const ADMIN = 9;

export interface RedisSetup {
  /** One node is down, so that each fault decides a vote. */
  readonly isDegraded?: boolean;
  /** Each fault hits the server's links to all nodes. */
  readonly failsTogether?: boolean;
}

/** The real Redlock store on three nodes. */
export class RedisBackend implements Backend {
  readonly #nodes: readonly Node[];
  readonly #clock: SimProcess;
  /** The stores of the running servers, with their key templates. */
  readonly #stores = new Map<RedlockStore, string>();
  /** The nodes that have lost their data, until a server lets them vote again. */
  readonly #quarantined = new Set<Node>();
  #template = TEMPLATES.old;
  /** A change of the template need only wait for the leases that the nodes had then. */
  #oldKeysUntilMs = Infinity;

  constructor(
    private readonly run: Run,
    private readonly engine: LuaEngine,
    private readonly setup: RedisSetup,
  ) {
    this.#nodes = ['n1', 'n2', 'n3'].map((id) => ({
      id,
      identity: id,
      keys: new Keys(),
      isUp: true,
      links: new Map(),
    }));
    this.#clock = run.newProcess('redis');
  }

  async prepare(servers: Servers): Promise<void> {
    const { run } = this;
    const { store } = servers.start(ADMIN, LOW_TTL_MS);
    await run.sleep(1);
    await store.nodes?.declareNew();
    await run.sleep(1);
    servers.kill(ADMIN);
    run.events.set('reconfigure', () => this.#changeTemplate(servers));
    (this.#nodes[0] as Node).isUp = !this.setup.isDegraded;
    // These events cost nodes their votes. A cluster without a quorum recovers only once all nodes answer.
    if (this.setup.isDegraded) return;
    run.events.set('clock-back', () => this.#clock.stepWall(-run.ttlMs));
    for (const count of [1, 2]) run.events.set(`wipe-${count}`, () => this.#wipe(count));
  }

  open(server: Host): RedlockStore {
    const { run } = this;
    const settings = redlockSettings({ maxTtlMs: server.maxTtlMs, windowMs: WINDOW_MS, keyTemplate: this.#template });
    const together = this.setup.failsTogether ? new Map() : undefined;
    const links = this.#nodes.map(
      (node) => new RedisLink(run, server, node, this.#scriptsOf(node, settings), together),
    );
    const store = new RedlockStore(settings, links, {
      ...server,
      events: { event: ignore, fatal: (why) => run.fail(why) },
    });
    this.#stores.set(store, this.#template);
    server.onExit.add(() => this.#stores.delete(store));
    store.open();
    return store;
  }

  keptMs(resource: ResourceKey, lease: Reliance): number {
    const stores = [...this.#stores];
    for (const node of this.#quarantined) {
      const reports = stores.flatMap(([store]) => store.nodes.report());
      if (reports.some(({ memory, state }) => state === 'admitted' && node.keys.stamp.includes(`${memory}`)))
        this.#quarantined.delete(node);
    }
    const onQuorumMs = (template: string): number => {
      const key = new LockKeys(template).keyOf(resource);
      return this.#nodes.map((node) => this.#keptOnMs(node, key, lease)).sort((one, other) => other - one)[1] ?? 0;
    };
    // The old keys count until a server with the new template can grant.
    const hasChanged = stores.some(([{ nodes }, template]) => template === TEMPLATES.new && !nodes.blockingReason());
    const oldMs = hasChanged ? 0 : Math.min(onQuorumMs(TEMPLATES.old), this.#oldKeysUntilMs - this.#clock.wallMs());
    return Math.max(onQuorumMs(TEMPLATES.new), oldMs);
  }

  #keptOnMs(node: Node, key: string, { isShared, token }: Reliance): number {
    if (this.#quarantined.has(node)) return Number.MAX_VALUE;
    const [nowMs, { value, expiryMs }] = [this.#clock.wallMs(), node.keys.get(key)];
    const records = isShared ? sharersIn(value, nowMs * 1_000) : [{ value, endsUs: Infinity }];
    const own = records.filter((record) => record.value.endsWith(`:${token}`));
    return Math.min(expiryMs, Math.max(0, ...own.map(({ endsUs }) => endsUs / 1_000))) - nowMs;
  }

  #scriptsOf(node: Node, settings: RedlockSettings): RunScript {
    return (name, args, done) => {
      const atUs = Math.floor(this.#clock.wallMs() * 1_000);
      this.engine.execute(this.run, node, { settings, name, args, atUs }, ({ published, reply }) => {
        done(reply);
        for (const hint of published) {
          for (const link of node.links.keys()) this.run.send(() => node.links.get(link)?.released(hint.slice(1)));
        }
      });
    };
  }

  /** Restarts the first nodes without their data. */
  #wipe(count: number): void {
    for (const node of this.#nodes.slice(0, count)) {
      node.identity += 'x';
      node.keys = new Keys();
      this.#quarantined.add(node);
      for (const link of [...node.links.keys()]) link.reconnect();
    }
  }

  /** Runs `admin reconfigure` at a server with another key template, and later restarts the others with it. */
  async #changeTemplate(servers: Servers): Promise<void> {
    const { run } = this;
    this.#template = TEMPLATES.new;
    const outcome = async (): Promise<string> =>
      (await servers.at(ADMIN).store.nodes?.members?.reconfigure([]))?.message ?? '';
    servers.at(ADMIN);
    await run.sleep(1);
    while (!(await Promise.race([outcome(), run.sleep(1_000)]))?.includes('configured as this')) await run.sleep(500);
    this.#oldKeysUntilMs = Math.max(...this.#nodes.map(({ keys }) => keys.latestExpiryMs));
    run.choose('the key template has changed');
    await run.sleep(run.ttlMs);
    run.disturbedMs = run.world.nowMs;
    servers.restartAll();
  }
}
