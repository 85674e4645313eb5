import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import timers from 'node:timers';
import { expect } from 'chai';
import { ROOT } from '#support/project-root.js';
import { POSTGRES_SEEDS_FROM } from '#support/seed-ranges.js';
import { digestOf } from './seed-digest.js';

/** Covers both Redis and the embedded store. */
const SEEDS = [1, 3];
const OTHER_PLACE = { TZ: 'Pacific/Chatham', LANG: 'de_DE.UTF-8' };

async function digestInChild(seeds = SEEDS): Promise<string> {
  const args = ['--import', './support/prefer-import.mjs', '--import', 'tsx', '--conditions', '@holdfast/source'];
  const child = spawn(process.execPath, [...args, 'simulation/seed-process.ts', ...seeds.map(String)], {
    cwd: join(ROOT, 'test'),
    stdio: ['ignore', 'pipe', 'inherit'],
    env: { ...process.env, ...OTHER_PLACE },
  });
  const [printed, [code]] = await Promise.all([text(child.stdout), once(child, 'close')]);
  expect(code).to.equal(0);
  return printed;
}

async function digestHere(): Promise<string> {
  let digests = '';
  for (const seed of SEEDS) digests += await digestOf(seed);
  return digests;
}

/** Makes real timers, sockets, clocks and randomness throw. Returns a function that restores them. */
function forbid(used: (name: string) => void): () => void {
  const forbidden: readonly (readonly [owner: object, name: string])[] = [
    ...(['setTimeout', 'setInterval'] as const).flatMap((name) => [
      [globalThis, name] as const,
      [timers, name] as const,
    ]),
    ...(['connect', 'write'] as const).map((name) => [Socket.prototype, name] as const),
    [Date, 'now'],
    [performance, 'now'],
    [process, 'hrtime'],
    [Math, 'random'],
  ];
  const restore = forbidden.map(([owner, name]) => {
    const original = Object.getOwnPropertyDescriptor(owner, name);
    Object.defineProperty(owner, name, {
      configurable: true,
      value: () => {
        used(name);
        throw new Error(`a simulation used ${name}`);
      },
    });
    return () => {
      if (original === undefined) Reflect.deleteProperty(owner, name);
      else Object.defineProperty(owner, name, original);
    };
  });
  return () => {
    for (const undo of restore) undo();
  };
}

describe('simulation: determinism', () => {
  if (process.env['SEED'] !== undefined) return;

  it('repeats a trace across processes and time zones, without real timers, sockets, clocks or randomness', async () => {
    const first = await digestHere();
    const used: string[] = [];
    const restore = forbid((name) => used.push(name));
    const second = await digestHere().finally(restore);
    expect(used).to.deep.equal([]);
    expect(first.match(/lines, 0 violations/g)).to.have.length(SEEDS.length);
    expect(second).to.equal(first);
    expect(await digestInChild()).to.equal(first);
  });

  it('repeats a trace on PostgreSQL, whatever its scratch database has run before', async () => {
    await digestOf(POSTGRES_SEEDS_FROM + 1);
    expect(await digestInChild([POSTGRES_SEEDS_FROM])).to.equal(await digestOf(POSTGRES_SEEDS_FROM));
  });
});
