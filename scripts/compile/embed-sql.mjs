// Embeds server/sql and sql in source modules, so that the schemas ship in every package and survive bundling.
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

const ROOT = join(import.meta.dirname, '../..');
const SOURCES = join(ROOT, 'server/sql');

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

/**
 * Leaves an unchanged file alone, so that the compiler has nothing to do.
 * @type {(path: string, text: string) => void}
 */
function write(path, text) {
  const output = join(ROOT, path);
  if (existsSync(output) && readFileSync(output, 'utf8') === text) return;
  mkdirSync(dirname(output), { recursive: true });
  writeFileSync(output, text);
}

const functions = readFolder('functions').map(({ sql }) => sql);
write(
  'server/src/store/postgres/schema/gen/sql-files.ts',
  `// Generated from server/sql by scripts/compile/embed-sql.mjs.
export const MIGRATION_FILES = [\n${readFolder('migrations').map(entry).join('')}];
export const FUNCTIONS: string = ${literal(functions.join('\n'))};
`,
);

const guard = readFileSync(join(ROOT, 'sql/guard-schema.sql'), 'utf8');
const records = readFileSync(join(ROOT, 'sql/records-schema.sql'), 'utf8');
write(
  'client/src/postgres/gen/schemas.ts',
  `// Generated from sql by scripts/compile/embed-sql.mjs.
/** The schema of the fencing guard, for a migration. It is safe to apply repeatedly. */
export const GUARD_SCHEMA: string = ${literal(guard)};
/** The schema of the idempotency records, for a migration. It is safe to apply repeatedly. */
export const RECORDS_SCHEMA: string = ${literal(records)};
`,
);
// This module is committed, like the stubs beside it, so that pip can install the SDK from a checkout.
write(
  'sdks/python/src/holdfast/_schemas.py',
  `# Generated from sql by scripts/compile/embed-sql.mjs.
# ruff: noqa: E501
GUARD_SCHEMA = r"""${guard}"""
"""The schema of the guard, for a migration. It is safe to apply repeatedly."""

RECORDS_SCHEMA = r"""${records}"""
"""The schema of \`once\`, for a migration. It is safe to apply repeatedly."""
`,
);
