import { createHash } from 'node:crypto';

/** One statement, which is one transaction. */
export interface SqlCall {
  readonly text: string;
  readonly values: readonly string[];
  /** The prepared statement name, used on direct connections. Each name must always have the same text. */
  readonly plan?: string;
  /** Runs first, in the same transaction and round trip. Its rows are ignored. Needs a call with parameters. */
  readonly before?: SqlCall;
}

type Statement = Required<Pick<SqlCall, 'text' | 'plan'>>;

/** A result row in PostgreSQL's text format. */
export type Row = readonly (string | null)[];

const SPECIAL = /["\\]/g;
const SPACE = 0x20;
const ZERO = 0x30;

/** Encodes a PostgreSQL array literal of strings. They must not contain zero bytes. */
export function textArray(texts: readonly string[]): string {
  if (texts.length === 0) return '{}';
  const escaped = texts.map((text) =>
    text.includes('"') || text.includes('\\') ? text.replace(SPECIAL, '\\$&') : text,
  );
  return `{"${escaped.join('","')}"}`;
}

/** Encodes an array literal of values that need no quoting: numbers, hashes and booleans. */
export function plainArray(values: readonly (string | number | bigint | boolean | undefined)[]): string {
  if (values.length === 0) return '{}';
  if (values.length === 1) return `{${values[0] ?? 'null'}}`;
  return `{${values.map((value) => value ?? 'null').join(',')}}`;
}

/** Selects which values of a column are sent. */
export type Compaction = <Value>(values: readonly Value[]) => readonly Value[];

export const uncompacted: Compaction = (values) => values;

/** Sends a single value if all are equal. Only for SQL functions that expand it again. */
export const compacted: Compaction = (values) => {
  const [first] = values;
  return values.every((value) => value === first) ? values.slice(0, 1) : values;
};

/** A part of a statement that has parameters of its own. */
export interface Clause {
  /** Becomes part of the statement's name. Each name must always have the same text. */
  readonly name: string;
  readonly values: readonly string[];
  /** Returns the SQL, given the placeholders of `values`. */
  text(...placeholders: readonly string[]): string;
}

/** What a statement does besides calling its function. */
export interface CallShape {
  /**
   * For a function whose first column, `entry`, is the 1-based index of a request in the batch. Entries with equal
   * `columns` share one row that lists their indexes. `order` decides which row comes first if an entry has several.
   */
  readonly grouping?: { readonly columns: string; readonly order: string } | undefined;
  readonly where?: Clause | undefined;
  /** A query whose rows come before those of the function. */
  readonly leadingRows?: Clause | undefined;
  /** A function without parameters, whose result becomes the last column. */
  readonly beside?: string;
}

/** Builds a call to a function in the `holdfast` schema. */
export function callOf(name: string, values: readonly string[], shape: CallShape = {}): SqlCall {
  const { grouping, where, leadingRows, beside } = shape;
  const variant = [name, grouping && 'grouped', where?.name, leadingRows?.name, beside].filter(Boolean).join(' ');
  const { text, plan } = statementOf(variant, () => textOf(name, values, shape));
  return { text, plan, values: values.concat(where?.values ?? [], leadingRows?.values ?? []) };
}

function textOf(name: string, values: readonly string[], { grouping, where, leadingRows, beside }: CallShape): string {
  let count = 0;
  const placeholders = (list: readonly string[]): string[] => list.map(() => `$${++count}`);
  const columns = grouping ? `string_agg(entry::text, ' '), ${grouping.columns}` : '*';
  const parts = [`select ${columns} from holdfast.${name}(${placeholders(values).join(', ')})`];
  if (beside) parts.push(`cross join holdfast.${beside}()`);
  if (where) parts.push(`where ${where.text(...placeholders(where.values))}`);
  if (grouping) parts.push(`group by ${grouping.columns} order by ${grouping.order}`);
  if (leadingRows) parts.unshift(`${leadingRows.text(...placeholders(leadingRows.values))} union all`);
  return parts.join(' ');
}

/** Names a statement, so that direct connections prepare it once. */
export function statementOf(name: string, make: () => string): Statement {
  return statements.getOrInsertComputed(name, () => {
    const text = make();
    // Include a hash in the name, because the text differs between server versions.
    return { text, plan: `${name} ${createHash('sha256').update(text).digest('hex').slice(0, 16)}` };
  });
}

const statements = new Map<string, Statement>();

/** Parses space-separated non-negative integers. */
export function numbersIn(text: string): readonly number[] {
  const numbers: number[] = [];
  if (text === '') return numbers;
  let number = 0;
  for (let at = 0; at < text.length; at += 1) {
    const code = text.charCodeAt(at);
    if (code === SPACE) {
      numbers.push(number);
      number = 0;
    } else number = number * 10 + code - ZERO;
  }
  numbers.push(number);
  return numbers;
}
