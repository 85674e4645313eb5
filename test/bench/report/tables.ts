import type { Figures } from '../rows/row.js';
import { isSaturated, numberText } from './results.js';

const percent = (share: number): string => `${Math.round(share * 100)} %`;

const COLUMNS: readonly (readonly [keyof Figures, string, ((value: number, all: Figures) => string)?])[] = [
  ['perSecond', 'Per second', (rate, all) => `${numberText(rate)}${isSaturated(all) ? ' †' : ''}`],
  ['spread', '±', percent],
  ['heldShare', 'Held', percent],
  ['leasesLost', 'Leases lost'],
  ['p50Ms', 'p50 ms'],
  ['p99Ms', 'p99 ms'],
  ['serverMicros', 'Server µs'],
  ['storeMicros', 'Store µs'],
  ['generatorMicros', 'Generator µs'],
  ['busy', 'Generator busy', percent],
  ['leaseBytes', 'Heap bytes per lease'],
  ['firstGrantMs', 'First lock ms'],
  ['idleMegabytes', 'Idle MB'],
];

/** Formats a row's figures, without the columns that no contestant has. */
export function figuresTable(figures: Readonly<Record<string, Figures>>): string {
  const lines = Object.entries(figures);
  const columns = COLUMNS.filter(([figure]) => lines.some(([, all]) => all[figure] !== undefined));
  const cells = lines.map(([label, all]) => [
    label,
    ...columns.map(([figure, , format = numberText]) => (all[figure] === undefined ? '–' : format(all[figure], all))),
  ]);
  return markdownTable(['', ...columns.map(([, title]) => title)], cells);
}

/** Formats a Markdown table that is also readable on a terminal. All columns but the first are right-aligned. */
export function markdownTable(head: readonly string[], lines: readonly (readonly string[])[]): string {
  const widths = head.map((title, column) =>
    Math.max(3, title.length, ...lines.map((line) => line[column]?.length ?? 0)),
  );
  const format = (cells: readonly string[]): string =>
    `| ${widths.map((width, column) => (cells[column] ?? '')[column === 0 ? 'padEnd' : 'padStart'](width)).join(' | ')} |`;
  const rule = widths.map((width, column) => (column === 0 ? '-' : ':').padStart(width, '-'));
  return [head, rule, ...lines].map(format).join('\n');
}
