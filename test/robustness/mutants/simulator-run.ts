import { SHARING_SEEDS_FROM } from '#support/seed-ranges.js';
import type { Search, SearchRequest } from '#support/seed-search.js';
import type { Edit } from './mutant.js';
import { runPatched } from './patched-process.js';

/** The number of seeds in one search. */
const MAX_SEEDS = 2_000;
/** The CPU time limit of one search. */
const MAX_SEARCH_MS = 600_000;
/** The wall-clock timeout as a multiple of the CPU time limit, with room for a loaded machine. */
const TIMEOUT_FACTOR = 4;

export type SimulatorRun =
  | { readonly kind: 'ran'; readonly search: Search; readonly patched: boolean }
  | { readonly kind: 'broken'; readonly why: string };

/** Searches for a seed that violates a guarantee, with sources patched as they are loaded. */
export async function runSimulator(
  edits: readonly Edit[],
  firstSeed: number,
  seeds = MAX_SEEDS,
): Promise<SimulatorRun> {
  const system = firstSeed < SHARING_SEEDS_FROM ? systemOfEdits(edits) : undefined;
  const { report, errors, patched } = await runPatched(
    edits,
    (path) => {
      const request: SearchRequest = { firstSeed, seeds, system, limitMs: MAX_SEARCH_MS, report: path };
      return ['--import', './support/plain-names.mjs', 'simulation/search-process.ts', JSON.stringify(request)];
    },
    TIMEOUT_FACTOR * MAX_SEARCH_MS,
  );
  if (report === undefined) return { kind: 'broken', why: errors };
  return { kind: 'ran', search: JSON.parse(report) as Search, patched };
}

/** Returns the only system that runs the patched code, if any, so that other seeds can be skipped. */
function systemOfEdits(edits: readonly Edit[]): string | undefined {
  const systems = edits.map(
    ({ file }) => /^(?:server\/src\/store|test\/support)\/(redlock|embedded)\//.exec(file)?.[1],
  );
  const [first] = systems;
  return systems.every((system) => system === first) ? first : undefined;
}
