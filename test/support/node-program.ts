import { existsSync } from 'node:fs';
import { join, relative, sep } from 'node:path';
import { ROOT } from './project-root.js';

/** Node.js flags that load TypeScript, with workspace imports resolved to their builds. */
const TYPESCRIPT = ['--import', 'tsx'] as const;
/** Node.js flags that resolve workspace imports to their sources too. */
const FROM_SOURCES = [...TYPESCRIPT, '-C', '@holdfast/source'] as const;
/**
 * Which builds are up to date. `1`: the product. `programs`: also the bundles from `bundle-programs.mjs`, for full runs
 * that spawn hundreds of processes.
 */
const BUILT = process.env['BUILT'] ?? '';
const FOLDERS = ['server/src', 'client/src'];

/**
 * Returns the Node.js arguments that run a project file. Uses the much faster build if BUILT is set. Extra `nodeArgs`,
 * such as a loader that patches sources, force the source to be used.
 */
export function nodeProgram(source: string, nodeArgs: readonly string[] = []): readonly string[] {
  if (BUILT === '' || nodeArgs.length > 0) return [...FROM_SOURCES, ...nodeArgs, source];
  const path = relative(ROOT, source).split(sep).join('/');
  const folder = FOLDERS.find((each) => path.startsWith(`${each}/`));
  const built = folder === undefined ? path : path.replace('/src/', '/dist/').replace(/\.ts$/, '.js');
  return bundled(built) ?? (folder === undefined ? [...TYPESCRIPT, source] : [join(ROOT, built)]);
}

/** Returns the arguments for a program's bundle, if it has one. */
function bundled(built: string): readonly string[] | undefined {
  if (BUILT !== 'programs') return undefined;
  const name = join(ROOT, 'build/programs', built.replace(/\.[jt]s$/, ''));
  const file = [`${name}.cjs`, `${name}.mjs`].find(existsSync);
  return file === undefined ? undefined : [file];
}
