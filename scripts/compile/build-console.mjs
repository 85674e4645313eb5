// Bundles the web console into the server package, together with the licences of the libraries that it contains, and
// copies the OpenAPI description beside it.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { build } from 'esbuild';

const ROOT = join(import.meta.dirname, '../..');
const LIBRARIES = ['preact', '@dagrejs/dagre', '@dagrejs/graphlib'];

const licences = LIBRARIES.map((name) => `${name}\n\n${readFileSync(join(ROOT, 'node_modules', name, 'LICENSE'))}`);
const { outputFiles } = await build({
  absWorkingDir: ROOT,
  entryPoints: {
    console: 'console/src/main.tsx',
    index: 'console/index.html',
    icon: 'console/icon.svg',
    openapi: 'proto/openapi.json',
  },
  outdir: 'server/dist/console',
  loader: { '.html': 'copy', '.svg': 'copy', '.json': 'copy' },
  bundle: true,
  minify: true,
  target: 'es2022',
  legalComments: 'none',
  footer: { js: `/*\n${licences.join('\n')}*/` },
  logLevel: 'warning',
  write: false,
});
// Unchanged files are left alone, because a server may be reading them.
for (const { path, contents } of outputFiles) {
  mkdirSync(dirname(path), { recursive: true });
  if (!existsSync(path) || !readFileSync(path).equals(contents)) writeFileSync(path, contents);
}
