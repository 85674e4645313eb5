import { join } from 'node:path';
import { ROOT } from '../project-root.js';
import { V0_4, V0_5, V0_6, V0_7, V0_8, V0_9, V0_10 } from '../releases.js';

/** The Python that has the built wheel on its path. */
export const PYTHON = required('SDK_PYTHON');
const BUILT_WORKERS = required('SDK_WORKERS');

function required(variable: string): string {
  const value = process.env[variable];
  if (value === undefined) throw new Error(`${variable} is not set: run these tests with scripts/test-sdks`);
  return value;
}

/** How to start a client's worker. */
interface WorkerProgram {
  /** The job is appended as the last argument. */
  readonly command: readonly [string, ...string[]];
  readonly env?: NodeJS.ProcessEnv;
  readonly transport: 'grpc' | 'http';
  readonly lacksPartitions?: true;
}

const node = [process.execPath, join(BUILT_WORKERS, 'worker.mjs')] as const;
const python = [PYTHON, join(ROOT, 'test/e2e/sdks/workers/worker.py')] as const;

/** The clients that must pass every scenario. */
const CURRENT = {
  typescript: { command: node, env: { CLIENT_DIST: join(ROOT, 'client/dist') }, transport: 'grpc' },
  python: { command: python, transport: 'grpc' },
  'python-http': { command: python, transport: 'http' },
  asyncio: { command: python, transport: 'grpc' },
  go: { command: [join(BUILT_WORKERS, 'go-worker')], transport: 'http', lacksPartitions: true },
  'go-grpc': { command: [join(BUILT_WORKERS, 'go-worker')], transport: 'grpc', lacksPartitions: true },
} satisfies Record<string, WorkerProgram>;

/** The same workers with the clients of earlier releases, which must work beside the current ones. */
const RELEASED = {
  'typescript-0.4.0': { ...CURRENT.typescript, env: { CLIENT_DIST: V0_4.file('client/dist') } },
  'python-0.4.0': { ...CURRENT.python, env: { PYTHONPATH: V0_4.file('sdks/python/src') } },
  'go-0.4.0': { ...CURRENT.go, command: [join(BUILT_WORKERS, 'go-worker-0.4.0')] },
  'typescript-0.5.0': { ...CURRENT.typescript, env: { CLIENT_DIST: V0_5.file('client/dist') } },
  'python-0.5.0': { ...CURRENT.python, env: { PYTHONPATH: V0_5.file('sdks/python/src') } },
  'go-0.5.0': { ...CURRENT.go, command: [join(BUILT_WORKERS, 'go-worker-0.5.0')] },
  'typescript-0.6.0': { ...CURRENT.typescript, env: { CLIENT_DIST: V0_6.file('client/dist') } },
  'python-0.6.0': { ...CURRENT.python, env: { PYTHONPATH: V0_6.file('sdks/python/src') } },
  'go-0.6.0': { ...CURRENT.go, command: [join(BUILT_WORKERS, 'go-worker-0.6.0')] },
  'typescript-0.7.0': { ...CURRENT.typescript, env: { CLIENT_DIST: V0_7.file('client/dist') } },
  'python-0.7.0': { ...CURRENT.python, env: { PYTHONPATH: V0_7.file('sdks/python/src') } },
  'go-0.7.0': { ...CURRENT.go, command: [join(BUILT_WORKERS, 'go-worker-0.7.0')] },
  'typescript-0.8.0': { ...CURRENT.typescript, env: { CLIENT_DIST: V0_8.file('client/dist') } },
  'python-0.8.0': { ...CURRENT.python, env: { PYTHONPATH: V0_8.file('sdks/python/src') } },
  'go-0.8.0': { ...CURRENT.go, command: [join(BUILT_WORKERS, 'go-worker-0.8.0')] },
  'typescript-0.9.0': { ...CURRENT.typescript, env: { CLIENT_DIST: V0_9.file('client/dist') } },
  'python-0.9.0': { ...CURRENT.python, env: { PYTHONPATH: V0_9.file('sdks/python/src') } },
  'go-0.9.0': { ...CURRENT.go, command: [join(BUILT_WORKERS, 'go-worker-0.9.0')] },
  'typescript-0.10.0': { ...CURRENT.typescript, env: { CLIENT_DIST: V0_10.file('client/dist') } },
  'python-0.10.0': { ...CURRENT.python, env: { PYTHONPATH: V0_10.file('sdks/python/src') } },
  'go-0.10.0': { ...CURRENT.go, command: [join(BUILT_WORKERS, 'go-worker-0.10.0')] },
} satisfies Record<string, WorkerProgram>;

export type Sdk = keyof typeof CURRENT | keyof typeof RELEASED;
export const PROGRAMS: Readonly<Record<Sdk, WorkerProgram>> = { ...CURRENT, ...RELEASED };
/** The variable `SDKS` selects some of them, separated by commas. */
export const SDKS = (process.env['SDKS']?.split(',') ?? Object.keys(CURRENT)) as readonly Sdk[];
export const SDKS_AND_RELEASED = Object.keys(PROGRAMS) as readonly Sdk[];

export const usesHttp = (sdk: Sdk): boolean => PROGRAMS[sdk].transport === 'http';
