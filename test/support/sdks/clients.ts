import { join } from 'node:path';
import { ROOT } from '../project-root.js';
import { PREVIOUS_RELEASE } from '../releases.js';
import type { Capability, WorkerProgram } from './worker-program.js';

export type { Capability };

/** The worker that `scripts/check-client` was given. It takes the place of all others, which then need not be built. */
export const CHECKED: WorkerProgram | undefined = JSON.parse(process.env['CHECKED_CLIENT'] ?? 'null') ?? undefined;

/** The Python that has the built wheel on its path. */
export const PYTHON = required('SDK_PYTHON');
/** Folders with other versions of Python's libraries, for `pathWith`. */
export const OLDEST_DEPENDENCIES = required('SDK_OLDEST_DEPENDENCIES');
export const SQLALCHEMY_PATHS = required('SDK_SQLALCHEMY_PATHS').split(':');
export const pathWith = (folder: string) => ({ PYTHONPATH: `${folder}:${required('PYTHONPATH')}` });
const BUILT_WORKERS = required('SDK_WORKERS');

function required(variable: string): string {
  const value = CHECKED ? '' : process.env[variable];
  if (value === undefined) throw new Error(`${variable} is not set: run these tests with scripts/test-sdks`);
  return value;
}

const node = [process.execPath, join(BUILT_WORKERS, 'worker.mjs')] as const;
const python = [PYTHON, join(ROOT, 'test/e2e/sdks/workers/worker.py')] as const;

/** The clients that must pass every scenario. */
const CURRENT = {
  typescript: { command: node, env: { CLIENT_DIST: join(ROOT, 'client/dist') }, transport: 'grpc', lacks: [] },
  python: { command: python, transport: 'grpc', lacks: [] },
  'python-http': { command: python, transport: 'http', lacks: ['session'] },
  asyncio: { command: python, transport: 'grpc', lacks: [] },
  go: { command: [join(BUILT_WORKERS, 'go-worker')], transport: 'http', lacks: ['session', 'partitions'] },
  'go-grpc': { command: [join(BUILT_WORKERS, 'go-worker')], transport: 'grpc', lacks: ['partitions'] },
  java: {
    command: ['java', `@${join(ROOT, 'build/java/worker.args')}`],
    // Java decodes its arguments and encodes its output by the locale.
    env: { LC_ALL: 'C.UTF-8' },
    transport: 'grpc',
    lacks: ['unrecordedTicks', 'runScheduled', 'once', 'partitions', 'preferFirst'],
  },
} satisfies Record<string, WorkerProgram>;

/** The same workers with the clients of the previous release, which must work beside the current ones. */
const RELEASED: Record<`${'typescript' | 'python' | 'go'}-${number}.${number}.${number}`, WorkerProgram> = {};
if (!CHECKED) {
  const { version } = PREVIOUS_RELEASE;
  Object.assign(RELEASED, {
    [`typescript-${version}`]: { ...CURRENT.typescript, env: { CLIENT_DIST: PREVIOUS_RELEASE.file('client/dist') } },
    [`python-${version}`]: {
      ...CURRENT.python,
      env: { PYTHONPATH: PREVIOUS_RELEASE.file('sdks/python/src') },
      lacks: ['session'],
    },
    [`go-${version}`]: { ...CURRENT.go, command: [join(BUILT_WORKERS, `go-worker-${version}`)] },
  });
}

const OWN = CHECKED ? { client: CHECKED } : CURRENT;

export type Sdk = keyof typeof CURRENT | keyof typeof RELEASED | 'client';
export const PROGRAMS = { ...OWN, ...RELEASED } as Readonly<Record<Sdk, WorkerProgram>>;
/** The variable `SDKS` selects some of them, separated by commas. */
export const SDKS = ((!CHECKED && process.env['SDKS']?.split(',')) || Object.keys(OWN)) as readonly Sdk[];
export const SDKS_AND_RELEASED = Object.keys(PROGRAMS) as readonly Sdk[];

export const has = (sdk: Sdk, capability: Capability): boolean => !PROGRAMS[sdk].lacks.includes(capability);
export const allHave = (capability: Capability): boolean => SDKS.every((sdk) => has(sdk, capability));
export const sdksWith = (capability: Capability, among = SDKS): readonly Sdk[] =>
  among.filter((sdk) => has(sdk, capability));
export const usesHttp = (sdk: Sdk): boolean => PROGRAMS[sdk].transport === 'http';
