// Writes the latest definition of every object in server/sql to docs/reference/postgres-schema.sql.
// With --check, it only fails if that file is out of date.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const SOURCES = join(import.meta.dirname, '../server/sql');
const OUTPUT = join(import.meta.dirname, '../docs/reference/postgres-schema.sql');

/** Text in which a semicolon ends nothing, or a semicolon that ends a statement. */
const TOKEN = /--.*|\/\*[\s\S]*?\*\/|'[^']*'|(\$\w*\$)[\s\S]*?\1|;/g;
const LEADING_COMMENTS = /^(?:\s|--.*|\/\*[\s\S]*?\*\/)*/;
/** Statements that define no object. */
const IGNORED = /^(set local|do|insert into|update)\s/;
/**
 * The statements that define objects. Each is listed with the table, view, function or trigger in `object`, and replaces
 * an earlier statement with the same `key`.
 */
const DEFINITIONS = [
  /^(?<key>create (?:unlogged )?table if not exists (?<object>holdfast\.\w+))/,
  /^(?<key>alter table (?<object>holdfast\.\w+)\s+add column[\s\S]*)/,
  /^(?<key>create (?:unique )?index if not exists \w+ on (?<object>holdfast\.\w+))/,
  /^(?<key>comment on \w+ (?<object>holdfast\.\w+)\S*)/,
  /^(?<key>create or replace (?:function|view) (?<object>holdfast\.\w+))/,
  /^create or replace trigger (?<key>\w+) [^;]*?\b(?<object>on holdfast\.\w+)/,
];

/**
 * Splits a migration into statements, each with the comments above it.
 * @param {string} sql
 */
function statementsOf(sql) {
  const body = sql.replace(/^(--.*\n)+/, '');
  const ends = [...body.matchAll(TOKEN)].filter(([token]) => token === ';').map(({ index }) => index + 1);
  return ends.map((end, at) => body.slice(ends[at - 1] ?? 0, end).trim());
}

/** @type {Map<string, Map<string, string>>} The statements of each object, by key. */
const objects = new Map();
const files = readdirSync(SOURCES).filter((file) => file.endsWith('.sql'));
for (const file of files.sort()) {
  for (const statement of statementsOf(readFileSync(join(SOURCES, file), 'utf8'))) {
    const code = statement.replace(LEADING_COMMENTS, '');
    if (IGNORED.test(code)) continue;
    const { key, object } = DEFINITIONS.map((form) => form.exec(code)?.groups).find(Boolean) ?? {};
    if (key === undefined || object === undefined) {
      throw new Error(`unknown statement in ${file}: add its form to scripts/current-schema.mjs: ${code.slice(0, 60)}`);
    }
    objects.set(object, (objects.get(object) ?? new Map()).set(key, statement));
  }
}

const definitions = [...objects.keys()].sort().map((name) => [...(objects.get(name)?.values() ?? [])].join('\n'));
/** @param {string} kind */
const ofKind = (kind) =>
  definitions.filter((text) => new RegExp(`^create (unlogged |or replace )?${kind} `, 'm').test(text));
const header = `-- The schema holdfast at version ${Number.parseInt(files.at(-1) ?? '', 10)}: its tables, views, functions and triggers.
-- Generated from server/sql by scripts/current-schema.mjs, for reading. To install it, run holdfast-server migrate.

create schema if not exists holdfast;
-- The functions are in alphabetical order, so some call later ones.
set check_function_bodies = off;`;
const text = `${[header, ...['table', 'view', 'function', 'trigger'].flatMap(ofKind)].join('\n\n')}\n`;

if (!process.argv.includes('--check')) writeFileSync(OUTPUT, text);
else if (readFileSync(OUTPUT, 'utf8') !== text) {
  process.stderr.write('docs/reference/postgres-schema.sql is out of date: run node scripts/current-schema.mjs\n');
  process.exitCode = 1;
}
