import { systemClock } from '../../server/src/process/system-clock.js';
import { systemRandom } from '../../server/src/process/system-random.js';
import type {
  BatchOperation,
  BatchOperations,
  BatchReply,
  ClusterConfiguration,
  ControlCommand,
  ControlReply,
  ExpectedStamps,
  NodeFacts,
  NodeFault,
} from '../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import { IoredisNode, type IoredisNodeOptions } from '../../server/src/store/redlock/node/ioredis-node.js';
import type { NodeTls } from '../../server/src/store/redlock/node/node-address.js';
import { nodeKeys } from '../../server/src/store/redlock/node/node-keys.js';
import { eventually, PATIENCE_MS, within } from './deadline.js';
import { nodeAddress } from './node-address.js';
import type { RedisServer } from './redis-server.js';
import { admitNodes } from './redlock/admit-nodes.js';

export const CONFIGURATION = { hash: 'c0ffee', generation: 1 } as const;
export const SETTINGS: IoredisNodeOptions['settings'] = {
  windowMs: 60_000,
  ballotMs: 600_000,
  stampTtlMs: 300_000,
  keyTemplate: 'holdfast:{ns}:lock:{name}',
  configuration: CONFIGURATION,
};

export interface RigOptions {
  readonly tls?: NodeTls;
  readonly serverId?: string;
  readonly clusterId?: string;
  readonly settings?: Partial<IoredisNodeOptions['settings']>;
  readonly clock?: IoredisNodeOptions['clock'];
}

export type NodeEvent =
  | { readonly kind: 'verified'; readonly facts: NodeFacts }
  | { readonly kind: 'down'; readonly fault: NodeFault }
  | { readonly kind: 'released'; readonly key: string }
  | { readonly kind: 'message'; readonly message: string };

/** Connects the server's Redis node client to a real Redis, and records its events. */
export class NodeRig {
  readonly node: IoredisNode;
  readonly events: NodeEvent[] = [];
  /** The membership stamps that batches expect. */
  expectedStamps: ExpectedStamps = {};

  constructor(url: string, options: RigOptions = {}) {
    this.node = new IoredisNode({
      id: 'redis-1',
      address: nodeAddress(url),
      tls: options.tls,
      clusterId: options.clusterId ?? 'main',
      serverId: options.serverId ?? 'server-1',
      settings: { ...SETTINGS, ...options.settings },
      clock: options.clock ?? systemClock,
      random: systemRandom(),
    });
    this.node.open({
      verified: (facts) => void this.events.push({ kind: 'verified', facts }),
      down: (fault) => void this.events.push({ kind: 'down', fault }),
      released: (key) => void this.events.push({ kind: 'released', key }),
      onMessage: (message) => void this.events.push({ kind: 'message', message }),
    });
  }

  /** Verified for the first time. */
  static async verified(url: string, options: RigOptions = {}): Promise<NodeRig> {
    const rig = new NodeRig(url, options);
    await rig.waitForEvent((event) => event.kind === 'verified');
    return rig;
  }

  /** Verified and admitted, as the only node of a new cluster. */
  static async admitted(url: string, options: RigOptions = {}): Promise<NodeRig> {
    const rig = await NodeRig.verified(url, options);
    await rig.declare(options.settings?.configuration);
    return rig;
  }

  /** Admits the node as the only member of a new cluster. */
  async declare(configuration: ClusterConfiguration = CONFIGURATION): Promise<ExpectedStamps> {
    const event = this.events.findLast(({ kind }) => kind === 'verified');
    if (event?.kind !== 'verified') throw new Error('not verified');
    const node = { id: this.node.id, facts: event.facts, command: (command: ControlCommand) => this.command(command) };
    this.expectedStamps = await admitNodes([node], configuration);
    return this.expectedStamps;
  }

  /** Waits for the first matching event, starting at index `from`. */
  waitForEvent(fits: (event: NodeEvent) => boolean, from = 0): Promise<NodeEvent> {
    return eventually(PATIENCE_MS, 'an event of the node', () => this.events.slice(from).find(fits));
  }

  async down(from = 0): Promise<NodeFault> {
    const event = await this.waitForEvent(({ kind }) => kind === 'down', from);
    if (event.kind !== 'down') throw new Error('no down event was received');
    return event.fault;
  }

  batch<V extends BatchOperation>(
    operation: V,
    ...entries: readonly BatchOperations[V]['entry'][]
  ): Promise<BatchReply<V>> {
    const answered = new Promise<BatchReply<V>>((resolve, reject) => {
      let answers = 0;
      this.node.batch({ operation, entries, expectedStamps: this.expectedStamps }, (reply) => {
        answers += 1;
        if (answers > 1) reject(new Error(`${operation} was answered twice`));
        else resolve(reply);
      });
    });
    return within(PATIENCE_MS, `${operation} to be answered`, answered);
  }

  /** Sends a batch and returns its votes. Throws if the node did not vote. */
  async votes<V extends BatchOperation>(
    operation: V,
    ...entries: readonly BatchOperations[V]['entry'][]
  ): Promise<readonly BatchOperations[V]['vote'][]> {
    const reply = await this.batch(operation, ...entries);
    if (reply.kind !== 'votes') throw new Error(`${operation}: ${JSON.stringify(reply)}`);
    return reply.votes;
  }

  /** The vote of one entry. */
  async vote<V extends BatchOperation>(
    operation: V,
    entry: BatchOperations[V]['entry'],
  ): Promise<BatchOperations[V]['vote']> {
    const [vote] = await this.votes(operation, entry);
    if (vote === undefined) throw new Error(`${operation} has no vote`);
    return vote;
  }

  command(command: ControlCommand): Promise<ControlReply> {
    return within(
      PATIENCE_MS,
      `${command.kind} to be answered`,
      new Promise((resolve) => this.node.command(command, resolve)),
    );
  }
}

/** Resolves when the hint channel has this many subscribers. */
export async function listeners(redis: RedisServer, count: number): Promise<void> {
  await eventually(PATIENCE_MS, `${count} to listen for hints`, async () => {
    const [, listening] = await redis.client.pubsub('NUMSUB', nodeKeys('main').hints);
    return Number(listening) === count ? true : undefined;
  });
}
