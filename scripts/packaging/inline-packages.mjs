// Copies other Holdfast packages into a staged package, so that installing it needs none of them from a registry.
// usage: node scripts/packaging/inline-packages.mjs <staged package> <staged packages to copy into it>…
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, relative, sep } from 'node:path';

const [folder, ...sources] = process.argv.slice(2);
const readManifest = (path) => JSON.parse(readFileSync(join(path, 'package.json'), 'utf8'));
const manifest = readManifest(folder);

/** The packages whose names are replaced by relative paths: this one and the copies. */
const places = new Map([[manifest.name, { place: folder, exports: manifest.exports }]]);
for (const source of sources) {
  const { dependencies, exports, name } = readManifest(source);
  const place = join(folder, 'vendor', basename(name));
  cpSync(source, place, { recursive: true });
  // Node.js needs only the module type. A name would make tools mistake the copy for the package.
  writeFileSync(join(place, 'package.json'), '{ "type": "module" }\n');
  places.set(name, { place, exports });
  manifest.dependencies = { ...manifest.dependencies, ...dependencies };
  delete manifest.dependencies[name];
}
manifest.files.push('vendor');
writeFileSync(join(folder, 'package.json'), `${JSON.stringify(manifest, undefined, 2)}\n`);

const SPECIFIER = /(from |import\(|require\(|\.resolve\()(['"])(@holdfast\/\w+)([^'"]*)\2/g;

for (const entry of readdirSync(folder, { recursive: true, withFileTypes: true })) {
  if (!entry.isFile() || !/\.[cm]?[jt]s$/.test(entry.name)) continue;
  const path = join(entry.parentPath, entry.name);
  const inlined = readFileSync(path, 'utf8').replace(SPECIFIER, (whole, call, quote, name, subpath, offset, text) => {
    const isComment = /^\s*(\*|\/\/)/.test(text.slice(text.lastIndexOf('\n', offset) + 1, offset));
    if (isComment || !places.has(name)) return whole;
    const { exports, place } = places.get(name);
    let target = exports[`.${subpath}`];
    // Declarations are CommonJS wherever they mention another package.
    const condition = call === 'require(' || entry.name.endsWith('.ts') ? 'require' : 'import';
    while (typeof target !== 'string') target = target[condition] ?? target.default;
    return `${call}${quote}./${relative(dirname(path), join(place, target)).replaceAll(sep, '/')}${quote}`;
  });
  writeFileSync(path, inlined);
}
