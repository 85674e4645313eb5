import type { Clock } from '../../../server/src/core/ports/index.js';
import type {
  BatchOperation,
  BatchReply,
  ControlCommand,
  ControlReply,
  NodeBatch,
  NodeFacts,
  NodeFault,
  NodeId,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import { Keyspace } from './keyspace.js';
import { NODE_KEYS } from './node-keys.js';
import type { ScriptHost } from './redis-commands.js';
import type { ScriptRule } from './script-rules.js';

/** 2026-09-21, matching the virtual clock's wall time. */
const EPOCH_MS = 1_789_999_999_000;

/** A connection to a model Redis, as the Redis sees it. */
export interface ModelConnection {
  /** Called when Redis stops or closes the connection. */
  dropped(fault: NodeFault): void;
  /** Called with each message on the channel of hints. */
  hinted(text: string): void;
  /** Runs the periodic verification now. */
  recheck(): void;
}

/** Observes script runs and data loss. */
export interface Witness {
  batch<V extends BatchOperation>(batch: NodeBatch<V>, run: () => BatchReply<V>): BatchReply<V>;
  command(command: ControlCommand, run: () => ControlReply): ControlReply;
  forgot(): void;
}

export interface ModelRedisOptions {
  /** The offset of the node's wall clock from true time. */
  readonly offsetMs?: number;
  /** The rate of the node's clock. */
  readonly rate?: number;
  /** Script rules to disable. */
  readonly without?: readonly ScriptRule[];
  /** Distinguishes this process from others with the same node id. */
  readonly life?: number;
  readonly address?: string;
}

/**
 * Models one Redis process: its keys, identity and wall clock, which tests may step. Each server reaches it through its
 * own `ModelNode`.
 */
export class ModelRedis implements ScriptHost {
  readonly keys: Keyspace;
  readonly without: readonly ScriptRule[];
  readonly address: string;
  /** If set, every call fails with this fault and has no effect. With `cannot_persist`, only writes do. */
  failing: NodeFault | undefined;
  /** Writes that need memory are refused. */
  outOfMemory = false;
  evictedKeys = 0;
  /** Another cluster uses this Redis too. That prevents copies, so only the timer ends a quarantine. */
  hasNeighbour = false;
  /** When the node last lost its data. */
  forgotMs = Number.NEGATIVE_INFINITY;
  /** When the last complete copy to the node ended, and the values that copies have written. Its witness sets both. */
  readonly copied = { atMs: Number.NEGATIVE_INFINITY, values: new Set<string>() };
  witness: Witness | undefined;
  #offsetMs: number;
  #rate: number;
  #life: number;
  #promotions = 0;
  #running = true;
  #paused = false;
  #refusal: NodeFault | undefined;
  /** Calls that arrived while the process was paused, in order. */
  #arrived: (() => void)[] = [];
  readonly #connections = new Set<ModelConnection>();

  constructor(
    readonly world: Pick<Clock, 'nowMs' | 'after'>,
    readonly id: NodeId,
    { offsetMs = 0, rate = 1, without = [], life = 1, address = '' }: ModelRedisOptions = {},
  ) {
    this.#life = life;
    this.address = address;
    this.#offsetMs = offsetMs;
    this.#rate = rate;
    this.without = without;
    this.keys = new Keyspace(() => this.wallMs());
  }

  /** Returns the node's wall clock, in fractional Unix milliseconds. */
  wallMs(): number {
    return EPOCH_MS + this.world.nowMs() * this.#rate + this.#offsetMs;
  }

  get clockUs(): number {
    return Math.floor(this.wallMs() * 1_000);
  }

  get identity(): string {
    return `${this.id}-run-${this.#life}`;
  }

  get facts(): NodeFacts {
    return {
      identity: this.identity,
      promotion: this.#promotions === 0 ? '' : `p${this.#promotions}`,
      version: 'redis 7.0.15',
      evictedKeys: this.evictedKeys,
      isFull: this.outOfMemory,
      hasReplicas: false,
    };
  }

  /** Why a connection cannot be made now. */
  get refusal(): NodeFault | undefined {
    if (!this.#running) return { kind: 'unreachable', message: 'refused the connection' };
    return this.#paused ? { kind: 'timed_out', message: 'timed out' } : this.#refusal;
  }

  /** Counts restarts: a call sent to an earlier process never runs in a later one. */
  get life(): number {
    return this.#life;
  }

  stepClock(byMs: number): void {
    this.#offsetMs += byMs;
  }

  get rate(): number {
    return this.#rate;
  }

  setRate(rate: number): void {
    this.#offsetMs += this.world.nowMs() * (this.#rate - rate);
    this.#rate = rate;
  }

  /** Active expiry: removes all or the chosen expired keys. Otherwise a backward clock step would revive them. */
  sweep(chosen: (key: string) => boolean = () => true): void {
    this.keys.sweep(chosen);
  }

  /** FLUSHALL: connections stay. */
  wipe(): void {
    this.keys.clear();
    this.forgotMs = this.world.nowMs();
    this.witness?.forgot();
  }

  /** Restarts the process immediately, with or without its data. */
  restart(memory: 'empty' | 'kept'): void {
    this.stop();
    this.start(memory);
  }

  stop(): void {
    this.#running = false;
    this.#paused = false;
    this.#arrived = [];
    this.#dropAll({ kind: 'unreachable', message: 'closed the connection' });
  }

  start(memory: 'empty' | 'kept'): void {
    this.#running = true;
    this.#life += 1;
    if (memory === 'kept') return;
    this.wipe();
  }

  /** SIGSTOP: calls wait, and run at `resume`, even those whose sender has gone away. */
  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    for (const run of this.#arrived.splice(0)) run();
  }

  /** Closes all connections and rejects new ones with this fault. */
  refuse(fault: NodeFault): void {
    this.#refusal = fault;
    this.#dropAll(fault);
  }

  accept(): void {
    this.#refusal = undefined;
  }

  /** Simulates a promotion from replica, after which the data may be another node's. */
  promote(): void {
    this.#promotions += 1;
  }

  /** Triggers the periodic verification on every connection. */
  recheck(): void {
    for (const connection of [...this.#connections]) connection.recheck();
  }

  connected(connection: ModelConnection): void {
    this.#connections.add(connection);
  }

  disconnected(connection: ModelConnection): void {
    this.#connections.delete(connection);
  }

  /** Runs a call now, or when the paused process resumes. */
  arrive(run: () => void): void {
    if (!this.#running) return;
    if (this.#paused) this.#arrived.push(run);
    else run();
  }

  publish(channel: string, text: string): void {
    if (channel === NODE_KEYS.hints) for (const connection of [...this.#connections]) connection.hinted(text);
  }

  #dropAll(fault: NodeFault): void {
    for (const connection of [...this.#connections]) connection.dropped(fault);
  }
}
