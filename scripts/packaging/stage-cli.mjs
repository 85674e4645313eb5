// Replaces the modules of the `holdfast` command in a staged package by one file, which Node.js loads much faster.
// `main.js` stays apart, because it must run on versions of Node.js that cannot parse the rest.
// usage: node scripts/packaging/stage-cli.mjs <staged client package>
import { appendFileSync, readdirSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { bundleCli } from './bundle.mjs';

const folder = resolve(process.argv[2], 'dist/cli');
for (const name of readdirSync(folder)) {
  if (name !== 'main.js') rmSync(join(folder, name), { recursive: true });
}
const bundle = join(folder, 'program.js');
const licences = await bundleCli('program.js', bundle);
appendFileSync(bundle, ['The licences of the packages in this file:\n', ...licences].join('\n').replace(/^/gm, '// '));
