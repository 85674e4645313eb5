import { SHARING_SEEDS_FROM } from '#support/seed-ranges.js';
import type { Search, SearchRequest } from '#support/seed-search.js';
import type { Edit } from './mutant.js';
import { runPatched } from './patched-process.js';

/** The number of seeds in one search. */
export const MAX_SEEDS = 2_000;
/** The CPU time limit of one search. */
export const MAX_SEARCH_MS = 600_000;
/** The CPU time limit for a mutant that the simulator is not expected to catch. */
export const UNSEEN_SEARCH_MS = 15_000;
/** The wall-clock timeout as a multiple of the CPU time limit, with room for a loaded machine. */
const TIMEOUT_FACTOR = 10;
const MIN_TIMEOUT_MS = 120_000;

/** The simulator models Redis and PostgreSQL, and has no intents, access tokens, HTTP or lock handles. */
const NOT_SIMULATED: readonly string[] = [
  'client/src/fetch/',
  'client/src/jobs/',
  'client/src/middleware/',
  'client/src/once/',
  'client/src/postgres/',
  'client/src/sql/',
  'client/src/unary/',
  'server/src/access/',
  'server/src/config/',
  'server/src/handlers/admin/',
  'server/src/handlers/intents/',
  'server/src/handlers/schedule/',
  'server/src/idempotency/',
  'server/src/process/',
  'server/src/rpc/call-context.ts',
  'server/src/rpc/connections/arrivals.ts',
  'server/src/rpc/connections/authenticated-streams.ts',
  'server/src/rpc/connections/listener.ts',
  'server/src/rpc/connections/new-calls.ts',
  'server/src/rpc/http/',
  'server/src/rpc/lease/inbox.ts',
  'server/src/rpc/read-rounds.ts',
  'server/src/rpc/rpc-server.ts',
  'server/src/rpc/strict-reader.ts',
  'server/src/store/embedded/directory/',
  'server/src/store/embedded/intents/',
  'server/src/store/embedded/lmdb/',
  'server/src/store/postgres/',
  'server/src/store/redlock/node/',
  'server/src/telemetry/',
];

export interface SearchLimits {
  /** Default: 1. */
  readonly firstSeed?: number;
  /** Default: `MAX_SEEDS`. */
  readonly seeds?: number;
  /** Default: `MAX_SEARCH_MS`. */
  readonly limitMs?: number;
}

export type SimulatorRun =
  | { readonly kind: 'ran'; readonly search: Search; readonly patched: boolean }
  | { readonly kind: 'broken'; readonly why: string };

/** Searches for a seed that violates a guarantee, with sources patched as they are loaded. */
export async function runSimulator(
  edits: readonly Edit[],
  { firstSeed = 1, seeds = MAX_SEEDS, limitMs = MAX_SEARCH_MS }: SearchLimits = {},
): Promise<SimulatorRun> {
  const system = firstSeed < SHARING_SEEDS_FROM ? systemOfEdits(edits) : undefined;
  const { report, errors, patched } = await runPatched(
    edits,
    (path) => {
      const request: SearchRequest = { firstSeed, seeds, system, limitMs, report: path };
      return ['--import', './support/plain-names.mjs', 'simulation/search-process.ts', JSON.stringify(request)];
    },
    Math.max(MIN_TIMEOUT_MS, TIMEOUT_FACTOR * limitMs),
  );
  if (report === undefined) return { kind: 'broken', why: errors };
  return { kind: 'ran', search: JSON.parse(report) as Search, patched };
}

/** Whether the simulator runs the patched code. */
export function isSimulated(edits: readonly Edit[]): boolean {
  return edits.every(({ file }) => !NOT_SIMULATED.some((prefix) => file.startsWith(prefix)));
}

/** Returns the only system that runs the patched code, if any, so that other seeds can be skipped. */
function systemOfEdits(edits: readonly Edit[]): string | undefined {
  const systems = edits.map(
    ({ file }) => /^(?:server\/src\/store|test\/support)\/(redlock|embedded)\//.exec(file)?.[1],
  );
  const [first] = systems;
  return systems.every((system) => system === first) ? first : undefined;
}
