// Embeds server/sql in a TypeScript module, so that the schema ships in every package and survives bundling.
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

const SOURCES = join(import.meta.dirname, '../../server/sql');
const OUTPUT = join(import.meta.dirname, '../../server/src/store/postgres/schema/gen/sql-files.ts');

const versions = new Set();

/** @param {string} folder */
function readFolder(folder) {
  const files = readdirSync(join(SOURCES, folder)).filter((file) => file.endsWith('.sql'));
  return files.sort().map((file) => ({ file, sql: readFileSync(join(SOURCES, folder, file), 'utf8') }));
}

/** @param {string} sql */
function literal(sql) {
  return `\`${sql.replaceAll(/\\|`|\$\{/g, '\\$&')}\``;
}

/** @param {{ file: string, sql: string }} migration */
function entry({ file, sql }) {
  const version = /^(\d{4})-[a-z0-9-]+\.sql$/.exec(file)?.[1];
  const needsServer = /^-- needs-server: (\d+)$/m.exec(sql)?.[1];
  if (version === undefined) throw new Error(`bad migration name: ${file} must look like 0011-what-it-does.sql`);
  if (needsServer === undefined) throw new Error(`missing header: ${file} needs a line "-- needs-server: VERSION"`);
  if (versions.has(version)) throw new Error(`duplicate migration number: renumber ${file}`);
  versions.add(version);
  const [before = '', ...after] = sql.split('-- after the functions\n');
  const parts = `beforeFunctions: ${literal(before)}, afterFunctions: ${literal(after.join(''))}`;
  return `{ version: ${Number(version)}, needsServer: ${needsServer}, ${parts} },\n`;
}

const functions = readFolder('functions').map(({ sql }) => sql);
const text = `// Generated from server/sql by scripts/compile/embed-sql.mjs.
export const MIGRATION_FILES = [\n${readFolder('migrations').map(entry).join('')}];
export const FUNCTIONS: string = ${literal(functions.join('\n'))};
`;
// An unchanged file keeps its time, so the compiler has nothing to do.
if (!existsSync(OUTPUT) || readFileSync(OUTPUT, 'utf8') !== text) {
  mkdirSync(dirname(OUTPUT), { recursive: true });
  writeFileSync(OUTPUT, text);
}
