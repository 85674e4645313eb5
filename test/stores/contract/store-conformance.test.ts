import { expect } from 'chai';
import * as fc from 'fast-check';
import { propertyReport } from '#support/property-report.js';
import { FuzzedInDirectory, FuzzedInMemory } from './fuzzed-embedded.js';
import type { FuzzedStore, StoreChoice } from './fuzzed-store.js';
import { PlayedRedlock } from './played-redlock.js';
import { StoreFuzzer } from './store-fuzzer.js';

const DEFAULT_RUNS = 600;
const DEFAULT_SEED = 20_261_122;
/** Override these for long runs, or to reproduce a failure. */
const SEED = Number(process.env['CONFORMANCE_SEED'] ?? DEFAULT_SEED);
/** Another seed needs more sequences to be sure of reaching the rarest answers. */
const RUNS = Number(process.env['CONFORMANCE_RUNS'] ?? DEFAULT_RUNS * (SEED === DEFAULT_SEED ? 1 : 5));

type Weights = Readonly<Record<StoreChoice['kind'], number>>;

const CALLS = { acquire: 6, retry: 4, extend: 6, adopt: 6, 'hand off': 6, release: 4, time: 6 };
const IN_MEMORY: Weights = { ...CALLS, persist: 3, acknowledge: 12, crash: 3, restart: 1 };
const IN_DIRECTORY: Weights = { ...CALLS, persist: 0, acknowledge: 0, crash: 0, restart: 3 };
const ON_NODES: Weights = { ...CALLS, persist: 0, acknowledge: 0, crash: 0, restart: 0 };

describe('store guarantees under random operations', function () {
  this.timeout(300_000 + RUNS * 100);

  it('the embedded store, crashed at any moment (S1, S2, S3, S6)', async () => {
    const { report, seen } = await explore(RUNS, IN_MEMORY, async () => new FuzzedInMemory('by hand'));
    expect(report).to.equal('');
    expectSeen(seen, [
      ...['acquire granted', 'acquire held', 'acquire mine', 'extend renewed', 'extend lost'],
      ...['adopt adopted', 'adopt lost', 'hand off granted', 'hand off lost'],
      ...['release released', 'release gone', 'crash', 'restart'],
    ]);
  });

  it('the embedded store in a directory', async () => {
    const runs = Math.min(RUNS, 10);
    const { report } = await explore(runs, IN_DIRECTORY, () => FuzzedInDirectory.open());
    expect(report).to.equal('');
  });

  it('the Redlock store on five model nodes (S1, S2, S3, S6)', async () => {
    const { report, seen } = await explore(Math.ceil(RUNS / 8), ON_NODES, () => PlayedRedlock.open());
    expect(report).to.equal('');
    expectSeen(seen, [
      ...['acquire granted', 'acquire held', 'acquire mine', 'extend renewed', 'extend lost', 'adopt adopted'],
      ...['adopt lost', 'hand off granted', 'hand off lost', 'release released', 'release gone'],
    ]);
  });

  it('control: detects a disk that loses acknowledged writes', async () => {
    const { report } = await explore(DEFAULT_RUNS, IN_MEMORY, async () => new FuzzedInMemory('lying'), DEFAULT_SEED);
    expect(report).to.include('instead of');
  });
});

function expectSeen(seen: ReadonlyMap<string, number>, whats: readonly string[]): void {
  if (RUNS < DEFAULT_RUNS) return;
  for (const what of whats) expect(seen.get(what) ?? 0, what).to.be.greaterThan(5);
}

function sequencesOf(weights: Weights): fc.Arbitrary<readonly StoreChoice[]> {
  const kinds = Object.entries(weights).filter(([, weight]) => weight > 0);
  const kind = fc.oneof(
    ...kinds.map(([name, weight]) => ({ arbitrary: fc.constant(name as StoreChoice['kind']), weight })),
  );
  return fc.array(fc.record({ kind, name: fc.nat(1), who: fc.nat(7), pick: fc.nat(23) }), {
    minLength: 10,
    maxLength: 80,
    size: 'max',
  });
}

async function explore(
  runs: number,
  weights: Weights,
  open: () => Promise<FuzzedStore & { cleanUp?(): Promise<void> }>,
  seed = SEED,
): Promise<{ readonly report: string; readonly seen: ReadonlyMap<string, number> }> {
  const seen = new Map<string, number>();
  const property = fc.property(sequencesOf(weights), async (choices) => {
    const played = await open();
    const player = new StoreFuzzer(played);
    try {
      await player.play(choices);
    } finally {
      await played.cleanUp?.();
    }
    for (const [what, count] of player.seen) seen.set(what, (seen.get(what) ?? 0) + count);
  });
  return { report: await propertyReport(property, { numRuns: runs, seed }), seen };
}
