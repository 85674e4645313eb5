import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { type RedisServer, startRedis } from '#support/redis-server.js';
import { isShared, keepsToken, sharersIn } from '#support/redlock/lock-values.js';
import { type ClusterRecord, tagEnd } from '../../../server/src/store/redlock/coordinator/members/cluster-record.js';
import type { NodeReplyStatus } from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import type { RedlockSettings } from '../../../server/src/store/redlock/coordinator/settings.js';
import { type IoredisNodeOptions, scriptConstants } from '../../../server/src/store/redlock/node/ioredis-node.js';
import { nodeKeys } from '../../../server/src/store/redlock/node/node-keys.js';
import { readRecord } from '../../../server/src/store/redlock/node/scripts/control-scripts.js';
import { scriptTexts } from '../../../server/src/store/redlock/node/scripts/script-texts.js';
import { Memo } from './memo.js';
import type { Reliance } from './oracle.js';
import type { Run } from './run.js';

const CLUSTER = 'sweep';
const NODE_KEYS = nodeKeys(CLUSTER);
const WRAPPER = readFileSync(new URL('virtual-time.lua', import.meta.url), 'utf8');

interface Entry {
  readonly value: string;
  readonly expiryMs: number;
  /** The last result of `endMsOf`, which is asked after every step. */
  read?: { readonly lease: Reliance; readonly endMs: number };
}

/** The keys of one Redis, in the format of `virtual-time.lua`. */
export class Keys {
  readonly id: string;
  #record: ClusterRecord | undefined;
  #entries: ReadonlyMap<string, Entry> | undefined;

  constructor(readonly text = '[]') {
    this.id = hash('sha1', text, 'base64');
  }

  get record(): ClusterRecord | undefined {
    this.#record ??= readRecord(this.get(NODE_KEYS.record).value);
    return this.#record;
  }

  /** Returns when the lease or its mask expires under a key, or 0 if it is missing there. */
  endMsOf(key: string, lease: Reliance): number {
    const entry = this.get(key);
    if (entry.read?.lease !== lease) {
      const records =
        lease.isShared && isShared(entry.value)
          ? sharersIn(entry.value, 0)
          : [{ value: entry.value, endsUs: Infinity }];
      const ends = records.map(({ endsUs, value }) => (keepsToken(value, lease.token) ? endsUs / 1_000 : 0));
      entry.read = { lease, endMs: Math.min(entry.expiryMs, Math.max(0, ...ends)) };
    }
    return entry.read.endMs;
  }

  /** When all leases that the node has accepted have expired. */
  get latestExpiryMs(): number {
    return Number(this.get(NODE_KEYS.latestExpiry).value) / 1_000;
  }

  get(key: string): Entry {
    this.#entries ??= new Map(
      JSON.parse(this.text).map(([name, value, expiry]: string[]) => [name, { value, expiryMs: Number(expiry) }]),
    );
    return this.#entries.get(key) ?? { value: '', expiryMs: 0 };
  }
}

export interface RedisProcess {
  identity: string;
  keys: Keys;
}

/** Returns the stamp with which a node votes. One that it has loaded from a disk does not count. */
export function stampOf({ identity, keys }: RedisProcess): string {
  const { value } = keys.get(NODE_KEYS.membership);
  return value.endsWith(tagEnd(identity)) ? value : '';
}

export interface ScriptCall {
  readonly settings: RedlockSettings;
  readonly name: string;
  readonly args: readonly (string | Buffer)[];
  readonly atUs: number;
}

export interface ScriptResult {
  readonly reply: unknown;
  readonly keys: Keys;
  readonly published: readonly string[];
}

/** Runs the real Lua scripts on given keys at a virtual time, so that one scratch Redis plays every node. */
export class LuaEngine {
  readonly #shas = new Map<string, string>();
  readonly #memo = new Memo<ScriptResult>();

  private constructor(private readonly redis: RedisServer) {}

  static async start(): Promise<LuaEngine> {
    return new LuaEngine(await startRedis());
  }

  stop(): Promise<void> {
    return this.redis.stop();
  }

  execute(run: Run, node: RedisProcess, call: ScriptCall, done: (result: ScriptResult) => void): void {
    const { args, atUs, name, settings } = call;
    if (name === 'pulse') {
      const { nowUs, stamp } = statusOf(node, atUs);
      return void done({ keys: node.keys, published: [], reply: [`votes ${nowUs} ${atUs} ${stamp}`] });
    }
    const script = `${node.identity} ${settings.keyTemplate} ${settings.windowMs} ${settings.ballotMs} ${name}`;
    const key = `${script} ${node.keys.id} ${atUs} ${args.map((each) => each.toString('latin1'))}`;
    const compute = async (): Promise<ScriptResult> => {
      const sha = this.#shas.get(script) ?? (await this.#load(node, call));
      this.#shas.set(script, sha);
      const result = await this.redis.client.evalsha(sha, 0, ...args, node.keys.text, atUs);
      const [reply, text, published] = result as [unknown, string, string[]];
      return { reply, published, keys: text === node.keys.text ? node.keys : new Keys(text) };
    };
    this.#memo.get(run, key, compute, (result) => {
      node.keys = result.keys;
      done(result);
    });
  }

  async #load({ identity }: RedisProcess, { name, settings }: ScriptCall): Promise<string> {
    const options = { settings, clusterId: CLUSTER, address: { database: 0 } } as unknown as IoredisNodeOptions;
    const [, text = ''] = scriptTexts(scriptConstants(options, identity)).find(([each]) => each === name) ?? [];
    return String(
      await this.redis.client.script(
        'LOAD',
        WRAPPER.replace('--#script', () => text),
      ),
    );
  }
}

/** Stands in for `pulse.lua`, which only reports the time and the stamp, and would be most of the calls. */
export function statusOf({ keys }: RedisProcess, clockUs: number): NodeReplyStatus {
  const { value, expiryMs } = keys.get(NODE_KEYS.membership);
  const stamp = (expiryMs < Math.floor(clockUs / 1_000) ? '' : value) as NodeReplyStatus['stamp'];
  return { nowUs: Math.max(clockUs, Number(keys.get(NODE_KEYS.lastGrant).value)), clockUs, stamp };
}
