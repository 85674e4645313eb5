import assert from 'node:assert/strict';
import '../support/plain-names.mjs';
import type { Acquire, Lease } from './schedules/client.js';
import type { Pipe, Run as SweepRun } from './schedules/run.js';
import type { Engines } from './schedules/scenarios.js';

// These modules run faster if they are loaded after plain-names.mjs.
const { SqlEngine } = await import('#support/postgres/virtual/sql-engine.js');
const { Connection } = await import('../../server/src/store/postgres/connection/connection.js');
const { Route } = await import('./schedules/client.js');
const { LuaEngine } = await import('./schedules/lua-engine.js');
const { playOut } = await import('./schedules/play.js');
const { Run } = await import('./schedules/run.js');
const { STORES } = await import('./schedules/scenarios.js');
const { sessionClient } = await import('./schedules/session-client.js');

const TTL_MS = 30_000;
const LAG_MS = 2_000;

/** Takes leases of several ages, and then keeps acquiring over a slow path. Returns the leases that must last. */
async function work(
  run: SweepRun,
  clients: readonly Acquire[],
  waitMs: number,
  slow: 'calls' | 'answers',
  perAge = 1,
): Promise<readonly Lease[]> {
  const leases: Lease[] = [];
  let turn = 0;
  const take = async (acquire: Acquire, isShared: boolean, keeps: boolean): Promise<void> => {
    const lease = await acquire({ names: [isShared ? 'read' : `name-${turn++}`], isShared }, waitMs);
    if (keeps && lease !== undefined) leases.push(lease);
    else await lease?.release();
  };
  for (let age = 0; age < 5; age += 1) {
    for (const acquire of clients)
      await Promise.all(
        Array.from({ length: perAge }, (_, index) => take(acquire, index === 0 && age % 2 === 1, true)),
      );
    await run.sleep(TTL_MS / 11);
  }
  assert.equal(leases.length, 5 * perAge * clients.length);
  run.slowDown(LAG_MS, slow);
  const repeat = async (acquire: Acquire, loop: number): Promise<void> => {
    while (run.lagMs > 0) {
      await run.sleep(100 * loop);
      await take(acquire, loop % 3 === 0, loop > 4);
    }
  };
  await Promise.all(clients.flatMap((acquire) => [1, 2, 3, 4, 5, 6].map((loop) => repeat(acquire, loop))));
  await run.sleep(TTL_MS / 3);
  return leases;
}

/** A run in which only the answers to the first server can be slow. */
class OneSlowServer extends Run {
  override newPipe(options: Parameters<SweepRun['newPipe']>[0] = {}): Pipe {
    return super.newPipe({ ...options, lags: options.lags === true && options.to?.name.endsWith('1') === true });
  }
}

/** Holds leases of several ages while one server is slow. Returns them, and how long a further acquire then takes. */
async function holdBesideSlowServer(
  run: SweepRun,
  clients: readonly Acquire[],
  ttlMs: number,
): Promise<{ readonly leases: readonly (Lease | undefined)[]; readonly acquireMs: number }> {
  const leases: (Lease | undefined)[] = [];
  for (const [index, acquire] of clients.entries()) {
    leases.push(await acquire({ names: [`held-${index}`], ttlMs }, TTL_MS));
    await run.sleep(ttlMs / 11);
  }
  run.slowDown(LAG_MS, 'answers');
  const untilMs = run.world.nowMs + 1.5 * TTL_MS;
  const keepAcquiring = async (acquire: Acquire, index: number): Promise<void> => {
    while (run.world.nowMs < untilMs) {
      await (await acquire({ names: [`busy-${index}`] }, TTL_MS))?.release();
      await run.sleep(500);
    }
  };
  await Promise.all(clients.map(keepAcquiring));
  const sinceMs = run.world.nowMs;
  await Promise.all(clients.map((acquire, index) => acquire({ names: [`free-${index}`] }, 3_000)));
  return { leases, acquireMs: run.world.nowMs - sinceMs };
}

describe('sessions lose no lease on a slow path to the store', () => {
  const { open } = Connection;
  let engines: Engines;

  before(async () => {
    engines = { sql: await SqlEngine.start(), lua: await LuaEngine.start() };
  });

  after(async () => {
    Connection.open = open;
    await engines.lua.stop();
  });

  /** Plays with two servers, and one client for each list of their numbers. `use` returns the leases that must last. */
  async function play(
    run: SweepRun,
    store: keyof typeof STORES,
    addresses: readonly string[],
    use: (clients: readonly Acquire[]) => Promise<readonly (Lease | undefined)[]>,
  ): Promise<void> {
    const backend = STORES[store](run, engines);
    await playOut(run, backend, async (servers) => {
      await backend.prepare(servers);
      for (const number of [1, 2]) servers.at(number);
      await servers.ready();
      const clients = addresses.map((numbers, index) => {
        const targets = [...numbers].map((number) => () => servers.at(+number));
        return sessionClient(run, new Route(run, 'ABCDE'.charAt(index), targets));
      });
      const leases = await use(clients);
      const lost = leases.filter((lease) => lease === undefined || lease.remainingMs() <= 0);
      if (lost.length > 0) run.fail(`${lost.length} of ${leases.length} leases were lost`);
    });
    assert.equal(run.violation, undefined);
  }

  it('if a busy server has 2,000 of them on PostgreSQL', async () => {
    const run = new Run(new Map(), TTL_MS);
    await play(run, 'postgres-defaults', ['1'], async (clients) => {
      const leases = await work(run, clients, TTL_MS, 'calls', 400);
      assert.ok(leases.length > 2_000, 'nothing was granted meanwhile');
      return leases;
    });
  });

  // Redis grants nothing meanwhile, so its load comes from requests that give up.
  for (const [store, waitMs] of [
    ['postgres-defaults', TTL_MS],
    ['redis', 3_000],
  ] as const) {
    for (const addresses of [
      ['12', '21'],
      ['1', '2'],
    ]) {
      it(`if every server is slow, on ${store}, with the addresses ${addresses.join(' and ')}`, async () => {
        const run = new Run(new Map(), TTL_MS);
        await play(run, store, addresses, (clients) => work(run, clients, waitMs, 'calls'));
      });
    }

    it(`if they can reach only a slow server beside a healthy one, on ${store}`, async () => {
      const run = new OneSlowServer(new Map(), TTL_MS);
      await play(run, store, Array(5).fill('1'), async (clients) => {
        const idle: (Lease | undefined)[] = [];
        for (const [index, acquire] of clients.slice(2).entries())
          idle.push(await acquire({ names: [`idle-${index}`] }, waitMs));
        return [...idle, ...(await work(run, clients.slice(0, 2), waitMs, 'answers'))];
      });
    });

    for (const ttlMs of [6_000, TTL_MS]) {
      it(`and leave a slow server for an idle one, on ${store}, with a TTL of ${ttlMs} ms`, async () => {
        const run = new OneSlowServer(new Map(), TTL_MS);
        await play(run, store, Array(5).fill('12'), async (clients) => {
          const { leases, acquireMs } = await holdBesideSlowServer(run, clients, ttlMs);
          if (acquireMs >= LAG_MS) run.fail(`an acquire still took ${acquireMs} ms`);
          return leases;
        });
      });
    }
  }
});
