// Embeds server/sql/*.sql in a TypeScript module, so that the migrations ship in every package and survive bundling.
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

const SOURCES = join(import.meta.dirname, '../../server/sql');
const OUTPUT = join(import.meta.dirname, '../../server/src/store/postgres/schema/gen/sql-files.ts');

const versions = new Set();

/** @param {string} file */
function entry(file) {
  const sql = readFileSync(join(SOURCES, file), 'utf8');
  const version = /^(\d{4})-[a-z0-9-]+\.sql$/.exec(file)?.[1];
  const needsServer = /^-- needs-server: (\d+)$/m.exec(sql)?.[1];
  if (version === undefined) throw new Error(`bad migration name: ${file} must look like 0011-what-it-does.sql`);
  if (needsServer === undefined) throw new Error(`missing header: ${file} needs a line "-- needs-server: VERSION"`);
  if (versions.has(version)) throw new Error(`duplicate migration number: renumber ${file}`);
  versions.add(version);
  const literal = sql.replaceAll(/\\|`|\$\{/g, '\\$&');
  return `{ version: ${Number(version)}, needsServer: ${needsServer}, sql: \`${literal}\` },\n`;
}

const files = readdirSync(SOURCES).filter((file) => file.endsWith('.sql'));
const entries = files.sort().map(entry).join('');
const text = `// Generated from server/sql by scripts/compile/embed-sql.mjs.\nexport const SQL_FILES = [\n${entries}];\n`;
// An unchanged file keeps its time, so the compiler has nothing to do.
if (!existsSync(OUTPUT) || readFileSync(OUTPUT, 'utf8') !== text) {
  mkdirSync(dirname(OUTPUT), { recursive: true });
  writeFileSync(OUTPUT, text);
}
