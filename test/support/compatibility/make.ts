/**
 * Builds the fixtures of `e2e/upgrades/compatibility.test.ts`: what version 0.1.0 leaves in a data directory and on
 * Redis nodes. From the folder `test`, with that version (commit a0029be) built in
 * CHECKOUT:
 *
 *   node --import tsx --conditions @holdfast/source support/compatibility/make.ts CHECKOUT
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import type { Redis } from 'ioredis';
import { redisFlags } from '../deployment.js';
import { type RedisServer, startRedisServers } from '../redis-server.js';
import { acquire, WireClient, type WireStream } from '../wire/wire-client.js';
import { endsEarly, type Kept, type KeptKey } from './kept.js';

const [checkout = ''] = process.argv.slice(2);
const OUT = fileURLToPath(new URL('0.1.0/', import.meta.url));
const TTL_MS = 60_000n;
/** Releasing this many leases produced a short file when the fixture was made. */
const FIRST_CROWD = 140;
/** With a slash, a space, and letters of one to four bytes. */
const NAMES = ['orders/42', 'a name', 'Größe', '注文', '🔒'];

const directory = mkdtempSync(join(tmpdir(), 'holdfast-kept-'));
try {
  const embedded = await keptInDirectory();
  const { keys, leases } = await keptByRedis();
  const kept: Kept = { embedded, redis: leases, keys };
  pack('kept.json', Buffer.from(JSON.stringify(kept, undefined, 1)));
} finally {
  rmSync(directory, { recursive: true });
}

/** Captures a killed server's leases in a file that lacks trailing pages, as can happen after many releases. */
async function keptInDirectory(): Promise<Kept['embedded']> {
  for (let crowd = FIRST_CROWD; ; crowd += 1) {
    const data = join(directory, String(crowd));
    const server = await serve(['--data-dir', data]);
    const client = new WireClient(server.address);
    const stream = await client.openSession();
    for (let id = 2; id < crowd; id += 1) await granted(stream, id, `before ${id}`, 'given back soon.');
    for (let id = 2; id < crowd; id += 1) {
      stream.write({ id: id + crowd, kind: { $case: 'release', value: { requestId: BigInt(id) } } });
    }
    await stream.answer(2 * crowd - 1);
    const leases = await holders(stream, 2 * crowd);
    await server.kill();
    client.close();
    const file = join(data, 'leases.mdb');
    if (!endsEarly(readFileSync(file))) continue;
    pack('leases.mdb', readFileSync(file));
    return leases;
  }
}

async function keptByRedis(): Promise<{ readonly keys: Kept['keys']; readonly leases: Kept['redis'] }> {
  const redises = await startRedisServers(3);
  try {
    const server = await serve([...redisFlags(redises.map(({ url }) => url)), '--redis-cluster', 'test']);
    execFileSync(process.execPath, [
      join(checkout, 'client/dist/cli/main.js'),
      '--server',
      server.address,
      'admin',
      'init',
    ]);
    const client = new WireClient(server.address);
    const leases = await holders(await client.openSession(), 2);
    await server.kill();
    client.close();
    return { leases, keys: await Promise.all(redises.map(({ client: redis }) => keysOf(redis))) };
  } finally {
    await Promise.all(redises.map((redis: RedisServer) => redis.stop()));
  }
}

async function keysOf(redis: Redis): Promise<readonly KeptKey[]> {
  const keys = (await redis.keys('*')).sort();
  return Promise.all(
    keys.map(async (key) => ({
      key,
      leftMs: Math.max(0, await redis.pttl(key)),
      dump: ((await redis.dumpBuffer(key)) ?? Buffer.alloc(0)).toString('base64'),
    })),
  );
}

async function holders(stream: WireStream, firstId: number): Promise<Kept['embedded']> {
  const leases: { name: string; secret: string; token: string }[] = [];
  for (const [index, name] of NAMES.entries()) {
    const secret = `secret number ${String(index).padStart(2, '0')}`;
    leases.push({ name, secret, token: await granted(stream, firstId + index, name, secret) });
  }
  return leases;
}

async function granted(stream: WireStream, id: number, name: string, secret: string): Promise<string> {
  const kind = acquire(name, { secret: Buffer.from(secret) });
  if (kind.$case !== 'acquire') throw new Error('not an Acquire');
  stream.write({ id, kind: { ...kind, value: { ...kind.value, ttlMs: TTL_MS } } });
  const answer = await stream.answer(id);
  if (answer.kind?.$case !== 'granted') throw new Error(`${name} was not granted: ${JSON.stringify(answer.kind)}`);
  return String(answer.kind.value.tokens[0]);
}

async function serve(args: readonly string[]): Promise<{ readonly address: string; kill(): Promise<void> }> {
  const main = join(checkout, 'server/dist/main.js');
  const flags = ['--listen', '127.0.0.1:0', '--metrics-listen', 'off', '--log-format', 'json', ...args];
  const child = spawn(process.execPath, [main, ...flags], { stdio: ['ignore', 'ignore', 'pipe'] });
  let log = '';
  child.stderr.setEncoding('utf8');
  for await (const chunk of child.stderr) {
    log += chunk;
    const [, address] = /"event":"ready","address":"([^"]+)"/.exec(log) ?? [];
    if (address === undefined) continue;
    const ended = once(child, 'exit');
    return {
      address,
      kill: async () => {
        child.kill('SIGKILL');
        await ended;
      },
    };
  }
  throw new Error(`the server ended: ${log}`);
}

function pack(file: string, content: Buffer): void {
  writeFileSync(join(OUT, `${file}.gz`), gzipSync(content, { level: 9 }));
}
