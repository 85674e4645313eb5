// The Redis commands that the store's scripts use, on a `Keyspace`. `stores/redis/in-process-redis.test.ts` compares
// them with a real Redis. A command or option that is missing here throws, which fails the test that runs the script.
import type { Keyspace, Stored } from './keyspace.js';
import { bytesOf, type LuaValue, textOf } from './lua-vm.js';

/** The Redis process that runs a script. */
export interface ScriptHost {
  readonly keys: Keyspace;
  readonly clockUs: number;
  readonly outOfMemory: boolean;
  /** SCAN also finds a key of another cluster. */
  readonly hasNeighbour: boolean;
  publish(channel: string, message: string): void;
}

/** An error reply. */
export class CommandError extends Error {}

/** Takes the arguments after the command's name, and returns the reply as a script sees it. */
type Command = (host: ScriptHost, ...args: string[]) => LuaValue;

const OK = { ok: 'OK' };
const NEIGHBOUR_KEY = 'holdfast\0neighbour\0members';

/** A sorted set is an array in the order of its members, because all scores are 0. */
type Types = { string: string; hash: Map<string, string>; set: Set<string>; zset: string[] };

function typeOf(value: Stored | undefined): keyof Types | 'none' {
  if (value === undefined) return 'none';
  if (typeof value === 'string') return 'string';
  return value instanceof Map ? 'hash' : value instanceof Set ? 'set' : 'zset';
}

function lookUp<T extends keyof Types>(keys: Keyspace, key: string, type: T): Types[T] | undefined {
  const value = keys.stored(key);
  if (value === undefined || typeOf(value) === type) return value as Types[T] | undefined;
  throw new CommandError('WRONGTYPE Operation against a key holding the wrong kind of value');
}

/** Edits a collection and returns by how many members it has changed. Redis stores no empty collection. */
function edit<T extends 'hash' | 'set' | 'zset'>(
  keys: Keyspace,
  key: string,
  type: T,
  change: (collection: Types[T]) => void,
): number {
  const collection = lookUp(keys, key, type) ?? ({ hash: new Map(), set: new Set(), zset: [] }[type] as Types[T]);
  const size = (): number => (Array.isArray(collection) ? collection.length : collection.size);
  const before = size();
  change(collection);
  if (size() === 0) keys.delete(key);
  else keys.replace(key, collection);
  return Math.abs(size() - before);
}

function integer(text: string | undefined): number {
  if (text === undefined || !/^(0|-?[1-9]\d{0,17})$/.test(text))
    throw new CommandError('ERR value is not an integer or out of range');
  return Number(text);
}

function unsupported(what: string): never {
  throw new Error(`the in-process Redis does not support ${what}`);
}

function set({ keys }: ScriptHost, key: string, value: string, ...options: string[]): LuaValue {
  let expiresInMs: number | undefined;
  for (let index = 0; index < options.length; index += 1) {
    const option = options[index];
    if (option === 'PX') expiresInMs = integer(options[++index]);
    else if (option !== 'NX' && option !== 'GET' && option !== 'KEEPTTL') unsupported(`SET ${option}`);
  }
  if (expiresInMs !== undefined && expiresInMs <= 0) throw new CommandError("ERR invalid expire time in 'set' command");
  const before = options.includes('GET') ? (lookUp(keys, key, 'string') ?? false) : undefined;
  if (options.includes('NX') && keys.has(key)) return before ?? false;
  if (options.includes('KEEPTTL')) keys.replace(key, value);
  else keys.set(key, value, expiresInMs);
  return before ?? OK;
}

function getRange({ keys }: ScriptHost, key: string, first: string, last: string): LuaValue {
  const [start, end] = [integer(first), integer(last)];
  if (start < 0 || end < 0) unsupported('a negative index');
  const text = lookUp(keys, key, 'string') ?? '';
  return Buffer.byteLength(text) === text.length ? text.slice(start, end + 1) : bytesOf(text).subarray(start, end + 1);
}

function setRange({ keys }: ScriptHost, key: string, offset: string, text: string): number {
  const [start, part, before] = [integer(offset), bytesOf(text), bytesOf(lookUp(keys, key, 'string') ?? '')];
  if (part.length === 0) return before.length;
  const after = Buffer.concat([before], Math.max(before.length, start + part.length));
  after.set(part, start);
  keys.replace(key, textOf(after));
  return after.length;
}

function append({ keys }: ScriptHost, key: string, text: string): number {
  const after = Buffer.concat([lookUp(keys, key, 'string') ?? '', text].map(bytesOf));
  keys.replace(key, textOf(after));
  return after.length;
}

function expire({ keys }: ScriptHost, key: string, ms: string, option?: string): number {
  if (option !== undefined && option !== 'GT') unsupported(`PEXPIRE ${option}`);
  const [expiresInMs, leftMs, value] = [integer(ms), keys.expiresInMs(key), keys.stored(key)];
  if (value === undefined || (option === 'GT' && (leftMs === -1 || expiresInMs <= leftMs))) return 0;
  if (expiresInMs <= 0) keys.delete(key);
  else keys.set(key, value, expiresInMs);
  return 1;
}

function persist({ keys }: ScriptHost, key: string): number {
  const value = keys.stored(key);
  if (value === undefined || keys.expiresInMs(key) === -1) return 0;
  keys.set(key, value);
  return 1;
}

/** Returns all matches as one page, oldest first. */
function scan({ hasNeighbour, keys }: ScriptHost, cursor: string, match: string, glob: string): LuaValue {
  if (cursor !== '0' || match !== 'MATCH') unsupported(`SCAN ${cursor} ${match}`);
  const source = glob.replace(/\\?./gs, (part) => {
    if (part === '?' || part === '[') unsupported(`${part} in a pattern`);
    return part === '*' ? '.*' : RegExp.escape(part.slice(-1));
  });
  const pattern = new RegExp(`^${source}$`, 's');
  return ['0', [...keys.keys(), ...(hasNeighbour ? [NEIGHBOUR_KEY] : [])].filter((key) => pattern.test(key))];
}

/** Returns the members of a sorted set between two bounds, such as `[a` (inclusive) and `(b` (exclusive). */
function between({ keys }: ScriptHost, key: string, min: string, max: string): string[] {
  if (!/^[[(]/.test(min) || !/^[[(]/.test(max)) unsupported(`the range from ${min} to ${max}`);
  const [low, high] = [min.slice(1), max.slice(1)];
  return (lookUp(keys, key, 'zset') ?? []).filter(
    (member) => (min[0] === '[' ? member >= low : member > low) && (max[0] === '[' ? member <= high : member < high),
  );
}

function limited(members: string[], [option, offset, count]: string[]): string[] {
  if (option === undefined) return members;
  return option === 'LIMIT' && offset === '0' ? members.slice(0, integer(count)) : unsupported(`${option} ${offset}`);
}

const remove: Command = ({ keys }, ...names) => names.filter((key) => keys.delete(key)).length;

const READS: Readonly<Record<string, Command>> = {
  TIME: ({ clockUs }) => [String(Math.floor(clockUs / 1e6)), String(clockUs % 1e6)],
  INFO: (_host, section) => (section === 'keyspace' ? '# Keyspace\r\ndb0:keys=1\r\n' : unsupported(`INFO ${section}`)),
  SELECT: (_host, database) => (database === '0' ? OK : unsupported(`database ${database}`)),
  PUBLISH: (host, channel, message) => host.publish(channel, message) ?? 0,
  SCAN: scan,
  EXISTS: ({ keys }, ...names) => names.filter((key) => keys.has(key)).length,
  TYPE: ({ keys }, key) => ({ ok: typeOf(keys.stored(key)) }),
  PTTL: ({ keys }, key) => keys.expiresInMs(key),
  GET: ({ keys }, key) => lookUp(keys, key, 'string') ?? false,
  MGET: ({ keys }, ...names) => names.map((key) => keys.get(key) ?? false),
  GETRANGE: getRange,
  HGET: ({ keys }, key, field) => lookUp(keys, key, 'hash')?.get(field) ?? false,
  HGETALL: ({ keys }, key) => [...(lookUp(keys, key, 'hash') ?? [])].flat(),
  SISMEMBER: ({ keys }, key, member) => Number(lookUp(keys, key, 'set')?.has(member) ?? false),
  ZLEXCOUNT: (host, key, min, max) => between(host, key, min, max).length,
  ZRANGEBYLEX: (host, key, min, max, ...limit) => limited(between(host, key, min, max), limit),
  ZREVRANGEBYLEX: (host, key, max, min, ...limit) => limited(between(host, key, min, max).reverse(), limit),
};

/** The writes that a full Redis accepts. */
const FREEING_WRITES: Readonly<Record<string, Command>> = {
  DEL: remove,
  UNLINK: remove,
  PEXPIRE: expire,
  PERSIST: persist,
  HDEL: ({ keys }, key, ...fields) =>
    edit(keys, key, 'hash', (hash) => {
      for (const field of fields) hash.delete(field);
    }),
  ZREM: ({ keys }, key, ...members) =>
    edit(keys, key, 'zset', (zset) => zset.splice(0, Infinity, ...zset.filter((each) => !members.includes(each)))),
};

const GROWING_WRITES: Readonly<Record<string, Command>> = {
  SET: set,
  SETRANGE: setRange,
  APPEND: append,
  HSET: ({ keys }, key, ...pairs) =>
    edit(keys, key, 'hash', (hash) => {
      for (let index = 0; index < pairs.length; index += 2) hash.set(pairs[index], pairs[index + 1]);
    }),
  SADD: ({ keys }, key, ...members) =>
    edit(keys, key, 'set', (stored) => {
      for (const member of members) stored.add(member);
    }),
  ZADD: ({ keys }, key, ...pairs) =>
    edit(keys, key, 'zset', (zset) => {
      for (let index = 0; index < pairs.length; index += 2) {
        if (pairs[index] !== '0') unsupported('a score other than 0');
        if (!zset.includes(pairs[index + 1])) zset.push(pairs[index + 1]);
      }
      zset.sort();
    }),
};

export const COMMAND_NAMES = Object.keys({ ...READS, ...FREEING_WRITES, ...GROWING_WRITES });

/** Runs the commands of one script. */
export class ScriptCommands {
  /** Redis stops enforcing `maxmemory` on a script after its first write, even one that fails or changes nothing. */
  #hasWritten = false;

  constructor(private readonly host: ScriptHost) {}

  /** Returns a command's reply, or throws a `CommandError`. */
  run(name: string, args: readonly LuaValue[]): LuaValue {
    const command = READS[name] ?? FREEING_WRITES[name] ?? GROWING_WRITES[name] ?? unsupported(name);
    if (this.host.outOfMemory && !this.#hasWritten) {
      if (name in GROWING_WRITES) throw new CommandError("OOM command not allowed when used memory > 'maxmemory'.");
      this.#hasWritten = name in FREEING_WRITES;
    }
    return command(this.host, ...args.map(argumentOf));
  }
}

/** Redis writes all digits of an integer, unlike Lua's `tostring`. Its versions differ on other numbers. */
function argumentOf(value: LuaValue): string {
  if (typeof value === 'string') return value;
  return Number.isSafeInteger(value) ? String(value) : unsupported(`the argument ${String(value)}`);
}
