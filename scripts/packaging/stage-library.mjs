// Joins the modules of the client's main entry point into one file in a staged package, because Node.js takes longer
// to find and read many small files than to run them. Each of those modules becomes a stub that loads its code from
// that file, so all entry points still share their classes and state. Dependencies stay outside, where users can update
// and instrument them.
// usage: node scripts/packaging/stage-library.mjs <staged client package>
import { writeFileSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { build } from 'esbuild';

const BUNDLE = 'library.js';
const folder = resolve(process.argv[2], 'dist');
const options = { absWorkingDir: folder, bundle: true, packages: 'external', platform: 'node', logLevel: 'warning' };

/** Returns the files of the package that an entry point loads, including itself. */
async function filesOf(entry) {
  const { metafile } = await build({ ...options, entryPoints: [entry], metafile: true, write: false });
  return Object.keys(metafile.inputs);
}

// Node.js reads the exported names from the text of `index.js`. The other two must load without gRPC.
const separate = ['index.js', ...(await filesOf('fetch/index.js')), ...(await filesOf('postgres/index.js'))];
const joined = (await filesOf('index.js')).filter((file) => !separate.includes(file));
const loaders = joined.map((file) => `exports['${file}'] = () => require('./${file}');`);
await build({
  ...options,
  stdin: { contents: loaders.join('\n'), resolveDir: folder },
  external: separate.map((file) => `./${file}`),
  keepNames: true,
  outfile: BUNDLE,
});
for (const file of joined) {
  const path = join(folder, file);
  const bundle = relative(dirname(path), join(folder, BUNDLE));
  writeFileSync(path, `module.exports = require('./${bundle}')['${file}']();\n`);
}
