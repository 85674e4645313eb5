// Imported before tsx, so that tsx compiles what this has patched. The children of a test inherit it.
import { readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { fileURLToPath } from 'node:url';
import { moduleOf, patch } from './patch.mjs';

// Processes started without the HOLDFAST_* variables, such as servers, run unpatched.
const mutant = process.env['HOLDFAST_MUTANT'];
if (mutant !== undefined) {
  const { edits, log } = JSON.parse(readFileSync(mutant, 'utf8'));
  const modules = new Set(edits.map(({ file }) => moduleOf(file)));
  registerHooks({
    load(url, context, nextLoad) {
      const loaded = nextLoad(url, context);
      const path = url.startsWith('file:') ? fileURLToPath(url) : url;
      if (!modules.has(path)) return loaded;
      return { ...loaded, source: patch(path, Buffer.from(loaded.source).toString(), edits, log) };
    },
  });
}
