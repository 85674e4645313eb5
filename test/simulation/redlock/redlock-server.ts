import { RecordedTelemetry } from '#support/core-rig.js';
import type { PollingChecker } from '#support/history/polling-checker.js';
import type { ModelRedis } from '#support/redlock/model-redis.js';
import type { SeededRandom } from '#support/seeded-random.js';
import type { SimProcess } from '#support/sim-process.js';
import type { World } from '#support/world.js';
import type { Hash, ResourceKey } from '../../../server/src/core/names.js';
import { ServerCore } from '../../../server/src/core/server-core.js';
import type { CoreSettings } from '../../../server/src/core/session-api.js';
import { LockKeys } from '../../../server/src/store/redlock/coordinator/keys.js';
import { lockValue, type RedisNode } from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import type { RedlockStore } from '../../../server/src/store/redlock/coordinator/redlock-store.js';
import type { RedlockSettings } from '../../../server/src/store/redlock/coordinator/settings.js';
import type { SimServer } from '../deployment.js';
import type { SimNetwork } from '../network.js';
import type { ExtensionChecker } from './extension-checker.js';
import { GrantChecker } from './grant-checker.js';
import { LeftoverChecker } from './leftover-checker.js';
import { ProposalChecker } from './proposal-checker.js';
import { TracedNode } from './traced-node.js';
import { type ServerCheckers, WatchedNode, WatchedStore } from './watched-node.js';

/** The normal message delay between a server and a node. */
const USUAL_MS = { least: 0.05, most: 1.5 };

/** The faults on the link from a server to a node. They survive a server restart. */
interface LinkState {
  cut: LinkDirection | undefined;
  /** The longest a message may take. */
  maxRequestMs: number;
  maxReplyMs: number;
  /** The share of calls that arrive twice. */
  duplicates: number;
  /** The process that is reached instead, from the next start of the server on. */
  instead: ModelRedis | undefined;
}

/** The usual maximum delay of a duplicate. A few arrive much later. */
const LATEST_COPY_MS = 400;
const STRAY_SHARE = 0.2;
const LATEST_STRAY_MS = 6_000;

export type LinkDirection = 'requests' | 'replies' | 'both';

export interface RedlockServerParts {
  readonly world: World;
  readonly process: SimProcess;
  readonly random: SeededRandom;
  readonly core: CoreSettings;
  readonly redlock: RedlockSettings;
  readonly redises: readonly ModelRedis[];
  readonly listed: number;
  /** The smallest quorum during the run. */
  readonly quorum: number;
  readonly polling: PollingChecker;
  readonly extensionChecker: ExtensionChecker;
  readonly putBack: ServerCheckers['putBack'];
  /** Node clocks may be faulty, so servers may disqualify nodes. */
  readonly clocksMove: boolean;
  violated(guarantee: string, what: string, lock: string): void;
}

/** Returns a node's id, which survives the replacement of its machine. */
export function nodeIdOf(node: number): string {
  return `redis-${node + 1}`;
}

/** The real core and Redis store on model nodes, in a process that can crash. */
export class RedlockServer implements SimServer {
  core: ServerCore | undefined;
  /** The fatal errors that the store reported. */
  readonly fatal: string[] = [];
  readonly #links: readonly LinkState[];
  /** The number of configured nodes. Takes effect at the next start. */
  listed: number;
  #store: RedlockStore | undefined;
  /** The run that refused its configuration. A real server exits then, and so cleans nothing up. */
  #refusedRun: number | undefined;
  #nodes: readonly WatchedNode[] = [];

  constructor(private readonly parts: RedlockServerParts) {
    const { most } = USUAL_MS;
    this.listed = parts.listed;
    this.#links = parts.redises.map(() => ({
      ...{ cut: undefined, maxRequestMs: most, maxReplyMs: most, duplicates: 0, instead: undefined },
    }));
  }

  get process(): SimProcess {
    return this.parts.process;
  }

  get running(): boolean {
    return this.core !== undefined;
  }

  get store(): RedlockStore | undefined {
    return this.#store;
  }

  start(): void {
    const { polling, world, process, random, core, redlock, redises } = this.parts;
    world.note(process.name, 'starts');
    const { generation } = process;
    const watches = this.#watches();
    this.#nodes = redises.slice(0, this.listed).map((redis, index) => {
      const channel = {};
      const inbox = (take: () => void): void => process.take(channel, take, generation);
      const link = this.#link(index);
      const options = { inbox, serverId: process.name };
      const node = new WatchedNode(nodeIdOf(index), watches, link.instead ?? redis, redlock, options);
      node.duplicateMs = () => {
        if (link.duplicates === 0 || !random.chance(link.duplicates)) return undefined;
        node.copied();
        return random.between(0, random.chance(STRAY_SHARE) ? LATEST_STRAY_MS : LATEST_COPY_MS);
      };
      node.requestMs = () => random.between(USUAL_MS.least, link.maxRequestMs);
      node.replyMs = () => random.between(USUAL_MS.least, link.maxReplyMs);
      if (link.cut !== undefined) node.cut(link.cut);
      return node;
    });
    const nodes: RedisNode[] = this.#nodes.map((node) =>
      world.isReplay ? new TracedNode(node, world, process) : node,
    );
    const store = new WatchedStore(watches, redlock, nodes, {
      clock: process,
      random,
      addressOf: (node) => (this.#link(node).instead ?? redises[node])?.address ?? '',
      events: {
        event: (event) => {
          if (world.isReplay) world.note(process.name, JSON.stringify(event));
        },
        fatal: (problem) => this.#fatal(problem),
      },
    });
    this.#store = store;
    this.core = new ServerCore(
      { ...core, serverId: process.runId },
      {
        store: polling.begins(process.name, store, process.runId),
        clock: process,
        random,
        telemetry: new RecordedTelemetry(),
      },
    );
    store.open();
  }

  #watches(): ServerCheckers {
    const { clocksMove, extensionChecker, process, putBack, quorum, redises, redlock, violated, world } = this.parts;
    const leftovers: LeftoverChecker = new LeftoverChecker(redlock, {
      nowMs: () => world.nowMs,
      isRepaired: (value) => (putBack.get(value) ?? leftovers) !== leftovers,
      hasQuorumWithout: (slow) => {
        const nodes = this.#store?.nodes;
        if (nodes === undefined) return false;
        const voting = nodes.report().filter(({ id, state }) => state === 'admitted' && !slow.includes(id));
        return voting.length >= nodes.quorum;
      },
      violated: (what, lock) => void (this.#refusedRun === process.generation || violated('I6', what, lock)),
    });
    const isAdmitted = (node: string): boolean =>
      this.#store?.nodes.report().some(({ id, state }) => id === node && state === 'admitted') === true;
    const grants = new GrantChecker({
      ...{ settings: redlock, quorum, violated },
      nowMs: () => process.nowMs(),
      nodesUs: () => redises[0]?.clockUs ?? 0,
      mayVote: (node) => !clocksMove || isAdmitted(node),
    });
    return {
      leftovers,
      grants,
      extensionChecker,
      putBack,
      proposals: new ProposalChecker(violated),
      adopted: new Map(),
      process,
    };
  }

  close(): void {
    void this.#store?.close();
  }

  kill(network: SimNetwork): void {
    this.core = undefined;
    this.#store = undefined;
    this.process.kill();
    for (const node of this.#nodes) void node.close();
    network.serverDied(this);
  }

  /** Drops all messages on a link, in one direction or both. */
  cut(node: number, direction: LinkDirection): void {
    this.#link(node).cut = direction;
    this.#nodes[node]?.cut(direction);
  }

  heal(node: number): void {
    this.#link(node).cut = undefined;
    this.#nodes[node]?.heal();
  }

  /** Resets a connection and loses the replies in flight. */
  disconnect(node: number): void {
    this.#nodes[node]?.dropped({ kind: 'unreachable', message: 'closed the connection' });
  }

  /** Sets a link's maximum delay. The default restores the normal one. */
  slow(node: number, direction: LinkDirection, maxDelayMs: number = USUAL_MS.most): void {
    const link = this.#link(node);
    if (direction !== 'replies') link.maxRequestMs = maxDelayMs;
    if (direction !== 'requests') link.maxReplyMs = maxDelayMs;
  }

  /** Duplicates a fraction of the calls to a node. */
  duplicate(node: number, share: number): void {
    this.#link(node).duplicates = share;
  }

  /** Proposes a token far from the node's time, and releases it if it is accepted. */
  proposeSkewedToken(node: number, resource: ResourceKey, byUs: number): void {
    const { random, redises, redlock } = this.parts;
    const key = new LockKeys(redlock.keyTemplate).keyOf(resource);
    const hash = [...random.bytes(16)].map((byte) => byte.toString(16).padStart(2, '0')).join('');
    const token = Math.floor((redises[node]?.clockUs ?? 0) + byUs);
    const entry = {
      key,
      value: lockValue(hash as Hash, token),
      expiryMs: LATEST_COPY_MS,
      earlierHashes: [],
      waits: false,
    };
    this.#nodes[node]?.sendUnchecked({ operation: 'acquire', entries: [entry] }, (reply) => {
      if (reply.kind !== 'votes' || reply.votes[0]?.kind !== 'ok') return;
      const taken = { key, values: [entry.value], tombstone: token };
      this.#nodes[node]?.sendUnchecked({ operation: 'release', entries: [taken] }, () => undefined);
    });
  }

  /** Points a node's address at another Redis from the next start on. `undefined` restores it. */
  misdirect(node: number, instead: ModelRedis | undefined): void {
    this.#link(node).instead = instead;
  }

  /** Records a fatal error, unless the server is misconfigured and therefore right to stop. */
  #fatal(problem: string): void {
    if (this.#links.every(({ instead }) => instead === undefined)) this.fatal.push(problem);
    else {
      this.#refusedRun = this.process.generation;
      this.parts.world.note(this.process.name, `refuses: ${problem}`);
    }
  }

  #link(node: number): LinkState {
    const link = this.#links[node];
    if (link === undefined) throw new RangeError(`there is no node ${node}`);
    return link;
  }
}
