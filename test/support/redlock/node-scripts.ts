import type { NodeId } from '../../../server/src/store/redlock/coordinator/nodes/node-state.js';
import type {
  BatchOperation,
  BatchReply,
  ControlCommand,
  ControlReply,
  NodeBatch,
  NodeFault,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import type { RedlockSettings } from '../../../server/src/store/redlock/coordinator/settings.js';
import { type IoredisNodeOptions, scriptConstants } from '../../../server/src/store/redlock/node/ioredis-node.js';
import { nodeFault } from '../../../server/src/store/redlock/node/node-fault.js';
import { payloadOf, readBatchReply } from '../../../server/src/store/redlock/node/scripts/batch-scripts.js';
import { CONTROL_SCRIPTS, PAGED_SCRIPTS } from '../../../server/src/store/redlock/node/scripts/control-scripts.js';
import { readControlReply } from '../../../server/src/store/redlock/node/scripts/reply.js';
import { type ScriptName, scriptTexts } from '../../../server/src/store/redlock/node/scripts/script-texts.js';
import { loadScript, type Reply } from './eval-script.js';
import type { ModelRedis } from './model-redis.js';
import { CLUSTER_ID } from './node-keys.js';
import { CommandError } from './redis-commands.js';
import { withoutRules } from './script-rules.js';

/** Runs the store's Lua scripts on a model Redis, with the store's own codecs. */
export class NodeScripts {
  readonly #scripts: Readonly<Record<ScriptName, ReturnType<typeof loadScript>>>;

  constructor(
    readonly redis: ModelRedis,
    /** The process identity that the server's connection has verified. */
    readonly identity: string,
    settings: RedlockSettings,
  ) {
    const options = { settings, clusterId: CLUSTER_ID, address: { database: 0 } } as IoredisNodeOptions;
    const texts = scriptTexts(scriptConstants(options, identity));
    this.#scripts = Object.fromEntries(
      texts.map(([name, text]) => [name, loadScript(withoutRules(name, text, redis.without))]),
    );
  }

  batch<V extends BatchOperation>(batch: NodeBatch<V>, serverId: string, nodeId: NodeId): BatchReply<V> {
    const { entries, longestMs } = payloadOf(batch);
    const args = [entries, serverId, batch.expectedStamps?.[nodeId] ?? '', longestMs];
    if (batch.notAfterUs !== undefined) args.push(String(batch.notAfterUs));
    return this.#run(batch.operation, args, (reply) => readBatchReply(batch, reply));
  }

  command(command: ControlCommand): ControlReply {
    const { kind } = command;
    const isPaged = kind === 'census' || kind === 'reset';
    return this.#run(kind, isPaged ? ['0'] : CONTROL_SCRIPTS[kind].args(command as never), (reply) => {
      const { status, details } = readControlReply(reply);
      // A scan has a single page here, which follows the cursor.
      const outcome = isPaged
        ? PAGED_SCRIPTS[kind].outcome([details.rest().slice(1)])
        : CONTROL_SCRIPTS[kind].outcome(details);
      return { kind: 'done', status, outcome };
    });
  }

  #run<T>(
    name: ScriptName,
    args: readonly (string | Buffer)[],
    decode: (reply: Reply) => T,
  ): T | { readonly kind: 'fault'; readonly fault: NodeFault } {
    try {
      return decode(this.#scripts[name](this.redis, args));
    } catch (error) {
      if (error instanceof CommandError) return { kind: 'fault', fault: nodeFault(error) };
      throw error;
    }
  }
}
