import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { type RedisServer, startRedis } from '#support/redis-server.js';
import type { RedlockSettings } from '../../../server/src/store/redlock/coordinator/settings.js';
import { type IoredisNodeOptions, scriptConstants } from '../../../server/src/store/redlock/node/ioredis-node.js';
import { nodeKeys } from '../../../server/src/store/redlock/node/node-keys.js';
import { scriptTexts } from '../../../server/src/store/redlock/node/scripts/script-texts.js';
import { Memo } from './memo.js';
import type { Run } from './run.js';

const CLUSTER = 'sweep';
const NODE_KEYS = nodeKeys(CLUSTER);
const WRAPPER = readFileSync(new URL('virtual-time.lua', import.meta.url), 'utf8');

/** The keys of one Redis, in the format of `virtual-time.lua`. */
export class Keys {
  readonly id: string;
  #entries: readonly (readonly [name: string, value: string, expiry: string])[] | undefined;

  constructor(readonly text = '[]') {
    this.id = hash('sha1', text, 'base64');
  }

  /** Names the node's membership and data. */
  get stamp(): string {
    return this.get(NODE_KEYS.membership).value;
  }

  /** When all leases that the node has accepted have expired. */
  get latestExpiryMs(): number {
    return Number(this.get(NODE_KEYS.latestExpiry).value) / 1_000;
  }

  get(key: string): { readonly value: string; readonly expiryMs: number } {
    this.#entries ??= JSON.parse(this.text);
    const [, value = '', expiry = 0] = this.#entries?.find(([name]) => name === key) ?? [];
    return { value, expiryMs: Number(expiry) };
  }
}

export interface RedisProcess {
  identity: string;
  keys: Keys;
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
    // Most calls are pings, which report only the time and the stamp.
    const isPing = name === 'pulse';
    const read = isPing
      ? `${Math.max(atUs, +node.keys.get(NODE_KEYS.lastGrant).value)} ${node.keys.stamp}`
      : node.keys.id;
    const script = `${node.identity} ${settings.keyTemplate} ${name}`;
    const key = `${script} ${read} ${atUs} ${args.map((each) => each.toString('latin1'))}`;
    const compute = async (): Promise<ScriptResult> => {
      const sha = this.#shas.get(script) ?? (await this.#load(node, call));
      this.#shas.set(script, sha);
      const result = await this.redis.client.evalsha(sha, 0, ...args, node.keys.text, atUs);
      const [reply, text, published] = result as [unknown, string, string[]];
      return { reply, published, keys: text === node.keys.text ? node.keys : new Keys(text) };
    };
    this.#memo.get(run, key, compute, (result) => {
      if (!isPing) node.keys = result.keys;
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
