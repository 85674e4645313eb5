// Bundles the built commands, for the npm packages and for the executable.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'esbuild';

const ROOT = join(import.meta.dirname, '../..');

/** Returns the licence of the software in a folder, under a heading. */
export function licenceOf(name, folder) {
  const file = readdirSync(folder).find((each) => /^licen[cs]e/i.test(each));
  const text = readFileSync(join(folder, file ?? 'package.json'), 'utf8');
  return `== ${name}\n\n${file ? text : JSON.parse(text).license}\n`;
}

/** Returns the copyright comments of a source file, which may name other owners and terms than its package does. */
function noticesIn(path) {
  const comments = readFileSync(join(ROOT, path), 'utf8').match(/^\/\*[\s\S]*?\*\/|(^\/\/.*\r?\n)+/gm) ?? [];
  return comments
    .filter((comment) => /\bCopyright\b/.test(comment))
    .map((comment) => `${comment.replace(/\*\/$|^ *(\/\/|\/?\*+(?!\/)) ?/gm, '').trim()}\n`);
}

/** Runs esbuild with these options, whose paths count from the root. Returns the licences of the bundled packages. */
export async function bundle(options) {
  const defaults = { absWorkingDir: ROOT, bundle: true, platform: 'node', metafile: true, logLevel: 'warning' };
  const { metafile } = await build({ ...defaults, ...options });
  const inputs = Object.keys(metafile.inputs);
  const packages = new Set(inputs.flatMap((path) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? []));
  return [...packages].sort().map((path) => {
    const notices = new Set(inputs.filter((input) => input.startsWith(`${path}/`)).flatMap(noticesIn));
    return [licenceOf(path.split('node_modules/').at(-1), join(ROOT, path)), ...notices].join('\n');
  });
}

/** Writes a file of `client/dist/cli` with all that it loads to `outfile`. Returns the licences of the packages in it. */
export function bundleCli(entry, outfile) {
  // grpc-js loads this package only for its channelz and ORCA services.
  return bundle({ entryPoints: [join('client/dist/cli', entry)], outfile, external: ['@grpc/proto-loader'] });
}
