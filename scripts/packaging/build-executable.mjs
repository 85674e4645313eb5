// Builds the `holdfast` command as one file that contains the Node.js that runs this script. Needs a build of the client.
// usage: node scripts/packaging/build-executable.mjs <folder for the archive> [<architecture> <this version of Node.js for it>]
import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { bundleCli, licenceOf } from './bundle.mjs';

const ROOT = join(import.meta.dirname, '../..');
const [folderArgument, architecture = process.arch, runtime = process.execPath] = process.argv.slice(2);

if (process.platform !== 'linux' || String(process.config.variables.node_shared) === 'true') {
  throw new Error('unsuitable Node.js: the executable needs a self-contained build for Linux, as from nodejs.org');
}

function nodeLicence() {
  const prefix = dirname(dirname(process.execPath));
  const node = [prefix, join(prefix, 'share/doc/nodejs')].find((folder) => fs.existsSync(join(folder, 'LICENSE')));
  if (node === undefined) throw new Error(`licence missing: no LICENSE of Node.js below ${prefix}`);
  return licenceOf('Node.js', node);
}

const readJson = (path) => JSON.parse(fs.readFileSync(path, 'utf8'));
using folder = fs.mkdtempDisposableSync(join(tmpdir(), 'holdfast-executable-'));
const work = folder.path;
const [main, config, output] = ['main.cjs', 'sea.json', 'holdfast'].map((name) => join(work, name));
const licences = await bundleCli('main.js', main);
// NODE_OPTIONS is meant for the command that `holdfast` runs.
const settings = {
  main,
  output,
  executable: runtime,
  disableExperimentalSEAWarning: true,
  execArgvExtension: 'none',
};
fs.writeFileSync(config, JSON.stringify(settings));
execFileSync(process.execPath, ['--build-sea', config], { stdio: ['ignore', 'ignore', 'pipe'] });

fs.copyFileSync(join(ROOT, 'LICENSE'), join(work, 'LICENSE'));
fs.writeFileSync(join(work, 'THIRD-PARTY-LICENSES'), [nodeLicence(), ...licences].join('\n'));
const archive = resolve(
  folderArgument,
  `holdfast-${readJson(join(ROOT, 'package.json')).version}-linux-${architecture}.tar.gz`,
);
const files = ['holdfast', 'LICENSE', 'THIRD-PARTY-LICENSES'];
execFileSync('tar', ['--create', '--gzip', '--owner=0', '--group=0', '--file', archive, ...files], { cwd: work });
