import type {
  BatchOperation,
  BatchReply,
  ControlCommand,
  ControlReply,
  NodeBatch,
  NodeFault,
  NodeListener,
  RedisNode,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import { payloadOf, readBatchReply } from '../../../server/src/store/redlock/node/scripts/batch-scripts.js';
import { runControlCommand } from '../../../server/src/store/redlock/node/scripts/control-scripts.js';
import { type RedisProcess, type ScriptCall, statusOf } from './lua-engine.js';
import { ANSWER_FAULTS, breaks, type Fault, ignore, type Pipe, REQUEST_FAULTS, type Run } from './run.js';
import { type Host, isAlive } from './servers.js';

const RECONNECT_MS = 10;
/** How often a server tries to reach a node that is down. */
const RETRY_MS = 250;
const CLOSED: NodeFault = { kind: 'unreachable', message: 'closed the connection' };
const FACTS = { promotion: '', version: 'redis 7', evictedKeys: 0, isFull: false, hasReplicas: false };

type Outcome =
  { readonly kind: 'reply'; readonly reply: unknown } | { readonly kind: 'fault'; readonly fault: NodeFault };
type Settle = (outcome: Outcome) => void;
export type RunScript = (node: Node, name: string, args: ScriptCall['args'], done: (reply: unknown) => void) => void;

export interface Node extends RedisProcess {
  readonly id: string;
  clock: Host['clock'];
  isUp: boolean;
  /** The name of a server that cannot reach the node. */
  cutFrom?: string | undefined;
  /** The links that are connected. */
  readonly links: Set<RedisLink>;
}

/** Stands in for `IoredisNode`. Each call and each reply is a point, except for pings. */
export class RedisLink implements RedisNode {
  readonly id: string;
  readonly reconnectIfMoved = ignore;
  #listener: NodeListener | undefined;
  #lastPing = { stamp: '', offsetMs: 0 };
  #copySteps = 0;
  #line: { readonly up: Pipe; readonly down: Pipe; readonly pending: Set<Settle> } | undefined;

  constructor(
    private readonly run: Run,
    private readonly server: Host,
    /** The Redis to which the address leads at the next connection. */
    public node: Node,
    private readonly runScript: RunScript,
    /** If set, all copies of a batch have one fault, and so have all replies. */
    private readonly together: Map<object, (Fault | undefined)[]> | undefined,
    private readonly failsOnlyCopies = false,
  ) {
    this.id = node.id;
    server.onExit.add(() => void this.close());
  }

  open(listener: NodeListener): void {
    const { node, run } = this;
    this.#listener = listener;
    run.send(() => {
      if (!isAlive(this.server)) return;
      if (!node.isUp || node.cutFrom === this.server.clock.name) {
        this.server.clock.after(RETRY_MS, () => this.open(listener));
        return listener.down(CLOSED);
      }
      this.#line = {
        up: run.newPipe({ lags: true }),
        down: run.newPipe({ lags: true, to: this.server.clock }),
        pending: new Set(),
      };
      node.links.add(this);
      listener.verified({ ...FACTS, identity: node.identity });
    });
  }

  batch<V extends BatchOperation>(batch: NodeBatch<V>, answered: (reply: BatchReply<V>) => void): void {
    const { entries, longestMs } = payloadOf(batch);
    const args = [entries, this.server.id, batch.expectedStamps?.[this.id] ?? '', longestMs];
    const settle: Settle = (outcome) =>
      answered(outcome.kind === 'fault' ? outcome : readBatchReply(batch, outcome.reply));
    this.#send(batch.operation, args, settle, batch);
  }

  command(command: ControlCommand, answered: (reply: ControlReply) => void): void {
    if (command.kind === 'pulse' && this.#line?.pending.size === 0 && this.run.lagMs === 0) {
      const [wallMs, last] = [this.node.clock.wallMs(), this.#lastPing];
      const status = statusOf(this.node, Math.floor(wallMs * 1_000));
      this.#lastPing = { stamp: status.stamp, offsetMs: Math.round(wallMs - this.server.clock.nowMs()) };
      // A ping that shows nothing new is answered at once, which saves most of a long run's steps.
      if (last.stamp === status.stamp && last.offsetMs === this.#lastPing.offsetMs)
        return void answered({ kind: 'done', outcome: command, status });
    }
    void runControlCommand(command, (name, args) => new Promise((settle) => this.#send(name, args, settle))).then(
      answered,
    );
  }

  broadcast(message: string): void {
    this.#line?.up(() => {
      for (const link of this.node.links) link.notify((listener) => listener.onMessage(message));
    });
  }

  /** Passes on what the node has published, once the server is running. */
  notify(deliver: (listener: NodeListener) => void): void {
    this.server.clock.take(this, () => this.#line && this.#listener && deliver(this.#listener));
  }

  reconnect(): void {
    const [line, listener] = [this.#line, this.#listener];
    if (line === undefined || listener === undefined) return;
    void this.close();
    this.server.clock.take(undefined, () => {
      for (const settle of line.pending) settle({ kind: 'fault', fault: CLOSED });
      listener.down(CLOSED);
      this.server.clock.after(RECONNECT_MS, () => this.open(listener));
    });
  }

  async close(): Promise<void> {
    this.#line = undefined;
    this.node.links.delete(this);
  }

  #choose(batch: NodeBatch | undefined, leg: 0 | 1, label: string, faults: readonly Fault[]): Fault | undefined {
    if (this.failsOnlyCopies)
      return label.includes('copy') ? this.run.choose(label, faults) : void this.run.note(label);
    if (batch === undefined) {
      if (label.endsWith('pulse')) return undefined;
      return this.run.chooseBackground(`${label} in generation ${this.node.keys.record?.generation ?? 0}`, faults);
    }
    const chosen = this.together?.get(batch) ?? [];
    this.together?.set(batch, chosen);
    if (!(leg in chosen)) chosen[leg] = this.run.choose(label, faults);
    return chosen[leg];
  }

  #send(name: string, args: ScriptCall['args'], settle: Settle, batch?: NodeBatch): void {
    const { id, node, run } = this;
    const [line, from, { identity }] = [this.#line, this.server.clock.name, node];
    if (line === undefined) return void settle({ kind: 'fault', fault: CLOSED });
    line.pending.add(settle);
    const what = name === 'copy' ? `copy ${++this.#copySteps} (${JSON.parse(String(args[1])).step})` : name;
    const reset = (): void => run.send(() => line === this.#line && this.reconnect());
    const answer = (reply: unknown): void => {
      if (line !== this.#line) return void (batch && run.choose(`${id} runs a late ${summaryOf(batch, reply)}`));
      const back = this.#choose(batch, 1, `${id} > ${from} ${batch ? summaryOf(batch, reply) : what}`, ANSWER_FAULTS);
      line.down(() => line === this.#line && line.pending.delete(settle) && settle({ kind: 'reply', reply }), back);
      if (breaks(back)) reset();
    };
    const fault = this.#choose(batch, 0, `${from} > ${id} ${what}`, REQUEST_FAULTS);
    line.up(() => node.identity === identity && this.runScript(node, name, args, answer), fault);
    if (breaks(fault)) reset();
  }
}

function summaryOf(batch: NodeBatch, raw: unknown): string {
  const reply = readBatchReply(batch, raw);
  return `${batch.operation}: ${reply.kind === 'votes' ? reply.votes.map(({ kind }) => kind) : reply.kind}`;
}
