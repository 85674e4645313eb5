// What runs before a merge, every night and before a release. The scripts in .ci and the workflows all read this file.
import * as SEED_RANGES from '#support/seed-ranges.js';
import { filterFiles, GROUPS, mentions, type Part, part } from './groups.js';

/** One entry of a list. It must end within an hour. */
export interface Suite {
  /** A Bash command, which can use the functions and variables of `.ci/list`. `queue` runs the suite's `tests`. */
  readonly command: string;
  /** The test files that the command runs. */
  readonly tests?: readonly Part[];
  /** Other code in `test` that the command runs. */
  readonly programs?: readonly string[];
  /**
   * The folders, and patterns of pages, that the suite reads although its code does not quote their paths. `Inputs` has
   * the rules. Default: every file of the repository.
   */
  readonly reads?: readonly string[];
  readonly readsProduct?: false;
  /** The result depends on what a registry has today, so a pass counts only for that day. */
  readonly readsRegistry?: true;
}

/** Scripts build the workers, the Python wheel with its README, and the jars. */
const SDKS = ['sdks', 'test/e2e/sdks', 'sdks/python/README.md'];
/** The commands in pages use these. */
const EXAMPLES = ['examples', 'ops'];
/** What scripts put into packages. */
const PACKAGES = [...SDKS, ...EXAMPLES, '{client,proto,server,testing,sdks/*}/README.md', 'CHANGELOG.md'];
/** The files in which a mutant may name a test. */
const MUTANTS_TESTS =
  '{{unit/!(architecture),stores,simulation,sweep,robustness}/**,e2e/!(sdks|manual|examples|console)}/*';
const SOAK = 'robustness/faults/soak/main.ts';
const { stores, simulation, sweep, e2e, sdks, robustness, packaging, sentinel } = GROUPS;

/** The tag of a test that the integration suite leaves to the nightly list, although it runs the test's file. */
export const NIGHTLY = /\(nightly\)/;
export const NOT_NIGHTLY = new RegExp(`^(?!.*${NIGHTLY.source})`);

const INTEGRATION: readonly Part[] = [
  ...[
    part('e2e/features/*', { staysTogether: true }),
    part('e2e/{examples/generated-client,console/views}'),
    ...sweep,
    ...packaging,
    part('e2e/{{cli,client,server,security,idempotency}/*,manual/!(demo),operations/dashboard}', { needs: 'releases' }),
    part('e2e/{upgrades/!(deferred-flush|library-migration|once-upgrade),jobs/job-{states,recovery}}', {
      needs: 'releases',
    }),
    part('simulation/{checkers/*,fuzz/!(corpus),determinism,client-timeline}'),
    ...stores,
    part('e2e/sdks/{java,python,scenarios,go-modules,record-faults,transactional-once}', { needs: 'sdks' }),
  ].map((each) => ({ ...each, titles: NOT_NIGHTLY })),
  // In this seed, announcing an older waiter ends the reason to hold back a request.
  part('simulation/simulation', { env: { SEEDS: '1', FIRST_SEED: '441640152' } }),
  // In this seed, the quorum needs the votes of machines that have replaced others.
  part('simulation/simulation', { env: { SEEDS: '1', FIRST_SEED: '41656042' } }),
  ...Object.values(SEED_RANGES).map((first) =>
    part('simulation/simulation', { env: { SEEDS: '4', FIRST_SEED: String(first) } }),
  ),
];

/** Lists the files of which every test runs, with its usual settings. */
export function wholeFiles(parts: readonly Part[]): readonly string[] {
  // The features get the tag from their deployments.
  const isUntagged = (file: string): boolean => !file.startsWith('e2e/features/') && !mentions(file, NIGHTLY);
  return parts.flatMap(({ files, titles, env }) => {
    if (env !== undefined) return [];
    return titles === undefined ? files : files.filter((file) => titles === NOT_NIGHTLY && isUntagged(file));
  });
}

/** Runs what the integration suite omits or runs with fixed seeds, with new seeds. */
function remainder(reads: readonly string[], ...parts: readonly Part[]): Suite {
  const merged = wholeFiles(INTEGRATION);
  const tests = filterFiles(parts, (file) => !merged.includes(file) || mentions(file, /_SEED\b|fast-check/));
  return { command: 'use_new_seeds; queue', tests, reads };
}

/** Runs the files in which `ALL_RELEASES` adds tests. */
function withAllReleases(reads: readonly string[], ...parts: readonly Part[]): Suite {
  const tests = filterFiles(parts, (file) => mentions(file, /\b(RELEASES|SDKS_AND_RELEASED|itWith|describeWith)\b/));
  return { command: 'ALL_RELEASES=1 queue', tests, reads };
}

function install(pattern: string): Suite {
  const files = `packaging/install/${pattern}`;
  return { command: `make test-install TESTS='${files}.test.ts'`, tests: [part(files)], reads: PACKAGES };
}

function otherRedis(name: string): Suite {
  return { command: `use ${name}; queue; make soak STORE=sentinel`, tests: sentinel, programs: [SOAK], reads: SDKS };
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
  return { command: `make soak STORE=${store} MINUTES=${minutes}`, programs: [SOAK], reads: SDKS };
}

function faults(settings: string): Suite {
  return { command: `make faults ${settings}`, programs: ['robustness/faults/scenarios/main.ts'], reads: [] };
}

const longSweep = (pattern: string): Suite => ({ command: 'SWEEP=long queue', tests: [part(pattern)], reads: [] });

export const LISTS: Readonly<Record<'merge' | 'nightly' | 'release', Readonly<Record<string, Suite>>>> = {
  merge: {
    lint: {
      command: 'make --keep-going --jobs --output-sync lint lint-python lint-go lint-java',
      tests: [part('queue/*')],
    },
    test: { command: 'make test', tests: GROUPS.default },
    integration: { command: 'queue', tests: INTEGRATION, reads: PACKAGES },
  },
  nightly: {
    'other-e2e': remainder(EXAMPLES, ...e2e, ...GROUPS.console, ...robustness),
    'other-sdks': remainder(PACKAGES, ...sdks),
    'java-jobs': { command: 'queue', tests: [...javaJobsOn('postgres'), ...javaJobsOn('redis')], reads: SDKS },
    random: remainder([], part('{stores/contract,unit/!(architecture)/**}/*'), ...stores, ...simulation),
    seeds: {
      command: `for first in 0 ${Object.values(SEED_RANGES).join(' ')}; do
        make sim SEEDS=2000 SEED_MINUTES=3 FIRST_SEED=$((first + today)); done`,
      tests: [part('simulation/simulation')],
      reads: [],
    },
    fuzz: { command: 'make fuzz', programs: ['simulation/fuzz/main.ts'], reads: [] },
    mutants: {
      command: 'make mutants',
      programs: ['robustness/mutants/main.ts', ...part(MUTANTS_TESTS).files],
      reads: [],
    },
    faults: faults('CONTROLS=off'),
    crashes: {
      command: 'CRASHES=500 queue',
      tests: [part('stores/postgres/postgres-operation', { titles: /F3: / })],
      reads: [],
    },
    soak: {
      command: `make soak MINUTES=2
        for store in redlock-3 sentinel postgres advisory embedded; do make soak MINUTES=2 STORE=$store; done`,
      tests: [part('robustness/daily-life')],
      programs: [SOAK],
      reads: SDKS,
    },
    overload: { command: 'make test-overload', tests: [part('robustness/overload/*')], reads: SDKS },
    failover: { command: 'make test-failover', tests: [part('robustness/failover/*')], reads: [] },
    'sentinel-failover': { command: 'queue', tests: [part('robustness/sentinel/*')], reads: [] },
    incidents: {
      command: 'INCIDENTS=all queue',
      tests: [part('robustness/incidents'), part('robustness/incidents/quiet-week', { needs: 'sdks' })],
      reads: [...SDKS, ...EXAMPLES],
    },
    audit: {
      command: 'npm audit --omit dev --workspace={proto,client,server,testing,console}',
      reads: [],
      readsProduct: false,
      readsRegistry: true,
    },
  },
  release: {
    'install-servers': install('@(chart*|envoy|executable|image|getting-started)'),
    'install-libraries': install('!(chart*|envoy|executable|image|getting-started)'),
    upgrades: withAllReleases(EXAMPLES, ...stores, ...e2e),
    'sdk-upgrades': withAllReleases(PACKAGES, ...sdks),
    'previous-server': {
      command: 'SDKS=go,go-grpc,java SERVER_PROGRAM=$PWD/build/releases/$previous/server/dist/main.js queue',
      tests: [
        ...filterFiles([part('e2e/sdks/*', { titles: /every SDK/, needs: 'sdks' })], (file) =>
          mentions(file, /\(.every SDK/),
        ),
        ...javaJobsOn('redis'),
      ],
      reads: SDKS,
    },
    'controls-1': faults('ROWS=A,B'),
    'controls-2': faults('ROWS=C,D'),
    'controls-3': faults('ROWS=$(echo {E..Z} | tr " " ,)'),
    'long-schedules': longSweep('sweep/schedules'),
    'long-sweep': longSweep('sweep/!(schedules)'),
    fencing: { command: 'queue', tests: [part('e2e/examples/fencing/*')], reads: EXAMPLES },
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
      reads: SDKS,
    },
    'older-libraries': {
      command: 'scripts/checks/test-older-libraries',
      programs: part('e2e/{examples/{orms,examples},idempotency/http-*,features/schedulers}').files,
      reads: EXAMPLES,
      readsRegistry: true,
    },
    model: { command: 'make model', programs: ['simulation/model/main.ts'], reads: [], readsProduct: false },
  },
};

export const SUITES: Readonly<Record<string, Suite>> = { ...LISTS.merge, ...LISTS.nightly, ...LISTS.release };
