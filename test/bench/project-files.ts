import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../support/project-root.js';

/** The server as it is packaged. The Makefile stages it. */
export const SERVER_MAIN = join(ROOT, 'build/staged/server/dist/main.js');
export const BUILT_SERVER = join(ROOT, 'server/dist/main.js');
export const CLI_MAIN = join(ROOT, 'client/dist/cli/main.js');
export const GENERATOR_MAIN = join(ROOT, 'test/dist/bench/generator/main.js');
export const RESULTS_FILE = join(ROOT, 'test/bench/results/latest.json');
export const OUTAGES_FILE = join(ROOT, 'test/bench/results/outages.json');
export const CAPACITY_FILE = join(ROOT, 'test/bench/results/capacity.json');
export const BENCH_PAGE = join(ROOT, 'test/bench/README.md');
export const CAPACITY_PAGE = join(ROOT, 'test/bench/capacity/README.md');
export const OUTAGES_PAGE = join(ROOT, 'test/bench/outages/README.md');
export const CHART = join(ROOT, 'docs/reference/benchmarks.svg');
export const NODE_MODULES = join(ROOT, 'node_modules');
export const PYTHON_GENERATOR = join(ROOT, 'test/bench/python/generator.py');
export const PYTHON_SDK = join(ROOT, 'sdks/python/src');
export const PYTHON_PEERS = join(ROOT, '.tools/bench/python');
/** Provides the program below, and its argument file for each driver in the folder. */
export const JAVA_BUILD = join(ROOT, 'test/bench/java/build');
export const JAVA = join(ROOT, 'build/conda/java/bin/java');
export const JAVA_DRIVERS = join(ROOT, '.tools/bench/java');
/** Prints the folder of the Go that builds the programs. */
export const GO_TOOLCHAIN = join(ROOT, 'scripts/tools/go-toolchain');
/** Provides the three programs below. */
export const GO_BUILD = join(ROOT, 'test/bench/go/build');
export const GO_GENERATOR = join(ROOT, '.tools/bench/bin/generator');
export const GO_HOLDER = join(ROOT, '.tools/bench/bin/holder');
export const DEBIAN_ETCD = join(ROOT, '.tools/bench/usr/bin/etcd');
/** Data directories of ours and the peer, side by side on one disk; ignored by git. */
export const SCRATCH = join(ROOT, 'build/bench');

/** Installs Python with the SDK's dependencies and the other clients where necessary, and returns the interpreter. */
export function providePython(): string {
  const run = (program: string, ...args: string[]): string =>
    execFileSync(program, args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] }).trim();
  const python = join(run(join(ROOT, 'scripts/tools/python-env')), 'bin/python');
  if (!existsSync(PYTHON_PEERS)) {
    run(python, '-m', 'pip', 'install', '--no-deps', '--target', PYTHON_PEERS, 'etcd3==0.12.0', 'tenacity==9.3.0');
  }
  return python;
}
