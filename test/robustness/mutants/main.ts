/**
 * Applies each mutant and reports whether it is caught. Arguments: mutant ids (default: all).
 * Exits with 0 only if every mutant is caught and the same checks pass on the unmodified source.
 */
import { findMutant, MUTANTS } from './catalog/all.js';
import type { Mutant } from './mutant.js';
import { twoAtATime } from './two-at-a-time.js';
import { testBaseline, testMutant } from './verdict.js';

const ids = process.argv.slice(2);

const print = (line: string): boolean => process.stdout.write(`${line}\n`);

async function isCaught(mutant: Mutant): Promise<boolean> {
  const startMs = performance.now();
  const verdict = await testMutant(mutant);
  print(`${mutant.id}: ${mutant.title}  ${((performance.now() - startMs) / 1_000).toFixed(1)} s`);
  print(
    verdict.kind === 'caught' ? `  caught by: ${verdict.by}: ${verdict.error}` : `FAILED ${mutant.id}: ${verdict.why}`,
  );
  return verdict.kind === 'caught';
}

async function run(mutants: readonly Mutant[]): Promise<boolean> {
  const caught = (await twoAtATime(mutants, isCaught)).filter(Boolean).length;
  const problems = await testBaseline(mutants);
  for (const problem of problems) print(`FAILED ${problem}`);
  print(`${caught} of ${mutants.length} mutants are caught; ${Math.round(process.uptime())} s`);
  return caught === mutants.length && problems.length === 0;
}

try {
  process.exitCode = (await run(ids.length > 0 ? ids.map(findMutant) : MUTANTS)) ? 0 : 1;
} catch (error) {
  process.stderr.write(`mutants: ${(error as Error).message}\n`);
  process.exitCode = 1;
}
