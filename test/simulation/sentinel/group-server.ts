import { RecordedTelemetry } from '#support/core-rig.js';
import { GROUP, type ModelGroup, type ModelSentinel, ModelSentinelLink } from '#support/redlock/model-group.js';
import { ModelNode } from '#support/redlock/model-node.js';
import type { ModelRedis } from '#support/redlock/model-redis.js';
import type { SeededRandom } from '#support/seeded-random.js';
import type { SimProcess } from '#support/sim-process.js';
import { ServerCore } from '../../../server/src/core/server-core.js';
import type { CoreSettings } from '../../../server/src/core/session-api.js';
import { GroupNode } from '../../../server/src/store/redlock/coordinator/group/group-node.js';
import { RedlockStore } from '../../../server/src/store/redlock/coordinator/redlock-store.js';
import type { GroupSettings, RedlockSettings } from '../../../server/src/store/redlock/coordinator/settings.js';
import type { DeploymentParts, SimServer } from '../deployment.js';
import type { SimNetwork } from '../network.js';
import { TracedNode } from '../redlock/traced-node.js';

const USUAL_MS = { least: 0.05, most: 1.5 };

export type Peer = ModelRedis | ModelSentinel;

/** The faults on the way from a server to a Redis or a Sentinel. They survive a restart of the server. */
export interface Route {
  isCut?: boolean;
  /** For a Sentinel: questions fail at once. */
  isRefused?: boolean;
  /** The longest delay of a request, and of a reply. */
  requestMs?: number;
  replyMs?: number;
}

export interface GroupServerParts extends Pick<DeploymentParts, 'world' | 'polling'> {
  readonly process: SimProcess;
  readonly random: SeededRandom;
  readonly core: CoreSettings;
  readonly redlock: RedlockSettings & { readonly group: GroupSettings };
  readonly group: ModelGroup;
}

/** The real core and Redis store on a model group, in a process that can crash. */
export class GroupServer implements SimServer {
  core: ServerCore | undefined;
  store: RedlockStore | undefined;
  readonly fatal: string[] = [];
  readonly #routes = new Map<Peer, Route>();
  /** The connection to the latest confirmed primary. */
  #node: ModelNode | undefined;

  constructor(private readonly parts: GroupServerParts) {}

  get process(): SimProcess {
    return this.parts.process;
  }

  get running(): boolean {
    return this.core !== undefined;
  }

  start(): void {
    const { core, group, polling, process, random, redlock, world } = this.parts;
    world.note(process.name, 'starts');
    const node = new GroupNode(GROUP, {
      clock: process,
      clockRateDrift: redlock.clockRateDrift,
      confirmedMs: redlock.group.confirmedMs,
      sentinels: group.sentinels.map((sentinel) => this.#linkTo(sentinel)),
      nodeAt: (primary) => this.#nodeAt(group.at(primary)),
    });
    const store = new RedlockStore(redlock, [world.isReplay ? new TracedNode(node, world, process) : node], {
      clock: process,
      random,
      events: {
        event: (event) => {
          if (world.isReplay) world.note(process.name, JSON.stringify(event));
        },
        fatal: (problem) => this.fatal.push(problem),
      },
    });
    this.store = store;
    const watched = polling.begins(process.name, store, process.runId);
    const ports = { store: watched, clock: process, random, telemetry: new RecordedTelemetry() };
    this.core = new ServerCore({ ...core, serverId: process.runId }, ports);
    store.open();
  }

  close(): void {
    void this.store?.close();
  }

  kill(network: SimNetwork): void {
    this.core = undefined;
    this.store = undefined;
    this.process.kill();
    void this.#node?.close();
    network.serverDied(this);
  }

  /** Sets the faults on the way to a Redis or a Sentinel. */
  route(peer: Peer, route: Route): void {
    this.#routes.set(peer, route);
    if (this.#node?.redis !== peer) return;
    if (route.isCut) this.#node.cut('both');
    else this.#node.heal();
  }

  #delayMs(peer: Peer, direction: 'requestMs' | 'replyMs'): number {
    return this.parts.random.between(USUAL_MS.least, this.#routes.get(peer)?.[direction] ?? USUAL_MS.most);
  }

  #newInbox(): (take: () => void) => void {
    const { process } = this;
    const [channel, generation] = [{}, process.generation];
    return (take) => process.take(channel, take, generation);
  }

  #linkTo(sentinel: ModelSentinel): ModelSentinelLink {
    const link = new ModelSentinelLink(sentinel.id, sentinel, this.parts.world, this.#newInbox());
    link.delayMs = () => (this.#routes.get(sentinel)?.isCut ? undefined : this.#delayMs(sentinel, 'replyMs'));
    link.isRefused = () => this.#routes.get(sentinel)?.isRefused === true;
    return link;
  }

  #nodeAt(redis: ModelRedis): ModelNode {
    const node = new ModelNode(redis, this.parts.redlock, { inbox: this.#newInbox(), serverId: this.process.name });
    node.requestMs = () => this.#delayMs(redis, 'requestMs');
    node.replyMs = () => this.#delayMs(redis, 'replyMs');
    if (this.#routes.get(redis)?.isCut) node.cut('both');
    this.#node = node;
    return node;
  }
}
