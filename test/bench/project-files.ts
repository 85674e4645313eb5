import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** The repository root, whether run from source or from the build. */
export const PROJECT = findProject(import.meta.dirname);

export const SERVER_MAIN = join(PROJECT, 'server/dist/main.js');
export const CLI_MAIN = join(PROJECT, 'client/dist/cli/main.js');
export const GENERATOR_MAIN = join(PROJECT, 'test/dist/bench/generator/main.js');
export const RESULTS_FILE = join(PROJECT, 'test/bench/results/latest.json');
export const DOCUMENT = join(PROJECT, 'docs/internals/benchmark-results.md');
export const DEVELOPER_DOCUMENT = join(PROJECT, 'docs/internals/performance.md');
export const CAPACITY = join(PROJECT, 'docs/internals/capacity.md');
export const CHART = join(PROJECT, 'docs/reference/benchmarks.svg');
export const CONDA_TOOLS = join(PROJECT, 'scripts/conda-tools');
export const PYTHON_GENERATOR = join(PROJECT, 'test/bench/python/generator.py');
export const PYTHON_SDK = join(PROJECT, 'sdks/python/src');
/** `CONDA_TOOLS` provides this program. */
export const PYTHON = join(PROJECT, 'build/conda/python/bin/python');
/** Provides the three programs below. */
export const GO_BUILD = join(PROJECT, 'test/bench/go/build');
export const GO_GENERATOR = join(PROJECT, '.tools/bench/bin/generator');
export const GO_HOLDER = join(PROJECT, '.tools/bench/bin/holder');
export const DEBIAN_ETCD = join(PROJECT, '.tools/bench/usr/bin/etcd');
/** Data directories of ours and the peer, side by side on one disk; ignored by git. */
export const SCRATCH = join(PROJECT, 'build/bench');

function findProject(from: string): string {
  if (existsSync(join(from, 'package-lock.json'))) return from;
  const parent = dirname(from);
  if (parent === from) throw new Error(`no package-lock.json above ${import.meta.dirname}`);
  return findProject(parent);
}
