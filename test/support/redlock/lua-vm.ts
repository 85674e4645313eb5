// Lua 5.1 in this process. The module of `wasmoon-lua5.1` is used without the package's JavaScript, which starts only
// asynchronously, hides the memory and cuts strings at a NUL byte.
import { isUtf8 } from 'node:buffer';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';

/** `undefined` is nil, and `null` is `cjson.null`. An empty table is read as an array. */
export type LuaValue =
  | undefined
  | null
  | boolean
  | number
  | string
  | Uint8Array
  | LuaFunction
  | readonly LuaValue[]
  | { readonly [field: string]: LuaValue };

/** May throw a `LuaError`, which Lua code can catch. Any other error ends the run and is thrown to its caller. */
export type LuaFunction = (...args: never[]) => LuaValue;

/** A value that Lua's `error` has raised, or will raise. */
export class LuaError extends Error {
  constructor(readonly value: LuaValue) {
    super(typeof value === 'string' ? value : JSON.stringify(value));
  }
}

/** Decodes UTF-8. In any other string, bytes above 127 become lone surrogates, so that `bytesOf` restores them. */
export function textOf(bytes: Buffer): string {
  if (isUtf8(bytes)) return bytes.toString();
  const units = new Uint16Array(bytes);
  for (let index = 0; index < units.length; index += 1) if (units[index] > 127) units[index] += 0xdc00;
  return Buffer.from(units.buffer).toString('utf16le');
}

export function bytesOf(text: string): Buffer {
  return Buffer.from(text, text.isWellFormed() ? 'utf8' : 'latin1');
}

/** The constants of `lua.h`. */
const [NIL, BOOLEAN, LIGHT_USERDATA, NUMBER, STRING, TABLE] = [0, 1, 2, 3, 4, 5];
const REGISTRY = -10_000;
const PAGE_BYTES = 65_536;
/** Each simulated Redis process has scripts of its own, so the cache is emptied at this size. */
const MAX_COMPILED = 150;

type CFunction = (...args: number[]) => number;

/** Emscripten implements `longjmp`, and so Lua's errors, with a JavaScript exception. */
const LONGJMP = Symbol('longjmp');
const IMPORTS: Record<string, (...args: never[]) => unknown> = {
  _emscripten_throw_longjmp() {
    throw LONGJMP;
  },
  invoke_vii(index: number, first: number, second: number) {
    const stack = c.emscripten_stack_get_current();
    try {
      functions.get(index)(first, second);
    } catch (error) {
      if (error !== LONGJMP) throw error;
      c._emscripten_stack_restore(stack);
      c.setThrew(1, 0);
    }
  },
  emscripten_resize_heap(bytes: number) {
    memory.grow(Math.ceil((bytes - heap.length) / PAGE_BYTES));
    heap = Buffer.from(memory.buffer);
    return 1;
  },
  // The environment is empty.
  environ_sizes_get: () => 0,
  environ_get: () => 0,
};

const system = new Proxy(IMPORTS, {
  get: (known, name: string) =>
    known[name] ??
    (() => {
      throw new Error(`Lua has no ${name} here`);
    }),
});
const binary = readFileSync(createRequire(import.meta.url).resolve('wasmoon-lua5.1/dist/liblua5.1.wasm'));
const { exports } = new WebAssembly.Instance(new WebAssembly.Module(binary), {
  env: system,
  wasi_snapshot_preview1: system,
});
const c = exports as Record<string, CFunction>;
const memory = exports.memory as WebAssembly.Memory;
const functions = exports.__indirect_function_table as WebAssembly.Table;
let heap = Buffer.from(memory.buffer);
c.emscripten_stack_init();
c.__wasm_call_ctors();

/** `(module (func (export "f") (import "e" "f") (param i32) (result i32)))`: makes a function callable from C. */
const ADAPTER = new WebAssembly.Module(
  Buffer.from('0061736d01000000 01060160017f017f 020701016501660000 07050101660000'.replaceAll(' ', ''), 'hex'),
);

const L = c.luaL_newstate();
c.luaL_openlibs(L);
const lengthAt = c.malloc(4);
let scratch = { at: 0, size: 0 };
const compiled = new Map<string, number>();
/** What a `LuaFunction` has thrown during this run, other than a `LuaError`. */
let defect: unknown;

/** Runs a chunk with `args` as its `...`, and returns its first result. Throws a `LuaError` if the chunk fails. */
export function runLua(chunk: string, ...args: readonly LuaValue[]): LuaValue {
  try {
    c.lua_rawgeti(L, REGISTRY, compiled.get(chunk) ?? compile(chunk));
    for (const arg of args) push(arg);
    const hasFailed = c.lua_pcall(L, args.length, 1, 0) !== 0;
    if (defect !== undefined) throw defect;
    if (hasFailed) throw new LuaError(read(1));
    return read(1);
  } finally {
    defect = undefined;
    c.lua_settop(L, 0);
  }
}

/** The size of Lua's memory, which never shrinks. */
export function luaMemoryBytes(): number {
  return heap.length;
}

function compile(chunk: string): number {
  if (compiled.size === MAX_COMPILED) {
    for (const reference of compiled.values()) c.luaL_unref(L, REGISTRY, reference);
    compiled.clear();
  }
  // Redis gives its scripts this name.
  const name = '@user_script\0';
  const length = write(name + chunk) - name.length;
  if (c.luaL_loadbuffer(L, scratch.at + name.length, length, scratch.at) !== 0) throw new LuaError(read(1));
  const reference = c.luaL_ref(L, REGISTRY);
  compiled.set(chunk, reference);
  return reference;
}

/** Copies a string to the scratch area, and returns its length in bytes. */
function write(value: string | Uint8Array): number {
  const size = 3 * value.length;
  if (size > scratch.size) scratch = { at: c.realloc(scratch.at, size), size };
  if (typeof value === 'string') return heap.write(value, scratch.at, size, value.isWellFormed() ? 'utf8' : 'latin1');
  heap.set(value, scratch.at);
  return value.length;
}

function push(value: LuaValue): void {
  if (typeof value === 'string' || value instanceof Uint8Array) {
    const length = write(value);
    c.lua_pushlstring(L, scratch.at, length);
  } else if (typeof value === 'number') c.lua_pushnumber(L, value);
  else if (typeof value === 'boolean') c.lua_pushboolean(L, Number(value));
  else if (typeof value === 'function') pushFunction(value);
  else if (value === undefined) c.lua_pushnil(L);
  else if (value === null) c.lua_pushlightuserdata(L, 0);
  else pushTable(value);
}

function pushTable(table: object): void {
  c.lua_checkstack(L, 3);
  if (Array.isArray(table)) {
    c.lua_createtable(L, table.length, 0);
    for (let index = 0; index < table.length; index += 1) {
      push(table[index]);
      c.lua_rawseti(L, -2, index + 1);
    }
    return;
  }
  c.lua_createtable(L, 0, 1);
  for (const [field, value] of Object.entries(table)) {
    push(field);
    push(value);
    c.lua_rawset(L, -3);
  }
}

/** Takes a slot in the table of functions for good, so push a function only once. */
function pushFunction(called: LuaFunction): void {
  const f = (): number => {
    try {
      const args: LuaValue[] = [];
      for (let index = 1, count = c.lua_gettop(L); index <= count; index += 1) args.push(read(index));
      push(called(...(args as never[])));
      return 1;
    } catch (error) {
      if (!(error instanceof LuaError)) defect = error;
      push(error instanceof LuaError ? error.value : undefined);
      return c.lua_error(L);
    }
  };
  const index = functions.grow(1);
  functions.set(index, new WebAssembly.Instance(ADAPTER, { e: { f } }).exports.f);
  c.lua_pushcclosure(L, index, 0);
}

/** Reads the value at a positive index of the stack. */
function read(index: number): LuaValue {
  const type = c.lua_type(L, index);
  if (type === STRING) {
    const start = c.lua_tolstring(L, index, lengthAt);
    const end = start + heap.readUInt32LE(lengthAt);
    const text = heap.toString('utf8', start, end);
    return text.includes('\ufffd') ? textOf(heap.subarray(start, end)) : text;
  }
  if (type === NUMBER) return c.lua_tonumber(L, index);
  if (type === BOOLEAN) return c.lua_toboolean(L, index) !== 0;
  if (type === TABLE) return readTable(index);
  if (type === LIGHT_USERDATA) return null;
  if (type === NIL) return undefined;
  throw new TypeError(`cannot read a Lua value of type ${type}`);
}

/** Reads a table as an array, which may have holes, unless it has other keys than positive integers. */
function readTable(index: number): LuaValue {
  const items: LuaValue[] = [];
  let fields: Record<string, LuaValue> | undefined;
  const keyAt = c.lua_gettop(L) + 1;
  c.lua_checkstack(L, 2);
  for (c.lua_pushnil(L); c.lua_next(L, index) !== 0; c.lua_settop(L, keyAt)) {
    const [key, value] = [read(keyAt), read(keyAt + 1)];
    if (typeof key === 'number' && Number.isInteger(key) && key > 0) items[key - 1] = value;
    else fields = Object.assign(fields ?? {}, { [String(key)]: value });
  }
  if (fields === undefined) return items;
  if (items.length > 0) throw new TypeError('cannot read a Lua table that has both items and fields');
  return fields;
}
