/**
 * Generates a program that compiles only if the types in FOLDER/now are backward compatible with FOLDER/before.
 * FOLDER/breaks.txt lists the intended exceptions.
 *
 * usage: compare-types.ts FOLDER PACKAGE_JSON_BEFORE PACKAGE_JSON_NOW
 */
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const PRIVATE = /^ +(?:#private|private (?!constructor).*);\n/gm;
const CHOICES = /^(export type (\w+) =)((?:\s*\|?\s*'[^']*')+);/gm;
const CLASSES = /^export declare (?:abstract )?class (\w+) [^\n]*\{\n(.*?)^\}/gms;
const METHODS = /^ {4}(\w+)(\(.*);$/gm;
const SQL_CONSTANTS = /^(export declare const \w+_SCHEMA) = ".*";$/gm;

/** Finds what a type has lost: a value, a key, or an alternative of a union, known by its keys and literal fields. */
const KEPT = `type Differs<Old, New, Key = keyof Old> = Key extends keyof Old & keyof New
  ? [Old[Key]] extends [string | boolean] ? string extends Old[Key] ? never : [Old[Key]] extends [New[Key]] ? never : Key : never
  : Key;
type Heirs<Old, New> = New extends object
  ? [Differs<Old, New> | (Old extends Function ? New extends Function ? never : 'call' : never)] extends [never] ? New : never
  : never;
type Lost<Old, New> = Old extends object
  ? [Heirs<Old, New>] extends [never] ? { from: Old; keys: Differs<Old, New> } : never
  : Exclude<Old, New>;
type Kept<Old, New> = [Lost<Old, New>] extends [never] ? 'kept' : { readonly lost: Lost<Old, New> };`;

const [folder = '.', manifestBefore = '', manifestNow = ''] = process.argv.slice(2);

/** Returns the declaration files in a folder, by path without extension. */
function declarations(name: string): ReadonlyMap<string, string> {
  const files = readdirSync(join(folder, name), { recursive: true, encoding: 'utf8' });
  return new Map(
    files
      .filter((file) => file.endsWith('.d.ts'))
      .map((file) => [file.replace(/\.d\.ts$/, ''), readFileSync(join(folder, name, file), 'utf8')]),
  );
}

function write(name: string, files: ReadonlyMap<string, string>, change: (text: string, file: string) => string): void {
  for (const [file, text] of files) writeFileSync(join(folder, name, `${file}.d.ts`), change(text, file));
}

/** Returns the file of each entry point that has published types, by import path. */
function entryPoints(manifest: string): ReadonlyMap<string, string> {
  const { exports }: { exports: Record<string, { require?: { types?: string } }> } = JSON.parse(
    readFileSync(manifest, 'utf8'),
  );
  return new Map(
    Object.entries(exports).flatMap(([path, { require }]) =>
      require?.types === undefined ? [] : [[path, require.types.replace(/^\.\/dist\/|\.d\.ts$/g, '')]],
    ),
  );
}

const intendedBreaks = readFileSync(join(folder, 'breaks.txt'), 'utf8').split('\n');

/** Deletes what the lines `FILE: PATTERN` of the intended breaks match. */
function withoutIntendedBreaks(files: ReadonlyMap<string, string>): ReadonlyMap<string, string> {
  const remaining = new Map(files);
  for (const line of intendedBreaks.filter((each) => each !== '' && !each.startsWith('./'))) {
    const [, file = '', pattern = ''] = /^(\S+): (.*)/.exec(line) ?? [];
    const text = remaining.get(file) ?? '';
    const shorter = text.replace(new RegExp(pattern, 'gm'), '');
    if (shorter === text) throw new Error(`intended break not found in the release's declarations: ${line}`);
    remaining.set(file, shorter);
  }
  return remaining;
}

const [before, now] = [withoutIntendedBreaks(declarations('before')), declarations('now')];
const sourceBefore = [...before.values()].join('\n');

/** Lists the types that an entry point exports. Generic types are checked only for existence. */
function exportedTypes(entry: string): { readonly plain: readonly string[]; readonly all: readonly string[] } {
  const lists = (before.get(entry) ?? '').matchAll(/^export (type )?\{([^}]*)\}/gm);
  const all = [...lists].flatMap(([, isType, list = '']) =>
    list.split(',').flatMap((item) => {
      const [, marked, original, name] = /^\s*(type )?(?:(\w+) as )?(\w+)\s*$/.exec(item) ?? [];
      const isClass = new RegExp(`declare (?:abstract )?class ${original ?? name}\\b`).test(sourceBefore);
      return name !== undefined && (isType ?? marked ?? isClass) ? [name] : [];
    }),
  );
  return { all, plain: all.filter((name) => !new RegExp(`(?:interface|type|class) ${name}<`).test(sourceBefore)) };
}

function comparison(entry: string, entryNow: string): string {
  const { all, plain } = exportedTypes(entry);
  return `import type * as Wide from './wide/${entry}.js';
import type * as Before from './before/${entry}.js';
import type * as Now from './now/${entryNow}.js';
export type { ${all.join(', ')} } from './now/${entryNow}.js';
declare const now: typeof Now;
/** Checks that every earlier export still exists and is compatible. */
export const values: typeof Wide = now;
${KEPT}
${plain.map((name) => `export const kept${name}: Kept<Before.${name}, Now.${name}> = 'kept';`).join('\n')}
`;
}

/** Refers to the current version of a declaration, which may have moved to another file. */
function current(kind: string, name: string, file: string): string | undefined {
  const declaration = new RegExp(`^export ${kind} ${name} `, 'm');
  const home = [file, ...now.keys()].find((candidate) => declaration.test(now.get(candidate) ?? ''));
  return home && `import('${'../'.repeat(file.split('/').length)}now/${home}.js').${name}`;
}

/**
 * Applies the additions that break no program to the earlier types. A union of strings may gain members, such as a new
 * error code. A class with private members may gain any, and overloads, because a program gets its instances only from
 * the library. The text of a schema may change.
 */
function widen(text: string, file: string): string {
  const additions = [...text.matchAll(CLASSES)].flatMap(([, name = '', body = '']) => {
    const heir = body.match(PRIVATE) && current('declare (?:abstract )?class', name, file);
    const earlier = `import('${'../'.repeat(file.split('/').length)}before/${file}.js').${name}`;
    return heir
      ? [`type Added${name} = Omit<${heir}, keyof ${earlier}>;\nexport interface ${name} extends Added${name} {}\n`]
      : [];
  });
  const widened = text.replace(CHOICES, (whole, start: string, name: string, members: string) => {
    const heir = current('type', name, file);
    return heir === undefined ? whole : `${start}${members} | Extract<${heir}, string>;`;
  });
  const overloaded = widened.replace(CLASSES, (whole, name: string) => withOverloads(whole, name, file));
  return overloaded.replace(SQL_CONSTANTS, '$1: string;') + additions.join('');
}

/** Adds the current signatures to each method of a class that has become overloaded. Its earlier signature stays. */
function withOverloads(text: string, name: string, file: string): string {
  const heir = text.match(PRIVATE) && current('declare (?:abstract )?class', name, file);
  const [, , bodyNow = ''] = [...(now.get(file) ?? '').matchAll(CLASSES)].find(([, each]) => each === name) ?? [];
  const count = (body: string, method: string): number => body.split(new RegExp(`^ {4}${method}[<(]`, 'm')).length - 1;
  return text.replace(METHODS, (whole, method: string, signature: string) =>
    heir && count(text, method) === 1 && count(bodyNow, method) > 1
      ? `    ${method}: { ${signature} } & ${heir}['${method}'];`
      : whole,
  );
}

// Private members make a class nominally typed, so its two versions would never match.
const withoutPrivate = (text: string): string => text.replace(PRIVATE, '');
cpSync(join(folder, 'before'), join(folder, 'wide'), { recursive: true });
write('before', before, withoutPrivate);
write('now', now, withoutPrivate);
write('wide', before, (text, file) => withoutPrivate(widen(text, file)));

const entriesNow = entryPoints(manifestNow);
const entriesBefore = [...entryPoints(manifestBefore)].filter(([path]) => !intendedBreaks.includes(path));
const files = entriesBefore.map(([path, entry]) => {
  const entryNow = entriesNow.get(path);
  if (entryNow === undefined) throw new Error(`entry point removed: ${path} is no longer exported with types`);
  const file = `${entry.replaceAll('/', '-')}.ts`;
  writeFileSync(join(folder, file), comparison(entry, entryNow));
  return file;
});
const compilerOptions = {
  noEmit: true,
  strict: true,
  skipLibCheck: true,
  target: 'es2022',
  lib: ['es2023', 'esnext.disposable'],
  module: 'nodenext',
  types: ['node'],
};
writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify({ compilerOptions, files }));
