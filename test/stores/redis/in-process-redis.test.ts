import { expect } from 'chai';
import * as fc from 'fast-check';
import { pack } from 'msgpackr';
import { type RedisServer, startRedis } from '#support/redis-server.js';
import { loadScript } from '#support/redlock/eval-script.js';
import { LuaError, luaMemoryBytes } from '#support/redlock/lua-vm.js';
import { ModelRedis } from '#support/redlock/model-redis.js';
import { COMMAND_NAMES, CommandError } from '#support/redlock/redis-commands.js';
import { withoutRules } from '#support/redlock/script-rules.js';
import { VirtualClock } from '#support/virtual-clock.js';

const one = fc.constantFrom;
const key = one('a', 'a\0b', 'ü*');
const text = one('', 'x', 'y\0\n', 'é€', 1_790_000_000_000_001);
const member = one('a', 'ab', 'b', 'c');
const bound = one('[a', '(a', '[ab', '(b', '[c');
/** Far apart, so that the time that a real Redis takes cannot change their order. */
const ms = one('1000000', 2_000_000, '3000000', '0', -1, '1.5');
const limit = one([], ['LIMIT', '0', '1']);

/** The arguments of each command. A nested array is spread. */
const ARGUMENTS: Record<string, readonly fc.Arbitrary<unknown>[]> = {
  ...Object.fromEntries(['GET', 'TYPE', 'PTTL', 'PERSIST', 'HGETALL'].map((name) => [name, [key]])),
  ...Object.fromEntries(['MGET', 'EXISTS', 'DEL', 'UNLINK'].map((name) => [name, [key, key]])),
  ...Object.fromEntries(['HGET', 'SISMEMBER'].map((name) => [name, [key, member]])),
  ...Object.fromEntries(['HDEL', 'SADD', 'ZREM'].map((name) => [name, [key, member, member]])),
  SET: [key, text, one([], 'NX', 'GET'), fc.oneof(one([], 'KEEPTTL'), fc.tuple(one('PX'), ms))],
  APPEND: [key, text],
  GETRANGE: [key, one('0', 1), one(0, '2', 63)],
  SETRANGE: [key, one('0', 1, 9), text],
  PEXPIRE: [key, fc.oneof(ms, one([1_500_000, 'GT'], [2_500_000, 'GT']))],
  HSET: [key, member, text, member, text],
  ZADD: [key, one('0'), member, one(0), member],
  ZLEXCOUNT: [key, bound, bound],
  ZRANGEBYLEX: [key, bound, bound, limit],
  ZREVRANGEBYLEX: [key, bound, bound, limit],
  SCAN: [one('0'), one('MATCH'), one('*', 'a*', '*\0b', '*\\*', '.*'), one(['COUNT', 1_000])],
  SELECT: [one('0')],
  PUBLISH: [key, text],
};

const commands = fc.array(
  fc.oneof(
    ...Object.entries(ARGUMENTS).map(([name, args]) => ({
      weight: name === 'SET' ? 4 : 1,
      arbitrary: fc.tuple(...args).map((chosen) => [name, ...chosen.flat()]),
    })),
  ),
  { minLength: 10, maxLength: 40 },
);

/** Runs commands, and describes each reply and then each key's expiry as Lua sees them, with every byte of a string. */
const RUN_COMMANDS = `
  local function show(value)
    if type(value) == 'string' then return '"' .. table.concat({ value:byte(1, -1) }, ' ') .. '"' end
    if type(value) ~= 'table' then return tostring(value) end
    if value.err or value.ok then return value.err and 'error ' .. value.err:match('%u+') or 'status ' .. value.ok end
    for i = 1, #value do value[i] = show(value[i]) end
    return '{' .. table.concat(value, ', ') .. '}'
  end
  local function rounded(ms) return ms > 0 and math.ceil(ms / 1e5) or ms end
  local lines = {}
  for i, command in ipairs(cmsgpack.unpack(ARGV[1])) do
    local before = command[4] == 'GT' and rounded(redis.call('PTTL', command[2]))
    local reply = redis.pcall(unpack(command))
    if command[1] == 'SCAN' then table.sort(reply[2]) end
    if command[1] == 'PTTL' then reply = rounded(reply) end
    -- Whether the same duration is a later expiry depends on the time that has passed.
    if before and before == rounded(command[3]) then reply = 'either' end
    lines[i] = command[1] .. ' ' .. show(reply) .. ' ' .. rounded(redis.call('PTTL', command[2]))
  end
  return lines`;

const PACKED = pack([0, -1, 2 ** 32, 2 ** 53 - 1, 0.5, Infinity, '', 'é\0', 'x'.repeat(70_000), [[], ['a']]]);
const JSON_TEXT = JSON.stringify({ us: 1_790_000_000_000_001, none: null, no: false, list: [{ key: 'é\0"/😀' }, []] });

/** Scripts whose replies must be equal. They get `PACKED` and `JSON_TEXT` as arguments. */
const SCRIPTS = [
  'return',
  'return { 1.9, -1.9, -0.5, 2^52, true, false, "", { { "nested" }, {} }, { ok = "FINE" }, { other = 1 } }',
  'return { 1, nil, 3 }',
  'return { "é\\0", "\\255a", #"é", #ARGV[1], ARGV[1]:byte(1, 40) }',
  'return { 1790000000000001 .. "", 0.1 + 0.2 .. "", 1e15 .. "", 2^31 .. "", tostring(1 / 0), -7 % 3 }',
  'return { ("%.0f %016.0f %.0f %.0f %d"):format(2^53, 17, 0.5, 1.5, 999) }',
  'return { tonumber("1790000000000001"), tonumber("0x10"), tonumber(" 1e3 "), tonumber("1x") or "nil", "2" * 2 }',
  'return { ("a\\0b\\0c"):match("^.*%z"), ("a\\0b"):find("\\0", 1, true), ("a*[b"):gsub("[*%[]", "\\\\%0") }',
  'local time = redis.call("TIME") return { #time, type(time[1]), #time[1], tonumber(time[2]) < 1e6 }',
  'redis.call("SET", "a", "") return redis.call("INFO", "keyspace"):match("db(%d+):")',
  'redis.call("SET", "\\255", "\\254é") return { redis.call("GET", "\\255"):byte(1, -1) }',
  'local all = cmsgpack.unpack(ARGV[1]) for i = 1, 6 do all[i] = ("%.17g"):format(all[i]) end return all',
  'local it = cjson.decode(ARGV[2]) return { it.us, it.none == cjson.null, not it.none, it.no, it.list[1].key, it.list[2] }',
  'return { cjson.encode({}), cjson.encode({ 1, false, { a = {} } }), cjson.encode({ a = "é\\0\\"\\n" }) }',
  'return cjson.decode(cjson.encode({ 1790000000000051 }))',
];

const ERROR_REPLIES = [
  'redis.call("SADD", "a", "x") redis.call("GET", "a") return 1',
  'redis.call("SADD", "a", "x") error(redis.pcall("GET", "a"))',
  'return { err = "CUSTOM failure" }',
];

const MISTAKES = ['leaked = 1', 'return unknown', 'return nil .. ""', 'return cjson.encode({ 1 / 0 })', 'return ('];

describe('the in-process Redis that runs the scripts in simulations', () => {
  let real: RedisServer;
  const newModel = () => new ModelRedis(new VirtualClock(), 'redis-1');
  const onModel = async (script: string, ...args: (string | Buffer)[]) => loadScript(script)(newModel(), args);
  const onReal = async (script: string, ...args: (string | Buffer)[]) => {
    await real.client.flushall();
    return real.client.eval(script, 0, ...args);
  };
  const errorOf = (reply: Promise<unknown>) =>
    reply.then(
      () => expect.fail('the script succeeded'),
      (error: Error) => error,
    );

  before(async () => {
    real = await startRedis();
  });
  after(() => real?.stop());

  for (const isFull of [false, true]) {
    it(`answers commands like a real Redis${isFull ? ' that is out of memory' : ''}`, async () => {
      expect([...Object.keys(ARGUMENTS), 'TIME', 'INFO']).to.have.members(COMMAND_NAMES);
      const run = loadScript(RUN_COMMANDS);
      const property = fc.property(commands, commands, async (first, second) => {
        const model = newModel();
        expect(run(model, [pack(first)])).to.deep.equal(await onReal(RUN_COMMANDS, pack(first)));
        model.outOfMemory = isFull;
        await real.client.config('SET', 'maxmemory', isFull ? 1 : 0);
        const reply = await real.client.eval(RUN_COMMANDS, 0, pack(second));
        await real.client.config('SET', 'maxmemory', 0);
        expect(run(model, [pack(second)])).to.deep.equal(reply);
      });
      await fc.assert(property, { numRuns: 300 });
    });
  }

  it('converts numbers, strings, JSON, MessagePack and replies like a real Redis', async () => {
    for (const script of SCRIPTS)
      expect(await onModel(script, PACKED, JSON_TEXT), script).to.deep.equal(await onReal(script, PACKED, JSON_TEXT));
  });

  it('gives the error replies of a real Redis', async () => {
    for (const script of ERROR_REPLIES) {
      const error = await errorOf(onModel(script));
      expect(error, script).to.be.instanceOf(CommandError);
      expect((await errorOf(onReal(script))).message, script).to.include(error.message);
    }
  });

  it('throws for a mistake in a script that a real Redis refuses', async () => {
    for (const script of MISTAKES) {
      await errorOf(onReal(script));
      expect(await errorOf(onModel(script)), script).to.be.instanceOf(LuaError);
    }
  });

  it('throws for what it does not support, even inside pcall', async () => {
    for (const command of ['"INCR", "a"', '"SET", "a", "x", "EX", 1', '"SET", "a", 0.5', '"GET", false']) {
      const error = await errorOf(onModel(`return pcall(redis.pcall, ${command})`));
      expect(error.message, command).to.include('does not support');
    }
  });

  it('needs no more memory as scripts are loaded, run and fail', async () => {
    const runMany = async (from: number): Promise<number> => {
      for (let index = from; index < from + 2_000; index += 1) {
        const script = `local text = '${index} ${'x'.repeat(4_000)}' redis.call('SET', text, '', 'PX', 0)`;
        expect(await errorOf(onModel(script))).to.be.instanceOf(CommandError);
      }
      return luaMemoryBytes();
    };
    const warm = await runMany(0);
    await runMany(2_000);
    expect(await runMany(4_000)).to.equal(warm);
  });

  it('refuses to disable a rule whose text has changed', () => {
    expect(() => withoutRules('acquire', 'return 1', ['ballots'])).to.throw('stale edit');
  });
});
