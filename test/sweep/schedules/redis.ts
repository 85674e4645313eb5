import { redlockSettings } from '#support/redlock/model-settings.js';
import type { SimProcess } from '#support/sim-process.js';
import type { ResourceKey } from '../../../server/src/core/names.js';
import type { LeaseStore } from '../../../server/src/core/ports/index.js';
import { LockKeys } from '../../../server/src/store/redlock/coordinator/keys.js';
import type { Membership } from '../../../server/src/store/redlock/coordinator/members/membership.js';
import { RedlockStore } from '../../../server/src/store/redlock/coordinator/redlock-store.js';
import type { RedlockSettings } from '../../../server/src/store/redlock/coordinator/settings.js';
import { nodeKeys } from '../../../server/src/store/redlock/node/node-keys.js';
import { Keys, type LuaEngine, stampOf } from './lua-engine.js';
import type { Reliance } from './oracle.js';
import { type Node, RedisLink, type RunScript } from './redis-link.js';
import { ignore, type Run } from './run.js';
import { type Backend, type Host, LOW_TTL_MS, type Servers } from './servers.js';

export const TEMPLATES = { old: 'holdfast:{ns}:lock:{name}', new: 'locks:{ns}:{name}' };
/** The least that a server accepts, so that the leases decide the length of a quarantine. */
export const WINDOW_MS = 600;
/** How long the nodes show a stopped server's last use of a node, and the time until the next poll. */
export const LAST_USE_MS = 5_000 + 2_000;
/** A round trip on a slow path stays below `--redis-node-deadline`. */
const LAG_MS = 100;
/** The number of a server that has no clients. */
export const ADMIN = 9;

export interface RedisSetup {
  /** One node is down, so that each fault decides a vote. */
  readonly isDegraded?: boolean;
  /** Each fault hits the server's links to all nodes. */
  readonly failsTogether?: boolean;
  /** Only the messages of copies are points. */
  readonly failsOnlyCopies?: boolean;
}

/** The options of a server. An address begins with the node's id: `n3-new` is another machine for `n3`. */
export interface Options extends Pick<RedlockSettings, 'keyTemplate' | 'windowMs'> {
  readonly addresses: readonly string[];
  readonly ballotMs?: number;
}

/** The real Redlock store, on three nodes unless the options are changed. */
export class RedisBackend implements Backend {
  /** The options of the next server that starts. */
  options: Options = { addresses: ['n1', 'n2', 'n3'], keyTemplate: TEMPLATES.old, windowMs: WINDOW_MS };
  /** The clock of all nodes that have none of their own. */
  readonly clock: SimProcess;
  readonly #machines = new Map<string, Node>();
  readonly #redirects = new Map<string, string>();
  /** The stores of the running servers. */
  readonly #stores = new Map<RedlockStore, readonly RedisLink[]>();
  /** A change of the template need only wait for the leases that the nodes had then. */
  #oldKeysUntilMs = Infinity;
  #lastExitMs = -Infinity;

  constructor(
    private readonly run: Run,
    private readonly engine: LuaEngine,
    private readonly setup: RedisSetup,
  ) {
    this.clock = run.newProcess('redis');
  }

  get nodes(): readonly Node[] {
    return this.options.addresses.map((address) => this.at(this.#redirects.get(address) ?? address));
  }

  redirect(address: string, to: string): void {
    this.#redirects.set(address, to);
    for (const link of [...this.#stores.values()].flat().filter(({ id }) => id === address)) {
      link.reconnect();
      link.node = this.at(to);
    }
  }

  /** The longest quarantine, by the formula in `docs/internals/redlock.md`. */
  get quarantineMs(): number {
    return Math.max(this.run.ttlMs, 2 * this.options.windowMs) * 1.02 + 1_000;
  }

  /** How long grants may stop if most nodes lose their data now. */
  get pauseMs(): number {
    return this.quarantineMs + Math.max(0, this.#lastExitMs + LAST_USE_MS - this.run.world.nowMs);
  }

  /** Returns the Redis at an address, which is running and empty at first. */
  at(address: string): Node {
    const empty = { id: address.slice(0, 2), identity: address, clock: this.clock, isUp: true };
    const node = this.#machines.get(address) ?? { ...empty, keys: new Keys(), links: new Set() };
    this.#machines.set(address, node);
    return node;
  }

  /** Gives every node the stamp of another cluster, so that no new copy begins and only the timer is left. */
  addNeighbour(): void {
    const stamp = [nodeKeys('neighbour').membership, 'record tag', '', 'string'];
    for (const node of this.nodes) node.keys = new Keys(JSON.stringify([...JSON.parse(node.keys.text), stamp]));
  }

  /** Runs `admin init` on these machines. */
  async found(servers: Servers, addresses: readonly string[]): Promise<void> {
    const { options, run } = this;
    this.options = { ...options, addresses };
    const { store } = servers.start(ADMIN, LOW_TTL_MS);
    this.options = options;
    await run.sleep(1);
    await store.nodes?.declareNew();
    await run.sleep(1);
    servers.kill(ADMIN);
    await run.sleep(LAST_USE_MS);
  }

  async prepare(servers: Servers): Promise<void> {
    const { run } = this;
    await this.found(servers, this.options.addresses);
    run.events.set('reconfigure', () => this.#changeTemplate(servers));
    run.events.set('lag', () => run.slowDown(LAG_MS));
    this.at('n1').isUp = !this.setup.isDegraded;
    // These events cost nodes their votes. A cluster without a quorum recovers only once all nodes answer.
    if (this.setup.isDegraded) return;
    run.events.set('clock-back', () => {
      this.clock.stepWall(-run.ttlMs);
      // Keys last longer by the step, and the nodes' time stands still for that long.
      this.#allowQuarantine(run.ttlMs);
    });
    for (const count of [1, 2]) run.events.set(`wipe-${count}`, () => this.#wipe(count));
  }

  open(server: Host): RedlockStore {
    const { run } = this;
    const { addresses, ...shared } = this.options;
    const settings = redlockSettings({ maxTtlMs: server.maxTtlMs, ...shared });
    const together = this.setup.failsTogether ? new Map() : undefined;
    const links = this.nodes.map(
      (node) => new RedisLink(run, server, node, this.#scriptsOf(settings), together, this.setup.failsOnlyCopies),
    );
    const store = new RedlockStore(settings, links, {
      ...server,
      addressOf: (index) => addresses[index] ?? '',
      events: { event: ignore, fatal: (why) => run.fail(why) },
    });
    // A server that starts during a quarantine counts it again.
    if (this.#isBootstrapping()) run.pauses.allow(this.pauseMs);
    this.#stores.set(store, links);
    server.onExit.add(() => {
      this.#stores.delete(store);
      this.#lastExitMs = run.world.nowMs;
    });
    store.open();
    return store;
  }

  /** A server that freezes before it has noticed a loss of data may restart the quarantine when it continues. */
  onFreeze(store: LeaseStore): () => void {
    const hasNoticed = this.#isBootstrapping() && /is quarantined|waits:/.test(store.nodes?.blockingReason() ?? '');
    return () => {
      if (!hasNoticed && this.#isBootstrapping()) this.run.pauses.allow(this.pauseMs);
    };
  }

  /** Returns when the first quorum that any running server would accept for a grant is free of the lease. */
  keptMs(resource: ResourceKey, lease: Reliance): number {
    const nowMs = this.clock.wallMs();
    let endMs = Infinity;
    for (const [store, links] of this.#stores) {
      const { quorum, stamps } = (store.nodes.members as Membership).voterSet;
      const key = store.keys.keyOf(resource);
      const ends = links.map(({ node }) =>
        stamps[node.id] === stampOf(node) ? node.keys.endMsOf(key, lease) + (nowMs - node.clock.wallMs()) : Infinity,
      );
      for (const each of ends) if (each < endMs && ends.filter((other) => other <= each).length >= quorum) endMs = each;
    }
    if (this.#oldKeysUntilMs >= endMs) return endMs - nowMs;
    const oldKey = new LockKeys(TEMPLATES.old).keyOf(resource);
    return (this.nodes.some(({ keys }) => keys.endMsOf(oldKey, lease) > nowMs) ? this.#oldKeysUntilMs : endMs) - nowMs;
  }

  #scriptsOf(settings: RedlockSettings): RunScript {
    return (node, name, args, done) => {
      const atUs = Math.floor(node.clock.wallMs() * 1_000);
      this.engine.execute(this.run, node, { settings, name, args, atUs }, ({ published, reply }) => {
        done(reply);
        for (const hint of published) {
          for (const link of node.links)
            this.run.send(() => link.notify((listener) => listener.released(hint.slice(1))));
        }
      });
    };
  }

  /** Restarts the first nodes without their data. */
  #wipe(count: number): void {
    for (const node of this.nodes.slice(0, count)) restart(node, new Keys());
    if (count > 1) this.#allowQuarantine();
  }

  #isBootstrapping(): boolean {
    return (
      this.run.isArmed && 2 * this.nodes.filter(({ keys }) => keys.record === undefined).length > this.nodes.length
    );
  }

  #allowQuarantine(moreMs = 0): void {
    this.run.pauses.allow(this.pauseMs + moreMs);
    this.run.losses.allow();
  }

  /** Runs `admin reconfigure` at a server with another key template, and later restarts the others with it. */
  async #changeTemplate(servers: Servers): Promise<void> {
    const { run } = this;
    run.events.delete('reconfigure');
    const [endPause, endLosses] = [run.pauses.open(), run.losses.open()];
    this.options = { ...this.options, keyTemplate: TEMPLATES.new };
    const outcome = async (): Promise<string> =>
      (await servers.at(ADMIN).store.nodes?.members?.reconfigure([]))?.message ?? '';
    servers.at(ADMIN);
    await run.sleep(1);
    while (!(await Promise.race([outcome(), run.sleep(1_000)]))?.includes('configured as this')) await run.sleep(500);
    this.#oldKeysUntilMs = Math.max(...this.nodes.map(({ keys }) => keys.latestExpiryMs));
    run.choose('the key template has changed');
    await run.sleep(run.ttlMs);
    run.disturbedMs = run.world.nowMs;
    servers.restartAll();
    // The restarted servers count the quarantine again.
    endPause(this.quarantineMs);
    endLosses();
  }
}

/** Lists the added nodes first, so that they answer first. */
export function addressesOf(count: number): readonly string[] {
  return Array.from({ length: count }, (_, index) => `n${count - index}`);
}

/** Starts another Redis process on the node's machine, with these keys. */
export function restart(node: Node, keys: Keys): void {
  Object.assign(node, { keys, identity: `${node.identity}x`, isUp: true });
  disconnect(node);
}

export function disconnect(node: Node): void {
  for (const link of [...node.links]) link.reconnect();
}
