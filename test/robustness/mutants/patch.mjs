import { appendFileSync, readFileSync } from 'node:fs';

/** @typedef {import('./mutant.js').Edit} Edit */

/**
 * Applies the edits that concern the module at `path`, and appends their files to `logFile`.
 * @type {(path: string, source: string, all: readonly Edit[], logFile: string) => string}
 */
export function patch(path, source, all, logFile) {
  let text = source;
  for (const file of new Set(all.map((edit) => edit.file).filter((each) => moduleOf(each) === path))) {
    const original = file === path ? text : readFileSync(file, 'utf8');
    const replacement = all.filter((edit) => edit.file === file).reduce(applyEdit, original);
    text = applyEdit(text, { file: path, original, replacement });
    appendFileSync(logFile, `${file}\n`);
  }
  return text;
}

/** Lua files are loaded as verbatim copies inside one generated module. @type {(file: string) => string} */
export function moduleOf(file) {
  return file.replace(/\/lua\/[\w/-]+\.lua$/, '/gen/lua-sources.ts');
}

/** @type {(text: string, edit: Edit) => string} */
function applyEdit(text, { file, original, replacement, everywhere = false }) {
  const parts = text.split(original);
  const found = parts.length - 1;
  if (everywhere ? found === 0 : found !== 1) throw new Error(`stale edit: its text occurs ${found} times in ${file}`);
  return parts.join(replacement);
}
