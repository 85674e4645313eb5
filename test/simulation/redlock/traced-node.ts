import type { SimProcess } from '#support/sim-process.js';
import type { World } from '#support/world.js';
import type {
  BatchOperation,
  BatchReply,
  ControlCommand,
  ControlReply,
  NodeBatch,
  NodeListener,
  RedisNode,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';

const PREFIX = 'holdfast:';
const SHOWN_OF_A_HASH = 6;

/** Wraps a node connection and writes its calls and replies to the trace. */
export class TracedNode implements RedisNode {
  constructor(
    private readonly node: RedisNode,
    private readonly world: World,
    private readonly server: SimProcess,
  ) {}

  get id(): string {
    return this.node.id;
  }

  open(listener: NodeListener): void {
    this.node.open(listener);
  }

  batch<V extends BatchOperation>(batch: NodeBatch<V>, answered: (reply: BatchReply<V>) => void): void {
    const askedMs = this.world.nowMs;
    this.node.batch(batch, (reply) => {
      batch.entries.forEach((entry, index) => {
        const vote: unknown = reply.kind === 'votes' ? reply.votes[index] : reply;
        const asked = `${this.id} ${batch.operation} ${brief(entry)}`;
        const name = entry.key.slice(entry.key.lastIndexOf(':') + 1);
        this.world.note(this.server.name, `${asked} (${askedMs.toFixed(1)}): ${brief(vote)}`, name);
      });
      answered(reply);
    });
  }

  command(command: ControlCommand, answered: (reply: ControlReply) => void): void {
    this.node.command(command, (reply) => {
      if (command.kind !== 'pulse') this.world.note(this.server.name, `${this.id} ${command.kind}: ${brief(reply)}`);
      answered(reply);
    });
  }

  broadcast(message: string): void {
    this.node.broadcast(message);
  }

  reconnect(): void {
    this.node.reconnect();
  }

  reconnectIfMoved(): void {
    this.node.reconnectIfMoved();
  }

  close(): Promise<void> {
    return this.node.close();
  }
}

/** JSON without its quotes, with hashes cut short. */
function brief(value: unknown): string {
  return JSON.stringify(value)
    .replace(/"/g, '')
    .replace(/\b([0-9a-f]{32})\b/g, (hash) => hash.slice(0, SHOWN_OF_A_HASH))
    .replaceAll(PREFIX, '');
}
