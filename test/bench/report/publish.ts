import { existsSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { CHART, DOCUMENT, RESULTS_FILE } from '../project-files.js';
import { ALL_ROWS } from '../rows/all-rows.js';
import { chart } from './chart.js';
import type { Results, RowResult } from './results.js';
import { figuresTable } from './tables.js';

const COLUMNS = 120;

/** Adds a row to the saved results, and rewrites the tables and the chart. */
export async function publish(setup: string, name: string, result: RowResult): Promise<void> {
  const saved: Results = existsSync(RESULTS_FILE)
    ? JSON.parse(await readFile(RESULTS_FILE, 'utf8'))
    : { setups: {}, rows: {} };
  const results = withRow(saved, setup, name, result);
  await mkdir(dirname(RESULTS_FILE), { recursive: true });
  await writeFile(RESULTS_FILE, `${JSON.stringify(results, undefined, 2)}\n`);
  await writeFile(CHART, chart(results));
  await writeFile(DOCUMENT, withSection(await readFile(DOCUMENT, 'utf8'), 'results', resultsText(results)));
}

/** A version has one setup, so this drops the rows that another setup measured with the same version. */
function withRow(saved: Results, setup: string, name: string, result: RowResult): Results {
  const setups = { ...saved.setups, [result.version]: setup };
  const kept = Object.entries(saved.rows).filter(([, { version }]) => saved.setups[version] === setups[version]);
  const rows = { ...Object.fromEntries(kept), [name]: result };
  const versions = Object.values(rows).map(({ version }) => version);
  return { setups: Object.fromEntries(Object.entries(setups).filter(([each]) => versions.includes(each))), rows };
}

function resultsText({ setups, rows }: Results): string {
  const sections = ALL_ROWS.flatMap(({ name, description }) => {
    const result = rows[name];
    // Other pages link to the heading.
    if (result === undefined) return [`### ${name}`, wrapped(`${description} Not measured with this setup.`)];
    const text = `${description} Measured with ${result.version}. ${result.note ?? ''}`;
    return [`### ${name}`, wrapped(text), figuresTable(result.figures)];
  });
  const origins = Object.values(setups).map((setup) => wrapped(`${setup}.`));
  const introduction =
    'Each table names its version of Holdfast. `test/bench/results/latest.json` has its date and commit. The setups were:';
  return [wrapped(introduction), ...origins, ...sections].join('\n\n');
}

export function wrapped(paragraph: string): string {
  return paragraph
    .replace(new RegExp(`(.{1,${COLUMNS}})(?: +|$)`, 'g'), '$1\n')
    .replace(/ +$/gm, '')
    .trimEnd();
}

/** Replaces the text between a section's markers. Throws if they are missing. */
export function withSection(document: string, name: string, text: string, writer = 'make bench'): string {
  const [opening, closing] = [`<!-- ${name}: written by ${writer} -->`, `<!-- ${name}: end -->`];
  const [begin, end] = [document.indexOf(opening), document.indexOf(closing)];
  if (begin < 0 || end < begin) throw new Error(`the document lacks ${opening} … ${closing}`);
  return `${document.slice(0, begin + opening.length)}\n\n${text}\n\n${document.slice(end)}`;
}
