import type { ServerIntent } from '../../transport/intent-calls.js';
import { UsageError } from '../args/usage-error.js';

/**
 * The first line of the file in which `holdfast intents export` writes idempotency records (intents). The file is JSON
 * Lines: this header, one line per record, and a trailer with the number of records, which reveals truncation.
 */
export const HEADER = { format: 'holdfast-intents', version: 1 } as const;

/** More than the longest record with every character escaped. */
const MAX_LINE_LENGTH = 1_024 * 1_024;
const STATES: readonly ServerIntent['state'][] = ['in_progress', 'unknown', 'done', 'failed'];

type Fields = Readonly<Record<string, unknown>>;

/** Formats a record. The token is a string because JSON parsers round large numbers. */
export function recordLine({ keepMs, ...intent }: ServerIntent): string {
  const numbers = { token: String(intent.token), keepMs: keepMs === undefined ? undefined : Number(keepMs) };
  return `${JSON.stringify({ ...intent, ...numbers })}\n`;
}

/** Parses an export. Throws a `UsageError` at the first invalid line, or at the end if records are missing. */
export async function* readRecords(input: AsyncIterable<Uint8Array>): AsyncGenerator<ServerIntent, void, undefined> {
  let lineNumber = 1;
  let count = 0;
  // The number of records according to the trailer, once the trailer has been read.
  let expected: unknown;
  try {
    for await (const line of linesOf(input)) {
      const fields = asObject(JSON.parse(line));
      if (expected !== undefined) throw new Error('data follows the trailer');
      if (lineNumber === 1) checkHeader(fields);
      else if ('records' in fields) expected = fields['records'];
      else {
        yield parseRecord(fields);
        count += 1;
      }
      lineNumber += 1;
    }
    if (expected === undefined) throw new Error('the file is truncated');
    if (expected !== count) throw new Error(`the file has ${count} of ${expected} records`);
  } catch (error) {
    throw new UsageError(
      `import incomplete: line ${lineNumber}: ${(error as Error).message}; repeat it with a complete export`,
    );
  }
}

/** Splits at line feeds only, and rejects invalid UTF-8, which would change keys. */
async function* linesOf(input: AsyncIterable<Uint8Array>): AsyncGenerator<string, void, undefined> {
  const utf8 = new TextDecoder('utf-8', { fatal: true });
  let rest = '';
  for await (const chunk of input) {
    const lines = (rest + utf8.decode(chunk, { stream: true })).split('\n');
    rest = lines.pop() ?? '';
    yield* lines.filter((line) => line.trim() !== '');
    if (rest.length > MAX_LINE_LENGTH) throw new Error('the line is too long');
  }
  if (rest.trim() !== '') yield rest;
}

function checkHeader({ format, version }: Fields): void {
  if (format !== HEADER.format) throw new Error('this is not the output of holdfast intents export');
  if (version !== HEADER.version) throw new Error(`format version ${version} needs a newer holdfast command`);
}

/** Checks types only; the server validates the values. */
function parseRecord(fields: Fields): ServerIntent {
  const state = STATES.find((each) => each === fields['state']);
  if (state === undefined) throw new Error(`state must be one of ${STATES.join(', ')}`);
  const token = BigInt(text(fields, 'token'));
  if (BigInt.asUintN(64, token) !== token) throw new Error('token is out of range');
  const [result, failure] = [fields['result'], fields['failure']].map((value) =>
    value === undefined ? undefined : asObject(value),
  );
  return {
    namespace: text(fields, 'namespace'),
    key: text(fields, 'key'),
    state,
    fingerprint: text(fields, 'fingerprint'),
    leaseId: text(fields, 'leaseId'),
    token,
    clientName: text(fields, 'clientName'),
    begunAt: date(fields, 'begunAt'),
    finishedAt: 'finishedAt' in fields ? date(fields, 'finishedAt') : undefined,
    keepMs: 'keepMs' in fields ? wholeNumber(fields, 'keepMs') : undefined,
    result: result && ('missing' in result ? { missing: text(result, 'missing') } : { json: optionalJson(result) }),
    failure: failure && { message: text(failure, 'message'), json: optionalJson(failure) },
  };
}

function asObject(value: unknown): Fields {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) throw new Error('expected a JSON object');
  return value as Fields;
}

function text(fields: Fields, name: string): string {
  const value = fields[name];
  // `\p{Cs}` matches a lone surrogate, which UTF-8 cannot encode.
  if (typeof value !== 'string' || /\p{Cs}/u.test(value)) throw new Error(`${name} must be a well-formed string`);
  return value;
}

function wholeNumber(fields: Fields, name: string): bigint {
  const value = fields[name];
  if (!Number.isSafeInteger(value) || Number(value) < 0) throw new Error(`${name} must be a whole number`);
  return BigInt(Number(value));
}

function optionalJson(fields: Fields): string | undefined {
  return 'json' in fields ? text(fields, 'json') : undefined;
}

function date(fields: Fields, name: string): Date {
  const value = new Date(text(fields, name));
  if (Number.isNaN(value.getTime())) throw new Error(`${name} must be an ISO 8601 time`);
  return value;
}
