import assert from 'node:assert/strict';
import '../support/plain-names.mjs';
import { SeededRandom } from '#support/seeded-random.js';
import type { Engines, Scenario } from './schedules/scenarios.js';
import { enumerate, formatReplay, type Play, parseReplay, sample, traceOf } from './schedules/search.js';

// These modules run faster if they are loaded after plain-names.mjs.
const { Connection } = await import('../../server/src/store/postgres/connection/connection.js');
const { LuaEngine } = await import('./schedules/lua-engine.js');
const { play } = await import('./schedules/play.js');
const { ignore, REQUEST_FAULTS, Run } = await import('./schedules/run.js');
const { SqlEngine } = await import('#support/postgres/virtual/sql-engine.js');
const { LONG_SWEEPS, SAMPLED, SWEEPS } = await import('./schedules/sweeps.js');

const REPLAY = process.env['SCHEDULE'];
const IS_LONG = process.env['SWEEP'] === 'long';
/** The long sweep samples other schedules each day. */
const SEED = Number(process.env['SEED'] || (IS_LONG ? Math.floor(Date.now() / 86_400_000) : 1));
const SAMPLES = IS_LONG ? { scenarios: 5, schedules: 40 } : { scenarios: 2, schedules: 12 };

describe('schedules keep each lease, order the tokens, serve each waiter and pay once (S1, S2, S3, S7, L1)', function () {
  this.timeout(30 * 60_000);
  const [{ open }, { stackTraceLimit }, { emitWarning }] = [Connection, Error, process];
  let engines: Engines;
  let played = 0;

  before(async () => {
    engines = { sql: await SqlEngine.start(), lua: await LuaEngine.start() };
    if (REPLAY) return;
    // Faults create many errors and warnings, and only a replay needs their stacks and texts.
    Error.stackTraceLimit = 0;
    process.emitWarning = ignore;
  });

  after(async () => {
    Connection.open = open;
    Error.stackTraceLimit = stackTraceLimit;
    process.emitWarning = emitWarning;
    await engines.lua.stop();
    console.log(`${played} schedules played`);
  });

  function checked(scenario: Scenario): Play {
    return async (schedule) => {
      const run = await play(engines, scenario, schedule);
      played += 1;
      if (REPLAY) console.log(traceOf(run));
      if (run.violation === undefined) return run;
      const command = `SCHEDULE='${formatReplay(scenario, schedule)}' make test TESTS=sweep/schedules.test.ts`;
      return assert.fail(`${run.violation}\nReplay it with: ${command}`);
    };
  }

  if (REPLAY) {
    const [scenario, schedule] = parseReplay(REPLAY);
    it(REPLAY, () => checked(scenario)(schedule));
    return;
  }

  for (const { choices, scenarios, title } of IS_LONG ? [...SWEEPS, ...LONG_SWEEPS] : SWEEPS) {
    it(title, async () => {
      for (const scenario of scenarios) {
        const deepest = await enumerate(checked(scenario), choices);
        assert.equal(
          deepest,
          choices.length,
          `no schedule of ${formatReplay(scenario, new Map())} has every deviation`,
        );
      }
    });
  }

  for (const [index, { scenarios, store }] of SAMPLED.entries()) {
    it(`sampled faults and events on ${store}`, async () => {
      const random = new SeededRandom(SEED * SAMPLED.length + index);
      for (const scenario of random.shuffled(scenarios).slice(0, SAMPLES.scenarios)) {
        await sample(checked(scenario), SAMPLES.schedules, random);
      }
    });
  }
});

describe('a connection of a schedule', () => {
  it('delivers each message once and in order, unless it was reset', async () => {
    for (const fault of REQUEST_FAULTS) {
      for (const flushMs of [0, 100, 5_000]) {
        const run = new Run(new Map(), 3_000);
        const pipe = run.newPipe();
        const arrived: number[] = [];
        for (const number of [1, 2, 3, 4]) pipe(() => arrived.push(number), number % 2 === 0 ? fault : undefined);
        run.world.after(flushMs, () => run.flush());
        await run.complete(run.sleep(6_000), ignore);
        assert.deepEqual(arrived, fault === 'reset' ? [1] : [1, 2, 3, 4]);
      }
    }
  });
});
