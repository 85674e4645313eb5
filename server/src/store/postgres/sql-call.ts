import { createHash } from 'node:crypto';

/** One statement, which is one transaction. */
export interface SqlCall {
  readonly text: string;
  readonly values: readonly string[];
  /** PostgreSQL keeps the plan under this name, always of the same text, where no pooler is in between. */
  readonly plan?: string;
}

type Statement = Required<Pick<SqlCall, 'text' | 'plan'>>;

/** A row as it arrives: every value as PostgreSQL writes it, or null. */
export type Row = readonly (string | null)[];

const SPECIAL = /["\\]/g;
const SPACE = 0x20;
const ZERO = 0x30;

/** An array of texts as PostgreSQL reads one. No text may contain a zero byte. */
export function textArray(texts: readonly string[]): string {
  if (texts.length === 0) return '{}';
  const escaped = texts.map((text) =>
    text.includes('"') || text.includes('\\') ? text.replace(SPECIAL, '\\$&') : text,
  );
  return `{"${escaped.join('","')}"}`;
}

/** An array of values whose text needs no quotes: numbers, hashes, truth values. */
export function plainArray(values: readonly (string | number | bigint | boolean | undefined)[]): string {
  if (values.length === 0) return '{}';
  if (values.length === 1) return `{${values[0] ?? 'null'}}`;
  return `{${values.map((value) => value ?? 'null').join(',')}}`;
}

/** What is written of a column. */
export type Written = <Value>(values: readonly Value[]) => readonly Value[];

export const inFull: Written = (values) => values;

/** One value where all are the same, for functions that repeat it. */
export const shortened: Written = (values) => {
  const [first] = values;
  return values.every((value) => value === first) ? values.slice(0, 1) : values;
};

/** Calls a function of the schema with its parameters in order. */
export function callOf(name: string, values: readonly string[]): SqlCall {
  return { ...statementOf(name, () => `select * from ${invocation(name, values)}`), values };
}

/**
 * The same for a function whose first column is an entry: what is the same for several entries arrives as one row, with the numbers of all
 * of them. `first`: which rows come first, where an entry has more than one.
 */
export function callForMany(name: string, values: readonly string[], columns: string, first: string): SqlCall {
  const statement = statementOf(
    name,
    () =>
      `select string_agg(entry::text, ' '), ${columns} from ${invocation(name, values)} group by ${columns} order by ${first}`,
  );
  return { ...statement, values };
}

function invocation(name: string, values: readonly string[]): string {
  return `holdfast.${name}(${values.map((_, index) => `$${index + 1}`).join(', ')})`;
}

function statementOf(name: string, make: () => string): Statement {
  const known = statements.get(name);
  if (known !== undefined) return known;
  const text = make();
  // Other versions have other texts.
  const statement = { text, plan: `${name} ${createHash('sha256').update(text).digest('hex').slice(0, 16)}` };
  statements.set(name, statement);
  return statement;
}

const statements = new Map<string, Statement>();

/** Whole numbers with spaces between. */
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
