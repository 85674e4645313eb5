// What runs before a merge, every night and before a release. The scripts in .ci and the workflows all read this file.
import * as SEED_RANGES from '#support/seed-ranges.js';
import { filterFiles, GROUPS, mentions, type Part, part } from './groups.js';

/** One entry of a list. It must end within an hour. */
export interface Suite {
  /** A Bash command, which can use the functions and variables of `.ci/list`. `queue` runs the suite's `tests`. */
  readonly command: string;
  /** The test files that the command runs. */
  readonly tests?: readonly Part[];
  /**
   * The pages and folders of `test` that the suite reads, as prefixes of paths. The product, the shared test code and
   * the folders of its own tests always count. Default: every file of the repository.
   */
  readonly reads?: readonly string[];
  /** The result depends on what a registry has today, so a pass counts only for that day. */
  readonly readsRegistry?: true;
}

/** The limit on the recorded durations of the merge list. Two cores clear about 135 recorded seconds a minute. */
export const MERGE_BUDGET_SECONDS = 3_000;

const MANUAL = ['docs/', 'README.md', 'CHANGELOG.md'];
const FAULTS = ['test/robustness/'];
const { stores, simulation, sweep, e2e, sdks, robustness, packaging, sentinel } = GROUPS;

const INTEGRATION: readonly Part[] = [
  ...stores,
  ...sweep,
  ...packaging,
  part(
    'e2e/{{cli,client,server,security,idempotency}/*,manual/!(demo),upgrades/{compatibility,kept-commands,postgres-upgrade,retention}}',
    {
      needs: 'releases',
    },
  ),
  part('e2e/{upgrades/possible-holders,jobs/job-{states,recovery},operations/dashboard}', { needs: 'releases' }),
  part('e2e/upgrades/{rolling-upgrade,stored-data}', { needs: 'releases' }),
  part('e2e/examples/generated-client', { titles: /^(?!.* a copy )/ }),
  part('e2e/features/*', { titles: /nginx on PostgreSQL:/, staysTogether: true }),
  part('e2e/console/views', { titles: /lists the locks|as text in every view|revokes|settles/ }),
  part('e2e/sdks/scenarios', {
    titles: /on PostgreSQL,(?!.*(500 waiters|is late|crowded|restarted|wall clock))/,
    needs: 'sdks',
  }),
  part('e2e/sdks/record-faults', { needs: 'sdks' }),
  part('e2e/sdks/transactional-once', {
    titles: /in Python through PgBouncer|in Go through PgBouncer|in Java through PgBouncer/,
    needs: 'sdks',
  }),
  part('e2e/sdks/{go-modules,python}', {
    titles: /race detector|all its own|TypeScript client|fences sessions/,
    needs: 'sdks',
  }),
  part('e2e/sdks/java', { titles: /basic setup/, needs: 'sdks' }),
  part('simulation/{checkers/*,fuzz/!(corpus),determinism,client-timeline}'),
  // In this seed, announcing an older waiter ends the reason to hold back a request.
  part('simulation/simulation', { env: { SEEDS: '1', FIRST_SEED: '441640152' } }),
  ...Object.values(SEED_RANGES).map((first) =>
    part('simulation/simulation', { env: { SEEDS: '4', FIRST_SEED: String(first) } }),
  ),
];

/** Lists the files of which every test runs, with its usual settings. */
export function wholeFiles(parts: readonly Part[]): readonly string[] {
  return parts.flatMap(({ files, titles, env }) => (titles || env ? [] : files));
}

/** Runs what the merge list omits or runs with fixed seeds, on the Node.js of the image and with new seeds. */
function remainder(...parts: readonly Part[]): Suite {
  const merged = wholeFiles(INTEGRATION);
  const tests = filterFiles(parts, (file) => !merged.includes(file) || mentions(file, /_SEED\b|fast-check/));
  return { command: 'use node; use_new_seeds; queue', tests, reads: MANUAL };
}

/** Runs the files in which `ALL_RELEASES` adds tests. */
function withAllReleases(...parts: readonly Part[]): Suite {
  const tests = filterFiles(parts, (file) => mentions(file, /\b(RELEASES|SDKS_AND_RELEASED|itWith|describeWith)\b/));
  return { command: 'ALL_RELEASES=1 queue', tests, reads: MANUAL };
}

function install(pattern: string): Suite {
  const files = `packaging/install/${pattern}`;
  return { command: `make test-install TESTS='${files}.test.ts'`, tests: [part(files)], reads: MANUAL };
}

function otherRedis(name: string): Suite {
  return { command: `use ${name}; queue; make soak STORE=sentinel`, tests: sentinel, reads: MANUAL };
}

/** Runs Java's scenarios for jobs on another store than their usual one. */
function javaJobsOn(store: 'postgres' | 'redis'): readonly Part[] {
  const settings = { env: { SDKS: 'java', JOB_STORE: store }, needs: 'sdks' } as const;
  const anyStore = part('e2e/sdks/{one-job,record-faults,schedule}', settings);
  if (store === 'postgres') return [anyStore];
  const together = part('e2e/sdks/together', { ...settings, titles: /a job that catches up/ });
  return [anyStore, together, part('e2e/sdks/job-outcomes', settings)];
}

function longSoak(store: string, minutes: number): Suite {
  return { command: `make soak STORE=${store} MINUTES=${minutes}`, reads: [...FAULTS, 'test/e2e/sdks/'] };
}

const longSweep = (pattern: string): Suite => ({ command: 'SWEEP=long queue', tests: [part(pattern)], reads: [] });

export const LISTS: Readonly<Record<'merge' | 'nightly' | 'release', Readonly<Record<string, Suite>>>> = {
  merge: {
    lint: {
      command: 'make --keep-going --jobs --output-sync lint lint-python lint-go lint-java',
      tests: [part('queue/lists')],
    },
    test: { command: 'make test', tests: GROUPS.default },
    integration: { command: 'queue', tests: INTEGRATION, reads: MANUAL },
  },
  nightly: {
    'image-node': { command: 'use node; use_new_seeds; make test' },
    'other-e2e': remainder(...e2e, ...GROUPS.console, ...robustness),
    'other-sdks': remainder(...sdks),
    'java-jobs': { command: 'queue', tests: [...javaJobsOn('postgres'), ...javaJobsOn('redis')], reads: MANUAL },
    random: remainder(...stores, ...simulation),
    seeds: {
      command: `for first in 0 ${Object.values(SEED_RANGES).join(' ')}; do
        make sim SEEDS=2000 SEED_MINUTES=3 FIRST_SEED=$((first + today)); done`,
      tests: [part('simulation/simulation')],
      reads: [],
    },
    fuzz: { command: 'make fuzz', reads: ['test/simulation/'] },
    mutants: { command: 'make mutants' },
    faults: { command: 'make faults CONTROLS=off', reads: FAULTS },
    crashes: {
      command: 'CRASHES=500 queue',
      tests: [part('stores/postgres/postgres-operation', { titles: /F3: / })],
      reads: [],
    },
    soak: {
      command: `make soak MINUTES=2
        for store in redlock-3 sentinel postgres advisory embedded; do make soak MINUTES=2 STORE=$store; done`,
      tests: [part('robustness/daily-life')],
      reads: ['test/e2e/sdks/'],
    },
    overload: { command: 'make test-overload', tests: [part('robustness/overload/*')], reads: ['test/e2e/sdks/'] },
    failover: { command: 'make test-failover', tests: [part('robustness/failover/*')], reads: MANUAL },
    'sentinel-failover': { command: 'queue', tests: [part('robustness/sentinel/*')], reads: [] },
    incidents: {
      command: 'INCIDENTS=all queue',
      tests: [part('robustness/incidents'), part('robustness/incidents/quiet-week', { needs: 'sdks' })],
      reads: [...MANUAL, 'test/e2e/sdks/'],
    },
    audit: {
      command: 'npm audit --omit dev --workspace={proto,client,server,testing,console}',
      reads: [],
      readsRegistry: true,
    },
  },
  release: {
    'install-servers': install('@(chart*|envoy|executable|image|getting-started)'),
    'install-libraries': install('!(chart*|envoy|executable|image|getting-started)'),
    upgrades: withAllReleases(...stores, ...e2e),
    'sdk-upgrades': withAllReleases(...sdks),
    'previous-server': {
      command: 'SDKS=go,go-grpc,java SERVER_PROGRAM=$PWD/build/releases/$previous/server/dist/main.js queue',
      tests: [
        ...filterFiles([part('e2e/sdks/*', { titles: /every SDK/, needs: 'sdks' })], (file) =>
          mentions(file, /\(.every SDK/),
        ),
        ...javaJobsOn('redis'),
      ],
      reads: MANUAL,
    },
    'controls-1': { command: 'make faults ROWS=A,B', reads: FAULTS },
    'controls-2': { command: 'make faults ROWS=C,D', reads: FAULTS },
    'controls-3': { command: 'make faults ROWS=$(echo {E..Z} | tr " " ,)', reads: FAULTS },
    'long-schedules': longSweep('sweep/schedules'),
    'long-sweep': longSweep('sweep/!(schedules)'),
    fencing: { command: 'queue', tests: [part('e2e/examples/fencing/*')], reads: MANUAL },
    'redis-8': otherRedis('redis'),
    valkey: otherRedis('valkey'),
    'soak-redlock': longSoak('redlock', 40),
    'soak-postgres': longSoak('postgres', 40),
    'soak-redlock-3': longSoak('redlock-3', 10),
    'soak-sentinel': longSoak('sentinel', 10),
    'soak-advisory': longSoak('advisory', 10),
    'soak-embedded': longSoak('embedded', 40),
    'postgres-18': {
      command: 'export PG_BIN=$(scripts/tools/conda-tools postgres); queue',
      tests: [
        part('stores/{contract/postgres,postgres/postgres-{plans,intents}}'),
        part('e2e/sdks/transactional-once', { needs: 'sdks' }),
      ],
      reads: MANUAL,
    },
    'newest-node': { command: 'use newest-node; queue', tests: [part('unit/wire/*')], reads: MANUAL },
    'older-libraries': { command: 'scripts/checks/test-older-libraries', readsRegistry: true },
    model: { command: 'make model', reads: ['test/simulation/model/'] },
  },
};

export const SUITES: Readonly<Record<string, Suite>> = { ...LISTS.merge, ...LISTS.nightly, ...LISTS.release };
