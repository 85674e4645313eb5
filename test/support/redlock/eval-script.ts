// EVAL without a Redis: the environment that Redis gives a script, and the conversion of the script's result.
import { unpack } from 'msgpackr';
import { bytesOf, LuaError, type LuaValue, runLua } from './lua-vm.js';
import { CommandError, ScriptCommands, type ScriptHost } from './redis-commands.js';

/** A reply as ioredis returns it. */
export type Reply = string | number | null | readonly Reply[];

/** As in Redis, a script can neither write a global nor read an unknown one. It gets nothing nondeterministic. */
const SANDBOX = `
  local known = ...
  for name in ('assert error ipairs next pairs pcall select tonumber tostring type unpack math string table'):gmatch('%S+') do
    known[name] = _G[name]
  end
  math.random = nil
  local fail = error
  setmetatable(known, { __index = function(_, name)
    fail("Script attempted to access nonexistent global variable '" .. name .. "'", 2)
  end })
  setfenv(0, setmetatable({}, { __index = known, __newindex = function()
    fail('Attempt to modify a readonly table', 2)
  end }))`;

/** Those of the running script. */
let commands: ScriptCommands;

function pcall(name: string, ...args: LuaValue[]): LuaValue {
  try {
    return commands.run(name, args);
  } catch (error) {
    if (error instanceof CommandError) return { err: error.message };
    throw error;
  }
}

function call(name: string, ...args: LuaValue[]): LuaValue {
  const reply = pcall(name, ...args);
  if (fieldOf(reply, 'err') !== undefined) throw new LuaError(reply);
  return reply;
}

/** `cjson` keeps 14 digits of a number, and takes an empty table for an object. */
function asCjson(_key: string, value: unknown): unknown {
  if (typeof value !== 'number') return Array.isArray(value) && value.length === 0 ? {} : value;
  if (!Number.isFinite(value)) throw new LuaError('Cannot serialise number: must not be NaN or Inf');
  return Number(value.toPrecision(14));
}

runLua(SANDBOX, {
  redis: { call, pcall },
  cjson: {
    null: null,
    decode: (text: string) => JSON.parse(text),
    encode: (value: LuaValue) => JSON.stringify(value, asCjson),
  },
  cmsgpack: { unpack: (packed: string) => unpack(bytesOf(packed)) },
});

/**
 * Prepares a script like SCRIPT LOAD. The result runs it like EVALSHA, and throws a `CommandError` for an error reply.
 * A mistake in the script throws a `LuaError` instead, so that no test takes it for a fault of the node.
 */
export function loadScript(text: string): (host: ScriptHost, args: readonly (string | Buffer)[]) => Reply {
  const chunk = `local ARGV = ... ${text}`;
  return (host, args) => {
    commands = new ScriptCommands(host);
    try {
      return replyOf(runLua(chunk, args));
    } catch (error) {
      const text = error instanceof LuaError ? fieldOf(error.value, 'err') : undefined;
      throw text === undefined ? error : new CommandError(text);
    }
  };
}

function replyOf(value: LuaValue): Reply {
  if (typeof value === 'string') return value.isWellFormed() ? value : bytesOf(value).toString();
  if (typeof value === 'number') return Math.trunc(value) || 0;
  if (!value || value === true) return value ? 1 : null;
  if (Array.isArray(value)) {
    // An array ends at its first nil.
    const items: Reply[] = [];
    while (value[items.length] !== undefined) items.push(replyOf(value[items.length]));
    return items;
  }
  if (fieldOf(value, 'err') !== undefined) throw new LuaError(value);
  return fieldOf(value, 'ok') ?? [];
}

function fieldOf(value: LuaValue, field: 'ok' | 'err'): string | undefined {
  return typeof value === 'object' ? (value as Partial<Record<string, string>> | null)?.[field] : undefined;
}
