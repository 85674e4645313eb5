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

/** Builds a call to a function in the `holdfast` schema. */
export function callOf(name: string, values: readonly string[]): SqlCall {
  return { ...statementOf(name, () => `select * from ${invocation(name, values)}`), values };
}

/**
 * Like `callOf`, for a function whose first column, `entry`, is the 1-based index of a request in the batch. Entries
 * with equal `columns` are grouped into one row that lists their indexes. `first` is the ORDER BY clause, which decides
 * which row comes first if an entry has several.
 */
export function callForMany(name: string, values: readonly string[], columns: string, first: string): SqlCall {
  const statement = statementOf(
    `${name} grouped`,
    () =>
      `select string_agg(entry::text, ' '), ${columns} from ${invocation(name, values)} group by ${columns} order by ${first}`,
  );
  return { ...statement, values };
}

/**
 * Derives a call that has `value` as one more parameter, and whose text is rewritten by `change`. Its statement name is
 * the original name without the trailing hash, followed by `name`.
 */
export function variantOf(call: SqlCall, name: string, value: string, change: (text: string) => string): SqlCall {
  return {
    ...statementOf(`${call.plan?.replace(/ \w+$/, '')} ${name}`, () => change(call.text)),
    values: [...call.values, value],
  };
}

/** Adds a WHERE clause to the text of a call that has none. */
export function withCondition(text: string, condition: string): string {
  return text.replace(/ group by |$/, (rest) => ` where ${condition}${rest}`);
}

function invocation(name: string, values: readonly string[]): string {
  return `holdfast.${name}(${values.map((_, index) => `$${index + 1}`).join(', ')})`;
}

/** Names a statement, so that direct connections prepare it once. */
export function statementOf(name: string, make: () => string): Statement {
  const known = statements.get(name);
  if (known !== undefined) return known;
  const text = make();
  // Include a hash in the name, because the text differs between server versions.
  const statement = { text, plan: `${name} ${createHash('sha256').update(text).digest('hex').slice(0, 16)}` };
  statements.set(name, statement);
  return statement;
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
