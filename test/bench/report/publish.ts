import { existsSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { CHART, DEVELOPER_DOCUMENT, DOCUMENT, RESULTS_FILE } from '../project-files.js';
import { ALL_ROWS } from '../rows/all-rows.js';
import type { Row } from '../rows/row.js';
import { chart } from './chart.js';
import type { Results } from './results.js';
import { figuresTable } from './tables.js';

const COLUMNS = 120;

/** Adds rows to the saved results, and rewrites the tables and the chart. Drops the results of another setup. */
export async function publish(setup: string, rows: Results['rows']): Promise<void> {
  const saved: Results | undefined = existsSync(RESULTS_FILE)
    ? JSON.parse(await readFile(RESULTS_FILE, 'utf8'))
    : undefined;
  const results = { setup, rows: { ...(saved?.setup === setup && saved.rows), ...rows } };
  await mkdir(dirname(RESULTS_FILE), { recursive: true });
  await writeFile(RESULTS_FILE, `${JSON.stringify(results, undefined, 2)}\n`);
  await writeFile(CHART, chart(results));
  for (const page of [DOCUMENT, DEVELOPER_DOCUMENT]) {
    const shown = ALL_ROWS.filter((row) => (row.isForDevelopers ? DEVELOPER_DOCUMENT : DOCUMENT) === page);
    await writeFile(page, withSection(await readFile(page, 'utf8'), 'results', resultsText(results, shown)));
  }
}

function resultsText({ setup, rows }: Results, shown: readonly Row[]): string {
  const sections = shown.flatMap(({ name, description }) => {
    const result = rows[name];
    // Other pages link to the heading.
    if (result === undefined) return [`### ${name}`, wrapped(`${description} Not measured with this setup.`)];
    return [`### ${name}`, wrapped(`${description} ${result.note ?? ''}`), figuresTable(result.figures)];
  });
  const origin = `Measured with ${setup}. \`test/bench/results/latest.json\` has the date and commit of each row.`;
  return [wrapped(origin), ...sections].join('\n\n');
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
