// Bundles each program that tests spawn into one file under build/programs, from the built product and the test
// sources. Loading hundreds of modules would take longer than most of these processes run.
import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';

/** The esbuild that tsx uses. @type {import('esbuild')} */
const { build } = createRequire(import.meta.resolve('tsx'))('esbuild');

const ROOT = join(import.meta.dirname, '../..');
const OUTPUT = join(ROOT, 'build/programs');
/** Native or optional dependencies, and one that would mix a bundled gRPC with the installed one. */
const NOT_BUNDLED = ['lmdb', 'pg-native', '@opentelemetry/exporter-trace-otlp-grpc'];

/** Programs bundled as CommonJS scripts, whose compiled code is cached for the next process. */
const SCRIPTS = [
  'server/dist/main.js',
  'client/dist/cli/main.js',
  'test/support/client-main.ts',
  'test/demo/resource-main.ts',
  'test/robustness/faults/harness/resource-main.ts',
];
/** Programs with top-level await, which must stay ES modules. */
const MODULES = [
  'test/demo/worker-main.ts',
  'test/support/workers/partition-worker-main.ts',
  'test/stores/embedded/embedded-granter.ts',
];

/** @type {import('esbuild').BuildOptions} */
const COMMON = {
  absWorkingDir: ROOT,
  outbase: ROOT,
  outdir: OUTPUT,
  bundle: true,
  platform: 'node',
  target: 'node26',
  external: NOT_BUNDLED,
  logLevel: 'warning',
};

rmSync(OUTPUT, { recursive: true, force: true });
await Promise.all([
  build({
    ...COMMON,
    entryPoints: SCRIPTS,
    format: 'cjs',
    outExtension: { '.js': '.code' },
    define: { 'import.meta.url': '__url' },
    // Manually compiled scripts cannot use `import()`.
    supported: { 'dynamic-import': false },
  }),
  build({
    ...COMMON,
    entryPoints: MODULES,
    format: 'esm',
    outExtension: { '.js': '.mjs' },
    banner: { js: "import { createRequire } from 'node:module'; const require = createRequire(import.meta.url);" },
  }),
]);
const starter = JSON.stringify(join(import.meta.dirname, 'kept-code.cjs'));
for (const file of readdirSync(OUTPUT, { recursive: true, encoding: 'utf8' })) {
  if (!file.endsWith('.code')) continue;
  const path = join(OUTPUT, file);
  writeFileSync(path.replace(/code$/, 'cjs'), `require(${starter})(require, ${JSON.stringify(path)});\n`);
}
