import type { Mutant } from '../mutant.js';

/** For each sweep of schedules, the mutants that it must find, although it has no scenario for them. */
const FOUND: Readonly<Record<string, readonly string[]>> = {
  'one fault in the advisory scope': ['advisory-undo-hash'],
  'a reset and two more faults': ['own-grant-replaced'],
  'two late messages, without notifications': ['postgres-hand-off-replay'],
  'a new primary or key template': ['postgres-old-primary', 'old-key-template'],
  'a changed TTL or clock, and another event': ['postgres-forget', 'greatest-ttl-script'],
  'a new primary or key template, and a late message': ['postgres-late-extension'],
  'a lossy failover while a client is away': ['pause-adoption'],
};

/** Repeats those mutants with the sweep as their test, so that a sweep that has gone blind is noticed. */
export function withSweepMutants(mutants: readonly Mutant[]): readonly Mutant[] {
  const repeated = Object.entries(FOUND).flatMap(([test, ids]) =>
    ids.map((id) => {
      const mutant = mutants.find((each) => each.id === id);
      if (mutant === undefined) throw new RangeError(`unknown mutant: ${id}`);
      const { edits, title } = mutant;
      return { id: `sweep-${id}`, title, edits, tests: ['test/sweep/schedules.test.ts'], test };
    }),
  );
  return [...mutants, ...repeated];
}
