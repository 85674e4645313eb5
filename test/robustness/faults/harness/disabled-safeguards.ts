import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { ROOT } from '#support/project-root.js';
import { findMutant } from '../../mutants/catalog/all.js';
import type { Edit } from '../../mutants/mutant.js';
import { patch } from '../../mutants/patch.mjs';

const PATCHING = pathToFileURL(join(ROOT, 'test/robustness/mutants/patch-on-load.mjs')).href;
const SERVER = join(ROOT, 'server/');

/** Returns the source edits of a mutant from `make mutants`. */
export function guard(id: string): readonly Edit[] {
  return findMutant(id).edits;
}

/** Disables safeguards by patching sources as they are compiled. Files on disk are unchanged. */
export class DisabledSafeguards {
  readonly #edits: readonly Edit[];
  readonly #log: string;
  /** Spawn options that apply the patches to a client, which then runs from source. */
  readonly launch: { readonly env: Readonly<Record<string, string>>; readonly nodeArgs: readonly string[] };

  constructor(
    edits: readonly Edit[],
    private readonly folder: string,
  ) {
    this.#edits = edits.map((edit) => ({ ...edit, file: join(ROOT, edit.file) }));
    this.#log = join(folder, 'patched');
    mkdirSync(folder, { recursive: true });
    if (this.#edits.every(isOfServer)) {
      this.launch = { env: {}, nodeArgs: [] };
      return;
    }
    const mutant = join(folder, 'mutant.json');
    writeFileSync(mutant, JSON.stringify({ edits: this.#edits, log: this.#log }));
    // Any argument makes the client run from source, and the variable loads the patches before tsx.
    const env = { HOLDFAST_MUTANT: mutant, NODE_OPTIONS: `--import=${PATCHING}` };
    this.launch = { env, nodeArgs: ['--enable-source-maps'] };
  }

  /** Bundles the patched server once, because each start from source takes seconds. `undefined`: it has no patch. */
  async buildServer(): Promise<string | undefined> {
    if (!this.#edits.some(isOfServer)) return undefined;
    const { build }: typeof import('esbuild') = createRequire(import.meta.resolve('tsx'))('esbuild');
    const outfile = join(this.folder, 'server.cjs');
    const load = ({ path }: { readonly path: string }) =>
      ({ contents: patch(path, readFileSync(path, 'utf8'), this.#edits, this.#log), loader: 'ts' }) as const;
    await build({
      ...{ entryPoints: [join(SERVER, 'src/main.ts')], outfile, bundle: true, packages: 'external' },
      ...{ platform: 'node', target: 'node26', logLevel: 'silent' },
      plugins: [{ name: 'patch', setup: (bundler) => bundler.onLoad({ filter: /\.ts$/ }, load) }],
    });
    return outfile;
  }

  /** Patched files that no process loaded, so that their patches had no effect. */
  get unloaded(): readonly string[] {
    const loaded = existsSync(this.#log) ? readFileSync(this.#log, 'utf8') : '';
    return this.#edits.map(({ file }) => file).filter((file) => !loaded.includes(`${file}\n`));
  }
}

function isOfServer({ file }: Edit): boolean {
  return file.startsWith(SERVER);
}
