import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setupText } from '../../support/machine.js';
import { providePostgres } from '../../support/postgres/provide-postgres.js';
import { provideRedis } from '../../support/provide-redis.js';
import { GO_TOOLCHAIN, JAVA, JAVA_DRIVERS, NODE_MODULES, PYTHON_PEERS, providePython } from '../project-files.js';
import { ETCD } from '../systems/etcd.js';

/** Matches the 1.27.5 of `go1.27.5`, and the 25 of `openjdk 25 2025-09-16`. */
const VERSION_NUMBER = /\d+(?:\.\d+)*\S*/;

/** Each function asks the installed program or library that the measurements use. */
const VERSIONS = {
  Python: () => printedVersion(providePython(), '--version'),
  Go: () => printedVersion(join(execFileSync(GO_TOOLCHAIN, { encoding: 'utf8' }).trim(), 'go'), 'env', 'GOVERSION'),
  Java: () => printedVersion(JAVA, '--version'),
  etcd: () => printedVersion(ETCD, '--version'),
  Redis: () => storeVersion(provideRedis()),
  PostgreSQL: () => storeVersion(providePostgres()),
  jetcd: () => jarVersion('java-jetcd', 'jetcd-core'),
  Redisson: () => jarVersion('java-redisson', 'redisson'),
  'node-redlock': () => npmVersion('redlock'),
  'redis-semaphore': () => npmVersion('redis-semaphore'),
  'python-etcd3': () => pythonVersion('etcd3'),
  'redis-py': () => pythonVersion('redis'),
} satisfies Record<string, () => string>;

type Program = keyof typeof VERSIONS;

export const ALL_PROGRAMS = Object.keys(VERSIONS) as readonly Program[];

/** Describes the machine, and the versions of Holdfast, Node.js and `programs`. Throws if a program is missing. */
export function describeSetup(programs: readonly Program[]): string {
  return [setupText(), ...programs.map((name) => `${name} ${VERSIONS[name]()}`)].join(', ');
}

function printedVersion(program: string, ...args: readonly string[]): string {
  const env = { ...process.env, GOTOOLCHAIN: 'local', PYTHONPATH: PYTHON_PEERS };
  const output = execFileSync(program, args, { encoding: 'utf8', env });
  const version = VERSION_NUMBER.exec(output)?.[0];
  if (version === undefined) throw new Error(`${program} printed no version: ${output}`);
  return version;
}

function storeVersion(presence: ReturnType<typeof provideRedis>): string {
  if (presence.kind === 'missing') throw new Error(presence.why);
  return presence.version;
}

/** Reads the version from the driver's class path, where Maven's folders have the form `ARTIFACT/VERSION/`. */
function jarVersion(driver: string, artifact: string): string {
  const args = readFileSync(join(JAVA_DRIVERS, `${driver}.args`), 'utf8');
  const version = new RegExp(`/([^/]+)/${artifact}-\\1\\.jar`).exec(args)?.[1];
  if (version === undefined) throw new Error(`the class path of ${driver} lacks ${artifact}`);
  return version;
}

function npmVersion(name: string): string {
  return JSON.parse(readFileSync(join(NODE_MODULES, name, 'package.json'), 'utf8')).version;
}

function pythonVersion(name: string): string {
  return printedVersion(providePython(), '-c', `from importlib.metadata import version; print(version('${name}'))`);
}
