import type { Clock } from '../../../server/src/core/ports/index.js';
import type {
  Sentinel,
  SentinelAnswer,
  SentinelReplies,
} from '../../../server/src/store/redlock/coordinator/group/primary-watch.js';
import type { HostPort, NodeFault } from '../../../server/src/store/redlock/coordinator/nodes/node-state.js';
import type { Inbox } from './model-node.js';
import { ModelRedis, type ModelRedisOptions } from './model-redis.js';

export const GROUP = 'main';
const PORT = 6379;
const REPLICA: NodeFault = { kind: 'read_only', message: 'is a replica' };
const REFUSED: SentinelAnswer = { kind: 'fault', fault: { kind: 'unreachable', message: 'refused the connection' } };

/** What one Sentinel believes. */
export class ModelSentinel {
  epoch = 0;
  /** Empty until the Sentinel has read the primary's `INFO`. */
  identity: string;
  /** The old primary, while this Sentinel leads a failover and the other replicas have not followed yet. */
  leadsFrom: ModelRedis | undefined;
  /** When the Sentinel started, or last changed the address that `MASTER` shows. */
  #resetMs: number;

  constructor(
    readonly id: string,
    public primary: ModelRedis,
    private readonly world: Pick<Clock, 'nowMs'>,
  ) {
    this.identity = primary.identity;
    this.#resetMs = world.nowMs();
  }

  /** Adopts a configuration if it is newer. */
  learn(epoch: number, primary: ModelRedis): void {
    if (epoch <= this.epoch) return;
    if (primary === this.primary) this.epoch = epoch;
    else this.restart(epoch, primary);
  }

  /** Promotes a replica. `MASTER` shows the old primary until `refresh`. */
  lead(epoch: number, primary: ModelRedis): void {
    if (this.leadsFrom !== undefined) this.refresh();
    [this.epoch, this.primary, this.leadsFrom] = [epoch, primary, this.primary];
  }

  /** Starts with a configuration, which may be an old one. By default, the Sentinel has kept its file. */
  restart(epoch = this.epoch, primary = this.primary): void {
    [this.epoch, this.primary, this.identity, this.leadsFrom] = [epoch, primary, '', undefined];
    this.#resetMs = this.world.nowMs();
  }

  refresh(): void {
    if (this.leadsFrom !== undefined) this.restart();
    this.identity = this.primary.identity;
  }

  replies(): SentinelReplies {
    const shown = this.leadsFrom ?? this.primary;
    const identity = this.leadsFrom?.identity ?? this.identity;
    const ageMs = Math.floor(this.world.nowMs() - this.#resetMs);
    const master = { host: shown.address, port: PORT, epoch: String(this.epoch), identity, ageMs };
    const address = { host: this.primary.address, port: PORT };
    return { kind: 'replies', id: this.id, before: master, address, after: master };
  }
}

/** One server's connection to a model Sentinel. */
export class ModelSentinelLink implements Sentinel {
  /** The delay of a question or an answer, or `undefined` if it is lost. */
  delayMs: () => number | undefined = () => 0.25;
  /** Whether a question fails at once. */
  isRefused: () => boolean = () => false;

  constructor(
    readonly name: string,
    private readonly sentinel: Pick<ModelSentinel, 'replies'>,
    private readonly world: Pick<Clock, 'after'>,
    private readonly inbox: Inbox = (take) => take(),
  ) {}

  ask(answered: (answer: SentinelAnswer) => void): void {
    this.#send(() => {
      const replies = this.isRefused() ? REFUSED : this.sentinel.replies();
      this.#send(() => this.inbox(() => answered(replies)));
    });
  }

  disconnect(): void {
    // An answer may still arrive, which the watch must ignore.
  }

  #send(arrived: () => void): void {
    const delayMs = this.delayMs();
    if (delayMs !== undefined) this.world.after(delayMs, arrived);
  }
}

/**
 * Models a primary with replicas and Sentinels. A replica has all writes of its source until `stall`, so a failover can
 * lose any suffix of them. Nothing happens by itself: an old primary keeps taking writes until it is told to `follow`.
 */
export class ModelGroup {
  readonly redises: readonly ModelRedis[];
  readonly sentinels: readonly ModelSentinel[];
  /** The newest configuration, which not every Sentinel need know. */
  epoch = 0;
  primary: ModelRedis;
  /** The source of each replica that is up to date. Its keys are copied when it stalls. */
  readonly #sources = new Map<ModelRedis, ModelRedis>();

  constructor(world: Pick<Clock, 'nowMs' | 'after'>, sentinels = 3, options: () => ModelRedisOptions = () => ({})) {
    this.redises = ['a', 'b', 'c'].map(
      (address, index) => new ModelRedis(world, GROUP, { ...options(), address, life: 1_000 * (index + 1) }),
    );
    this.primary = this.at({ host: 'a' });
    this.sentinels = Array.from(
      { length: sentinels },
      (_, index) => new ModelSentinel(`s${index + 1}`, this.primary, world),
    );
    for (const redis of this.redises) this.follow(redis);
  }

  at({ host }: Pick<HostPort, 'host'>): ModelRedis {
    const redis = this.redises.find(({ address }) => address === host);
    if (redis === undefined) throw new RangeError(`there is no Redis at ${host}`);
    return redis;
  }

  /** Makes a Redis an up-to-date replica of the current primary, unless it is that primary. */
  follow(redis: ModelRedis): void {
    if (redis === this.primary) return;
    this.stallReplicasOf(redis);
    redis.failing = REPLICA;
    redis.refuse(REPLICA);
    this.#sources.set(redis, this.primary);
  }

  /** Stops a replica's replication. */
  stall(replica: ModelRedis): void {
    const source = this.#sources.get(replica);
    if (source !== undefined) replica.keys.copyFrom(source.keys);
    this.#sources.delete(replica);
  }

  stallReplicasOf(redis: ModelRedis): void {
    for (const [replica, source] of [...this.#sources]) if (source === redis) this.stall(replica);
  }

  /** Starts an epoch with this primary, and tells no Sentinel yet. An old primary notices nothing of its return. */
  promote(redis: ModelRedis): void {
    this.stall(redis);
    if (redis.failing !== undefined) redis.promote();
    redis.failing = undefined;
    redis.accept();
    this.epoch += 1;
    this.primary = redis;
  }

  /** Tells these Sentinels of the newest configuration. */
  announce(sentinels = this.sentinels): void {
    for (const sentinel of sentinels) {
      sentinel.learn(this.epoch, this.primary);
      sentinel.refresh();
    }
  }
}
