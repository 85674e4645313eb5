import { execFileSync } from 'node:child_process';
import { readFileSync, statfsSync } from 'node:fs';
import { cpus, release, totalmem, type } from 'node:os';
import { join } from 'node:path';
import { ROOT } from './project-root.js';

/** File system names by statfs magic number. */
const FILE_SYSTEMS: ReadonlyMap<number, string> = new Map([
  [0xef53, 'ext4'],
  [0x58465342, 'xfs'],
  [0x9123683e, 'btrfs'],
  [0x794c7630, 'overlayfs'],
  [0x01021994, 'tmpfs'],
]);

export const VERSION: string = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')).version;

/** Describes the version of Holdfast, the hardware, the kernel and Node.js. */
export function setupText(): string {
  const processors = cpus();
  const { type: fileSystem } = statfsSync(ROOT);
  return [
    `Holdfast ${VERSION} on ${processors.length} × ${processors[0]?.model.trim() ?? 'unknown processor'}`,
    `${Math.round(totalmem() / 1e9)} GB`,
    `${type()} ${release()}`,
    FILE_SYSTEMS.get(fileSystem) ?? `file system 0x${fileSystem.toString(16)}`,
    `Node.js ${process.versions.node}`,
  ].join(', ');
}

/** Excludes the files that a benchmark run writes. */
const APART = [':!test/bench/results', ':!*.md', ':!docs'] as const;

/** Returns the commit, with `-dirty` if tracked files other than the results have changed. */
export function commitText(): string {
  try {
    const commit = git('rev-parse', '--short=12', 'HEAD');
    const changed = git('status', '--porcelain', '--untracked-files=no', '--', '.', ...APART);
    return changed === '' ? commit : `${commit}-dirty`;
  } catch {
    return 'unknown';
  }
}

function git(...args: readonly string[]): string {
  return execFileSync('git', args, { cwd: ROOT, encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }).trim();
}
