// Replaces the modules of the `holdfast-server` command in a staged package by a few files, which Node.js loads much
// faster. `main.js` stays apart, because it must run on versions of Node.js that cannot parse the rest. Nothing is
// minified, so stack traces name the functions. Run this before inline-packages.mjs, which corrects the paths that the
// server resolves at run time.
// usage: node scripts/packaging/stage-server.mjs <staged server package>
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { bundle } from './bundle.mjs';

/** The libraries that a server loads whatever its store. The others have native code or load on demand. */
const BUNDLED = /^(@holdfast\/|@bufbuild\/|@connectrpc\/|@grpc\/grpc-js$|commander$|pino$)/;
/** The entry point, the library that programs import, and the web console. */
const KEPT = ['main.js', 'commonjs', 'console'];
/** Defines what the bundled CommonJS modules expect, and an ES module lacks. */
const BANNER = `import { createRequire as __createRequire } from 'node:module';
const require = __createRequire(import.meta.url), __filename = import.meta.filename, __dirname = import.meta.dirname;`;

const staged = resolve(process.argv[2]);
const dist = join(staged, 'dist');
for (const name of readdirSync(dist)) {
  if (!KEPT.includes(name)) rmSync(join(dist, name), { recursive: true });
}
const { dependencies } = JSON.parse(readFileSync(join(staged, 'package.json'), 'utf8'));
const licences = await bundle({
  entryPoints: ['server/dist/process/run.js'],
  outdir: join(dist, 'process'),
  format: 'esm',
  // What the server imports lazily becomes a file of its own, and still loads on demand.
  splitting: true,
  external: Object.keys(dependencies).filter((name) => !BUNDLED.test(name)),
  banner: { js: BANNER },
});
writeFileSync(join(staged, 'THIRD-PARTY-LICENSES'), licences.join('\n'));
