import { spawnSync } from 'node:child_process';
import { delimiter, join } from 'node:path';
import { ROOT } from './project-root.js';

// Debian puts servers in /usr/sbin, which is only on root's PATH. scripts/tools/install-tools unpacks into the other two.
const FOLDERS = ['/usr/sbin', join(ROOT, 'build/tools/bin'), '/opt/holdfast-test-tools/bin'];
process.env['PATH'] = [process.env['PATH'], ...FOLDERS].join(delimiter);

const provided = new Set<string>();

/** Puts programs on the PATH, installing them if necessary. Throws an error that says what to install if it cannot. */
export function requireTools(...programs: readonly string[]): void {
  if (programs.every((program) => provided.has(program))) return;
  const { status, stderr } = spawnSync(join(ROOT, 'scripts/tools/install-tools'), programs, { encoding: 'utf8' });
  if (status !== 0) throw new Error(stderr.trim().split('\n').slice(-5).join('\n'));
  for (const program of programs) provided.add(program);
}
