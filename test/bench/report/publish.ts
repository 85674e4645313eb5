import { existsSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { BENCH_PAGE, CHART, RESULTS_FILE } from '../project-files.js';
import { ALL_ROWS } from '../rows/all-rows.js';
import { chart } from './chart.js';
import { setupsText, withSection, wrapped } from './markdown.js';
import type { Results, RowResult } from './results.js';
import { figuresTable } from './tables.js';

/** Adds a row to the saved results, and rewrites the tables and the chart. */
export async function publish(setup: string, name: string, result: RowResult): Promise<void> {
  const saved: Results = existsSync(RESULTS_FILE)
    ? JSON.parse(await readFile(RESULTS_FILE, 'utf8'))
    : { setups: {}, rows: {} };
  const results = withRow(saved, setup, name, result);
  await mkdir(dirname(RESULTS_FILE), { recursive: true });
  await writeFile(RESULTS_FILE, `${JSON.stringify(results, undefined, 2)}\n`);
  await writeFile(CHART, chart(results));
  await writeFile(BENCH_PAGE, withSection(await readFile(BENCH_PAGE, 'utf8'), 'results', resultsText(results)));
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
    const text = `${description} ${result.note ?? ''}`;
    return [`### ${name}`, wrapped(text), figuresTable(result.figures)];
  });
  const origins = Object.entries(rows).map(([name, { version }]) => ({ name, setup: setups[version] ?? version }));
  return [setupsText(origins), ...sections].join('\n\n');
}
