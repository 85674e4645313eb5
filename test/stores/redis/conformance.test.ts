import { expect } from 'chai';
import type { ScriptRule } from '#support/redlock/script-context.js';
import { ConformanceBench } from './conformance-bench.js';

const DEFAULT_RUNS = 200;
const DEFAULT_SEED = 20_261_122;
/** Overridable, for long runs and for reproducing a failure. */
const RUNS = Number(process.env['CONFORMANCE_RUNS'] ?? DEFAULT_RUNS);
const SEED = Number(process.env['CONFORMANCE_SEED'] ?? DEFAULT_SEED);
/** Only the default seed is known to reach the rare outcomes often enough within `RUNS` sequences. */
const SEQUENCES = SEED === DEFAULT_SEED ? RUNS : Math.max(RUNS, 5 * DEFAULT_RUNS);
const RULES: readonly ScriptRule[] = ['ballots', 'owner of a release', 'adoption swap', 'membership', 'window'];
const BOUND_MS = 300_000 + SEQUENCES * 200;

describe('the model of a node and a real Redis', function () {
  this.timeout(BOUND_MS);
  let bench: ConformanceBench;
  before(async () => {
    bench = await ConformanceBench.start();
  });
  after(() => bench?.stop());

  it('give the same replies and store the same keys', async () => {
    const { report, seen } = await bench.compare(SEQUENCES, SEED);
    expect(report).to.equal('');
    if (RUNS < DEFAULT_RUNS) return;
    for (const what of EVERYTHING) expect(seen.get(what) ?? 0, what).to.be.greaterThan(RUNS / 100);
  });

  for (const rule of RULES) {
    it(`control: detects a model without ${rule}`, async () => {
      expect((await bench.compare(DEFAULT_RUNS, DEFAULT_SEED, [rule])).report).to.include('the real Redis');
    });
  }
});

/** Outcomes that the search must cover, or it proves nothing about them. */
const EVERYTHING = [
  ...['ok', 'held', 'mine', 'low', 'ahead', 'behind', 'wrong_type', 'not_member'].map((vote) => `acquire ${vote}`),
  ...['ok', 'held', 'mine', 'partly mine', 'low'].map((vote) => `acquire several: ${vote}`),
  ...['ok', 'held', 'mine', 'low'].map((vote) => `acquire shared ${vote}`),
  ...['ok', 'refused'].map((vote) => `repair shared ${vote}`),
  ...['ok', 'held'].map((vote) => `acquire shared several: ${vote}`),
  ...['ok', 'lost'].map((vote) => `adopt several: ${vote}`),
  ...['ok', 'held', 'low', 'ahead', 'behind', 'wrong_type', 'not_member'].map((vote) => `hand_off ${vote}`),
  ...['released', 'gone', 'wrong_type'].map((vote) => `release ${vote}`),
  ...['extend', 'adopt'].flatMap((operation) =>
    ['ok', 'missing', 'lost', 'wrong_type'].map((vote) => `${operation} ${vote}`),
  ),
  ...['ok', 'refused', 'wrong_type'].map((vote) => `repair ${vote}`),
  ...['acquire', 'hand_off', 'repair'].map((operation) => `${operation} out_of_memory`),
  ...['forgotten', 'kept', 'absent'].map((vote) => `forget ${vote}`),
  ...['prepare', 'accept'].flatMap((half) => [`${half} true`, `${half} false`]),
  ...['read ok', 'scan ok'],
  ...['poll', 'install', 'retag', 'census', 'reset', 'pulse'],
  ...['begin', 'note', 'survey', 'scan', 'read', 'write', 'stamp', 'turn', 'neighbour'].map((each) => `copy ${each}`),
  ...['extend', 'adopt', 'adopt several:', 'hand_off'].map((operation) => `${operation} masked`),
  'hint released',
];
