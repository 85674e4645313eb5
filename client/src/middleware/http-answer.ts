import { isAnyArrayBuffer } from 'node:util/types';
import { bytesOf } from '../once/json-snapshot.js';
import type { IntentResult } from '../once/records.js';
import { encodeResult } from '../once/result.js';
import { MAX_TRANSACTIONAL_BYTES } from './idempotent-calls.js';

/** What the handler of an idempotent route returns. It is recorded, and sent to the request and to all its retries. */
export interface HttpAnswer {
  /** Default: 200. */
  readonly status?: number;
  readonly headers?: Readonly<Record<string, string>>;
  /** Sent as JSON, except for bytes and for a string whose `Content-Type` is not JSON. */
  readonly body?: unknown;
}

/** A response for the framework to write. At most one of `json` and `raw` is set. */
export interface OutgoingResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  /** A value for the framework's serializer. */
  readonly json?: unknown;
  readonly raw?: string | Buffer;
}

/** Stands for the answer of a handler that has sent an error status, a redirect or 202 itself, and returned nothing. */
export class SentAnswer implements HttpAnswer {
  constructor(readonly status: number) {}
}

interface RecordedAnswer extends HttpAnswer {
  readonly bodyEncoding?: 'base64';
}

const HEADER_NAME = /^[\w!#$%&'*+.^`|~-]+$/;
const HEADER_KINDS = ['Object', 'Headers', 'Map'];
const WITHOUT_BODY = [204, 205, 304];
export const JSON_TYPE = 'application/json; charset=utf-8';

/**
 * Encodes a handler's result for its idempotency record. The work is already done, so an invalid response does not
 * throw: the record says that the result is missing, and why.
 */
export function encodeAnswer(answer: unknown, maxBytes = MAX_TRANSACTIONAL_BYTES): IntentResult {
  if (answer instanceof SentAnswer) return { missing: `the handler sent the status ${answer.status} itself` };
  const mistake = mistakeOf(answer);
  if (mistake !== undefined) return { missing: mistake };
  const encoded = encodeResult(recordable(answer as HttpAnswer | undefined), maxBytes);
  // The framework serializes the body, and would throw only after the commit.
  return 'hasBigint' in encoded ? { missing: 'it has a bigint; convert that to a string or a number' } : encoded;
}

/** Converts what JSON cannot hold: `Headers` or a `Map` become a plain object, and bytes become base64. */
function recordable(answer: HttpAnswer | undefined): RecordedAnswer | undefined {
  const { body, headers } = answer ?? {};
  const plain = Symbol.iterator in Object(headers) ? { ...answer, headers: plainHeaders(headers) } : answer;
  if (!ArrayBuffer.isView(body) && !isAnyArrayBuffer(body)) return plain;
  return { ...plain, body: bytesOf(body).toString('base64'), bodyEncoding: 'base64' };
}

/** Converts `Headers` or a `Map`. `Headers` has one entry for each `Set-Cookie`. */
function plainHeaders(headers: unknown): Record<string, string> {
  const values = new Map<string, unknown>();
  for (const [name, value] of headers as Iterable<[string, unknown]>) {
    values.set(name, values.has(name) ? [values.get(name), value].flat() : value);
  }
  return Object.fromEntries(values) as Record<string, string>;
}

/** Like `encodeAnswer`, but before the work commits. An invalid response throws, which rolls the work back. */
export function encodeAnswerBeforeCommit(answer: unknown): IntentResult {
  const encoded = encodeAnswer(answer);
  const defect = 'missing' in encoded ? encoded.missing : shapeDefectOf(answer);
  if (defect === undefined) return encoded;
  throw new TypeError(`invalid response: the transaction must return { status, headers, body }, but ${defect}`);
}

/**
 * Returns why the result of finished work cannot be sent, or `undefined` if it can. This is more lenient than the check
 * before a commit: it accepts no result, a status as text, and further properties beside a body.
 */
export function mistakeOf(answer: unknown): string | undefined {
  if (answer === undefined || answer === null) return undefined;
  if (kindOf(answer) !== 'Object') return shapeDefectOf(answer);
  const { body, headers, status = 200, ...rest } = answer as HttpAnswer;
  // Without a body, other properties suggest that the handler returned the body itself, so they count as a defect.
  const isWhole = body !== undefined || WITHOUT_BODY.includes(status);
  return shapeDefectOf({ status: Number(status), headers, ...(!isWhole && rest) }) ?? bodyDefectOf(body);
}

function shapeDefectOf(answer: unknown): string | undefined {
  if (kindOf(answer) !== 'Object') return `it is of the type ${kindOf(answer)}`;
  const { status = 200, headers = {} } = answer as HttpAnswer;
  const unknown = unknownPropertyOf(answer);
  if (unknown !== undefined) return `it has the property ${JSON.stringify(unknown)}`;
  if (!Number.isInteger(status) || status < 200 || status > 599) return 'its status is not an integer from 200 to 599';
  if (!HEADER_KINDS.includes(kindOf(headers ?? {}))) return `its headers are of the type ${kindOf(headers)}`;
  const name = Object.keys(recordable({ headers })?.headers ?? {}).find((each) => !HEADER_NAME.test(each));
  return name === undefined ? undefined : `${JSON.stringify(name)} is not a header name`;
}

export function unknownPropertyOf(answer: unknown): string | undefined {
  return Object.keys(answer ?? {}).find((name) => !['status', 'headers', 'body'].includes(name));
}

/** Finds content that JSON would silently drop, such as that of a stream, a `Blob` or a `Map`. */
function bodyDefectOf(body: unknown): string | undefined {
  if (ArrayBuffer.isView(body) || isAnyArrayBuffer(body)) return undefined;
  if (typeof body === 'function') return 'its body is a function';
  const seen = new Set<unknown>([body]);
  for (const value of seen) {
    if (typeof value !== 'object' || value === null || 'toJSON' in value || ArrayBuffer.isView(value)) continue;
    if (Symbol.asyncIterator in value) return 'its body has a stream';
    const members = Object.values(value);
    const kind = kindOf(value);
    if (members.length === 0 && kind !== 'Object' && kind !== 'Array')
      return `its body has a value of the type ${kind}`;
    for (const member of members) seen.add(member);
  }
  return undefined;
}

function kindOf(value: unknown): string {
  // Servers such as @hono/node-server replace `Response` by a class of their own.
  if (typeof (value as Response | undefined)?.arrayBuffer === 'function' && 'bodyUsed' in Object(value))
    return 'Response';
  return Object.prototype.toString.call(value).slice('[object '.length, -1);
}

/** Builds the first response and its replays from the same recorded answer. */
export function responseOf(answer: HttpAnswer | undefined, replayed: boolean): OutgoingResponse {
  const { body, bodyEncoding, headers: given, status = 200 } = recordable(answer) ?? {};
  const entries = Object.entries(given ?? {}).map(([name, value]) => [name, headerValue(value)] as const);
  const headers: Record<string, string> = Object.fromEntries(entries);
  if (replayed) headers['Idempotent-Replayed'] = 'true';
  if (body === undefined || WITHOUT_BODY.includes(status)) return { status, headers };
  const type = entries.find(([name]) => name.toLowerCase() === 'content-type')?.[1];
  if (type === undefined) headers['Content-Type'] = bodyEncoding ? 'application/octet-stream' : JSON_TYPE;
  if (bodyEncoding) return { status, headers, raw: Buffer.from(String(body), bodyEncoding) };
  const isJson = /[/+]json\s*(;|$)/i.test(type ?? JSON_TYPE);
  if (typeof body === 'string') return { status, headers, raw: isJson ? JSON.stringify(body) : body };
  return isJson ? { status, headers, json: body } : { status, headers, raw: JSON.stringify(body) };
}

/** Percent-encodes what HTTP forbids in a header. JavaScript callers may also pass arrays and numbers. */
function headerValue<Value>(value: Value): Value {
  if (Array.isArray(value)) return value.map(headerValue) as Value;
  return String(value).replace(/[^\t -~\x80-\xff]+/g, (text) =>
    encodeURIComponent(Buffer.from(text).toString()),
  ) as Value;
}
