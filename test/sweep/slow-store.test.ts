import assert from 'node:assert/strict';
import '../support/plain-names.mjs';
import type { Acquire, Lease } from './schedules/client.js';
import type { Run as SweepRun } from './schedules/run.js';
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
async function work(run: SweepRun, clients: readonly Acquire[], waitMs: number): Promise<readonly Lease[]> {
  const leases: Lease[] = [];
  let turn = 0;
  const take = async (acquire: Acquire, isShared: boolean, keeps: boolean): Promise<void> => {
    const lease = await acquire({ names: [isShared ? 'read' : `name-${turn++}`], isShared }, waitMs);
    if (keeps && lease !== undefined) leases.push(lease);
    else await lease?.release();
  };
  for (let age = 0; age < 5; age += 1) {
    for (const acquire of clients) await take(acquire, age % 2 === 1, true);
    await run.sleep(TTL_MS / 11);
  }
  assert.equal(leases.length, 5 * clients.length);
  run.slowDown(LAG_MS, 'calls');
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

describe('sessions that keep acquiring lose no lease while every server has a slow path to the store', () => {
  const { open } = Connection;
  let engines: Engines;

  before(async () => {
    engines = { sql: await SqlEngine.start(), lua: await LuaEngine.start() };
  });

  after(async () => {
    Connection.open = open;
    await engines.lua.stop();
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
      it(`on ${store}, with the addresses ${addresses.join(' and ')}`, async () => {
        const run = new Run(new Map(), TTL_MS);
        const backend = STORES[store](run, engines);
        await playOut(run, backend, async (servers) => {
          await backend.prepare(servers);
          for (const number of [1, 2]) servers.at(number);
          await servers.ready();
          const clients = addresses.map((numbers, index) => {
            const targets = [...numbers].map((number) => () => servers.at(+number));
            return sessionClient(run, new Route(run, 'AB'.charAt(index), targets));
          });
          const leases = await work(run, clients, waitMs);
          const lost = leases.filter((lease) => lease.remainingMs() <= 0);
          if (lost.length > 0) run.fail(`${lost.length} of ${leases.length} leases were lost`);
        });
        assert.equal(run.violation, undefined);
      });
    }
  }
});
