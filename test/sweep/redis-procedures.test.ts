import assert from 'node:assert/strict';
import '../support/plain-names.mjs';
import { SeededRandom } from '#support/seeded-random.js';
import type { LuaEngine as Engine } from './schedules/lua-engine.js';
import type { Point, Run } from './schedules/run.js';
import { traceOf } from './schedules/search.js';

// These modules run faster if they are loaded after plain-names.mjs.
const { LuaEngine } = await import('./schedules/lua-engine.js');
const { SETTINGS, playCopy } = await import('./schedules/redis-copies.js');
const { MISHAPS, PROCEDURES, playProcedure } = await import('./schedules/redis-procedures.js');

const REPLAY = process.env['PROCEDURE'];
/** The long sweep samples other schedules each day. */
const SEED = Number(process.env['SEED'] || Math.floor(Date.now() / 86_400_000));
const SAMPLES = Number(process.env['SAMPLES'] || (process.env['SWEEP'] === 'long' ? 2 : 0));
/** How many of a copy's single deviations are played in each setting. */
const COPY_SAMPLES = Number(process.env['COPY_SAMPLES'] || (process.env['SWEEP'] === 'long' ? 25 : 0));

describe('procedures on Redis nodes keep one holder, and cost no more than the manual says (S1, S2, S3)', function () {
  this.timeout(30 * 60_000);
  let engine: Engine;

  before(async () => {
    engine = await LuaEngine.start();
  });

  after(() => engine.stop());

  /** Plays a text such as `grow 0:stop/n1 52:bg-late`. */
  async function check(text: string): Promise<Run> {
    const [name, ...deviations] = text.split(' ');
    const schedule = new Map(deviations.map((each) => [Number.parseInt(each, 10), each.replace(/^\d+:/, '')]));
    const run = await (name in SETTINGS ? playCopy : playProcedure)(engine, name, schedule);
    if (REPLAY) console.log(traceOf(run));
    const command = `PROCEDURE='${text}' make test TESTS=sweep/redis-procedures.test.ts`;
    assert(run.violation === undefined, `${run.violation}\nReplay it with: ${command}`);
    for (const [at, option] of schedule) assert(run.points[at]?.options.includes(option), `${option} did not happen`);
    return run;
  }

  if (REPLAY) return void it(REPLAY, () => check(REPLAY));

  for (const [index, name] of Object.keys(PROCEDURES).entries()) {
    it(`the procedure ${name}`, async () => {
      const [plain, random] = [await check(name), new SeededRandom(SEED * 100 + index)];
      const deviation = (run: Run, among: readonly string[]): string => random.pick(deviationsOf(run, among));
      for (let sample = 0; sample < SAMPLES; sample += 1) {
        const first = `${name} ${deviation(plain, MISHAPS)}`;
        const among = sample % 2 === 0 ? MISHAPS : ['bg-lost', 'bg-late', 'bg-stuck'];
        await check(`${first} ${deviation(await check(first), among)}`);
      }
    });
  }

  for (const name of Object.keys(SETTINGS)) {
    it(`a copy in the setting ${name}`, async () => {
      const random = new SeededRandom(SEED);
      const sampled = random.shuffled(deviationsOf(await check(name))).slice(0, COPY_SAMPLES);
      for (const [index, first] of sampled.entries()) {
        const later = deviationsOf(await check(`${name} ${first}`));
        if (index % 3 === 0 && later.length > 0) await check(`${name} ${first} ${random.pick(later)}`);
      }
    });
  }

  it('every fault and event at the first write and the last reply of a copy', async () => {
    const { points } = await check('three');
    const isWrite = ({ label }: Point): boolean => label.endsWith('(write)');
    for (const at of [points.findIndex(isWrite), points.findLastIndex(isWrite)])
      for (const option of points[at].options) await check(`three ${at}:${option}`);
  });

  it('removing nodes beside a dead one', async () => {
    for (const node of ['n1', 'n3']) await check(`shrink-to-one 0:stop/${node}`);
  });
});

/** Lists the deviations that can follow those of a run. */
function deviationsOf({ points, schedule }: Run, among?: readonly string[]): readonly string[] {
  const last = Math.max(-1, ...schedule.keys());
  return points.flatMap(({ options }, at) =>
    options.flatMap((option) => (at > last && (among ?? options).includes(option) ? `${at}:${option}` : [])),
  );
}
