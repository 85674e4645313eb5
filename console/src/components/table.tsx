import type { ComponentChildren, JSX } from 'preact';
import { visible } from '../format.js';
import { link } from '../route.js';

export interface Column<Row> {
  readonly head: string;
  readonly cell: (row: Row, index: number) => ComponentChildren;
  readonly isNumber?: boolean;
}

interface TableProps<Row> {
  readonly label: string;
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[] | undefined;
  /** Identifies a row across refreshes, so that it keeps the keyboard focus. */
  readonly keyOf: (row: Row, index: number) => string;
  /** Shown instead of a table without rows. */
  readonly empty: ComponentChildren;
}

export function Table<Row>({ columns, empty, keyOf, label, rows = [] }: TableProps<Row>): JSX.Element {
  if (rows.length === 0) return <p class="empty">{empty}</p>;
  return (
    <div class="scroll">
      <table aria-label={label}>
        <thead>
          <tr>
            {columns.map(({ head, isNumber }) => (
              <th key={head} scope="col" class={isNumber ? 'number' : undefined}>
                {head}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, index) => (
            <tr key={keyOf(row, index)}>
              {columns.map(({ cell, head, isNumber }) => (
                <td key={head} data-head={head} class={isNumber ? 'number' : undefined}>
                  {cell(row, index)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

export type Tone = 'good' | 'warn' | 'bad' | 'plain';

export function Badge({ children, tone }: { readonly tone: Tone; readonly children: ComponentChildren }): JSX.Element {
  return <span class={`badge ${tone}`}>{children}</span>;
}

/** Ends at a slash, or where a word is too long for any column. */
const UNBROKEN = /[^/\s-]{20}(?=[^/\s-]{4})|\/(?!\/)/gu;

/** Shows text that a client chose. A line may break after a slash, and inside a word only if the word is very long. */
export function Text({ value }: { readonly value: string | undefined }): JSX.Element {
  // `visible` has escaped every line feed.
  const parts = visible(value).replace(UNBROKEN, '$&\n').split('\n');
  return <bdi>{parts.flatMap((part, index) => (index === 0 ? part || [] : [<wbr key={index} />, part]))}</bdi>;
}

export function JobLink({ name, namespace }: Readonly<Record<'name' | 'namespace', string | undefined>>): JSX.Element {
  return (
    <a href={link('jobs', { name, namespace })}>
      <Text value={name} />
    </a>
  );
}

export function LockLink({
  of,
}: {
  readonly of: { readonly namespace?: string; readonly name?: string };
}): JSX.Element {
  return (
    <a href={link('lock', { namespace: of.namespace, name: of.name })}>
      <Text value={of.name} />
    </a>
  );
}
