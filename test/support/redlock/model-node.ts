import type {
  BatchOperation,
  BatchReply,
  ControlCommand,
  ControlReply,
  NodeBatch,
  NodeFacts,
  NodeFault,
  NodeId,
  NodeListener,
  RedisNode,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import type { RedlockSettings } from '../../../server/src/store/redlock/coordinator/settings.js';
import { MESSAGE } from '../../../server/src/store/redlock/node/hints.js';
import type { ModelConnection, ModelRedis } from './model-redis.js';
import { NODE_KEYS } from './node-keys.js';
import { NodeScripts } from './node-scripts.js';

/** The reconnect delay. */
const RETRY_MS = 100;
/** The prefix of the hint that a lock with waiters was released. */
const RELEASED = 'r';

/** The scripts that write nothing, which a Redis still runs while it cannot persist. */
const READS: ReadonlySet<BatchOperation | ControlCommand['kind']> = new Set(['pulse', 'census', 'read', 'scan']);

/** Delivers input immediately, or later if the server's process is stalled. */
export type Inbox = (take: () => void) => void;

export interface ModelNodeOptions {
  /** Defaults to immediate delivery. */
  readonly inbox?: Inbox;
  /** Identifies the server in waiter lists. */
  readonly serverId?: string;
}

interface Faulted {
  readonly kind: 'fault';
  readonly fault: NodeFault;
}

interface Unanswered {
  fail(fault: NodeFault): void;
}

/** One connection, from its verification to its end. */
interface Connection {
  readonly life: number;
  identity: string;
  /** Whether neither end has closed the connection. */
  open: boolean;
  /** Whether a message was lost, which also blocks all later ones. */
  broken: boolean;
  /** Keeps each direction in order. Messages on different connections may overtake each other. */
  lastArrivalMs: number;
  lastReplyMs: number;
  readonly unanswered: Set<Unanswered>;
}

/**
 * A `RedisNode` that connects a server to a model Redis in virtual time. Requests and replies are delayed but stay in
 * order on a connection, and each call runs one of the store's Lua scripts.
 */
export class ModelNode implements RedisNode, ModelConnection {
  /** The request and reply latencies, sampled per message. */
  requestMs: () => number = () => 0.25;
  replyMs: () => number = () => 0.25;
  /** The delay of a duplicate request, or `undefined` for no duplicate. */
  duplicateMs: () => number | undefined = () => undefined;
  callsMade = 0;
  #cut: { readonly requests: boolean; readonly replies: boolean } = { requests: false, replies: false };
  #listener: NodeListener | undefined;
  #connection: Connection | undefined;
  #reportedFault: string | undefined;
  #scripts: NodeScripts | undefined;
  readonly #inbox: Inbox;
  readonly #serverId: string;

  constructor(
    /** Tests may redirect the address. An open connection stays with the old Redis. */
    public redis: ModelRedis,
    private readonly settings: RedlockSettings,
    { inbox = (take) => take(), serverId = 'server-1' }: ModelNodeOptions = {},
  ) {
    this.#inbox = inbox;
    this.#serverId = serverId;
  }

  get id(): NodeId {
    return this.redis.id;
  }

  open(listener: NodeListener): void {
    this.#listener = listener;
    this.#connect();
  }

  batch<V extends BatchOperation>(batch: NodeBatch<V>, answered: (reply: BatchReply<V>) => void): void {
    const { witness } = this.redis;
    this.#call<BatchReply<V>>(
      (scripts) => {
        const run = (): BatchReply<V> => scripts.batch(batch, this.#serverId, this.id);
        return witness === undefined ? run() : witness.batch(batch, run);
      },
      answered,
      READS.has(batch.operation),
    );
  }

  command(command: ControlCommand, answered: (reply: ControlReply) => void): void {
    const { witness } = this.redis;
    this.#call<ControlReply>(
      (scripts) => {
        const run = (): ControlReply => scripts.command(command);
        return witness === undefined ? run() : witness.command(command, run);
      },
      answered,
      READS.has(command.kind),
    );
  }

  /** Silently drops messages in one or both directions, and blocks new connections. */
  cut(direction: 'requests' | 'replies' | 'both'): void {
    this.#cut = { requests: direction !== 'replies', replies: direction !== 'requests' };
  }

  /** Ends the partition. A connection that lost a message stays silent until it is replaced. */
  heal(): void {
    this.#cut = { requests: false, replies: false };
  }

  reconnect(): void {
    this.#end({ kind: 'unreachable', message: 'gave no answer, so the connection was closed' });
  }

  reconnectIfMoved(): void {
    const connection = this.#connection;
    if (connection === undefined || connection.identity === this.redis.facts.identity) return;
    this.#end({ kind: 'unreachable', message: 'has moved' });
  }

  close(): Promise<void> {
    this.#listener = undefined;
    this.#end({ kind: 'unreachable', message: 'the connection was closed' });
    return Promise.resolve();
  }

  dropped(fault: NodeFault): void {
    this.#end(fault);
  }

  hinted(text: string): void {
    const connection = this.#connection;
    if (connection === undefined) return;
    this.#reply(connection, () => {
      if (text.startsWith(MESSAGE)) this.#listener?.onMessage(text.slice(1));
      else if (text.startsWith(RELEASED)) this.#listener?.released(text.slice(1));
    });
  }

  broadcast(message: string): void {
    const connection = this.#connection;
    if (connection !== undefined)
      this.#request(connection, () => this.redis.publish(NODE_KEYS.hints, MESSAGE + message));
  }

  recheck(): void {
    const connection = this.#connection;
    if (connection === undefined) return;
    this.#request(connection, () => {
      const { facts } = this.redis;
      this.#reply(connection, () => {
        connection.identity = facts.identity;
        this.#reportVerified(facts);
      });
    });
  }

  #call<Reply>(
    run: (scripts: NodeScripts) => Reply,
    answered: (reply: Reply | Faulted) => void,
    isRead: boolean,
  ): void {
    this.callsMade += 1;
    const connection = this.#connection;
    if (connection === undefined) {
      answered({ kind: 'fault', fault: { kind: 'unverified', message: 'is not connected' } });
      return;
    }
    const call: Unanswered = {
      fail(fault) {
        answered({ kind: 'fault', fault });
      },
    };
    connection.unanswered.add(call);
    // A script is bound to the identity that was verified when it was sent.
    const { identity } = connection;
    this.#request(connection, () => {
      const failing = isRead && this.redis.failing?.kind === 'cannot_persist' ? undefined : this.redis.failing;
      const reply =
        failing === undefined ? run(this.#scriptsFor(identity)) : ({ kind: 'fault', fault: failing } as const);
      this.#reply(connection, () => {
        if (connection.unanswered.delete(call)) answered(reply);
      });
    });
  }

  #scriptsFor(identity: string): NodeScripts {
    if (this.#scripts?.redis !== this.redis || this.#scripts.identity !== identity)
      this.#scripts = new NodeScripts(this.redis, identity, this.settings);
    return this.#scripts;
  }

  /** Delivers a request even if the connection closes meanwhile, unless Redis has restarted. */
  #request(connection: Connection, run: () => void): void {
    if (this.#cut.requests) connection.broken = true;
    if (connection.broken) return;
    const { world } = this.redis;
    connection.lastArrivalMs = Math.max(connection.lastArrivalMs, world.nowMs() + this.requestMs());
    const arrivesInMs = connection.lastArrivalMs - world.nowMs();
    world.after(arrivesInMs, () => this.#arrive(connection, run));
    const duplicateMs = this.duplicateMs();
    if (duplicateMs !== undefined) {
      world.after(arrivesInMs + duplicateMs, () => this.#arrive(connection, run));
    }
  }

  #arrive({ life }: Connection, run: () => void): void {
    this.redis.arrive(() => {
      if (this.redis.life === life) run();
    });
  }

  #reply(connection: Connection, take: () => void): void {
    if (this.#cut.replies) connection.broken = true;
    if (connection.broken || !connection.open) return;
    const { world } = this.redis;
    connection.lastReplyMs = Math.max(connection.lastReplyMs, world.nowMs() + this.replyMs());
    world.after(connection.lastReplyMs - world.nowMs(), () => {
      this.#inbox(() => {
        if (connection.open) take();
      });
    });
  }

  #connect(): void {
    const { world } = this.redis;
    world.after(this.requestMs() + this.replyMs(), () => this.#inbox(() => this.#verify()));
  }

  #verify(): void {
    if (this.#listener === undefined || this.#connection !== undefined) return;
    const cut = this.#cut.requests || this.#cut.replies;
    const refusal: NodeFault | undefined = cut ? { kind: 'timed_out', message: 'timed out' } : this.redis.refusal;
    if (refusal !== undefined) {
      this.#reportDown(refusal);
      this.redis.world.after(RETRY_MS, () => this.#connect());
      return;
    }
    const { facts, life } = this.redis;
    const fresh = { open: true, broken: false, lastArrivalMs: 0, lastReplyMs: 0 };
    this.#connection = { ...fresh, life, identity: facts.identity, unanswered: new Set() };
    this.redis.connected(this);
    this.#reportVerified(facts);
  }

  #reportVerified(facts: NodeFacts): void {
    const unwanted = this.#listener?.verified(facts);
    if (unwanted === undefined) this.#reportedFault = undefined;
    else this.#end(unwanted);
  }

  #end(fault: NodeFault): void {
    const connection = this.#connection;
    if (connection === undefined) return;
    connection.open = false;
    this.#connection = undefined;
    this.redis.disconnected(this);
    this.redis.world.after(0, () => {
      this.#inbox(() => {
        for (const call of connection.unanswered) call.fail(fault);
        connection.unanswered.clear();
        this.#reportDown(fault);
      });
    });
    this.redis.world.after(RETRY_MS, () => this.#connect());
  }

  #reportDown(fault: NodeFault): void {
    const received = `${fault.kind} ${fault.message}`;
    if (this.#reportedFault === received) return;
    this.#reportedFault = received;
    this.#listener?.down(fault);
  }
}
