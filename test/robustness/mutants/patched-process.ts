import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { Child } from '#support/child.js';
import { ROOT } from '#support/project-root.js';
import type { Edit } from './mutant.js';

/** The output of a process that ran with patched sources. */
export interface PatchedRun {
  /** The contents of its report file, if it wrote one. */
  readonly report: string | undefined;
  /** The tail of its standard error, and its exit status. */
  readonly errors: string;
  /** All the patched files were loaded. */
  readonly patched: boolean;
}

const KEPT_OUTPUT_CHARACTERS = 2_000;
const PREFER_SOURCES = [
  '--import',
  './support/prefer-import.mjs',
  '--import',
  'tsx',
  '--conditions',
  '@holdfast/source',
];

/** Child processes must run from source too, because built files are not patched. */
const SOURCES_EVERYWHERE = { BUILT: '' };

/** Runs a script under `test` in a child process with patched sources. `args` receives the report file's path. */
export async function runPatched(
  edits: readonly Edit[],
  args: (report: string) => readonly string[],
  limitMs: number,
): Promise<PatchedRun> {
  const folder = await mkdtemp(join(tmpdir(), 'holdfast-mutant-'));
  try {
    const mutant = join(folder, 'mutant.json');
    const log = join(folder, 'patched');
    const report = join(folder, 'report.json');
    const located = edits.map((edit) => ({ ...edit, file: join(ROOT, edit.file) }));
    await writeFile(mutant, JSON.stringify({ edits: located, log }));
    const errors = await run(mutant, args(report), limitMs);
    const loaded = existsSync(log) ? await readFile(log, 'utf8') : '';
    return {
      report: existsSync(report) ? await readFile(report, 'utf8') : undefined,
      errors: errors.slice(-KEPT_OUTPUT_CHARACTERS).trim(),
      patched: located.every(({ file }) => loaded.includes(`${file}\n`)),
    };
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

async function run(mutant: string, args: readonly string[], limitMs: number): Promise<string> {
  const patching = pathToFileURL(join(import.meta.dirname, 'patch-on-load.mjs')).href;
  const child = new Child([process.execPath, ...PREFER_SOURCES, ...args], {
    cwd: join(ROOT, 'test'),
    env: {
      ...process.env,
      ...SOURCES_EVERYWHERE,
      HOLDFAST_MUTANT: mutant,
      NODE_OPTIONS: `${process.env['NODE_OPTIONS'] ?? ''} --import=${patching}`,
    },
  });
  const end = await child.exits(limitMs).then(
    ({ code, signal }) => `ended with ${code ?? signal}`,
    () => `was killed after ${limitMs} ms`,
  );
  return `${child.stderr}\nthe process ${end}`;
}
