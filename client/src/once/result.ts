/** Converts the results and final errors of `Client.once` to and from the JSON that is stored for later retries. */
import type { FinalError } from '../errors.js';
import { toJson } from './as-json.js';
import { parseExactly } from './exact-json.js';
import type { IntentFailure, IntentResult } from './records.js';

/** The internal option through which the HTTP adapters control how results are recorded. */
export const RESULT_FORMAT = Symbol.for('@holdfast/client.result-format');

export interface ResultFormat {
  /** Encodes a result inside its transaction. Throwing prevents the commit. */
  encodeBeforeCommit(result: unknown): IntentResult;
  /** Encodes the result of work that cannot be undone. Never throws. */
  encode(result: unknown, maxBytes: number): IntentResult;
  /** Whether a result tells the caller that the work was done. */
  isSuccess(result: unknown): boolean;
  /** Whether a result reports a fault of the service, so that purely transactional work must roll back. */
  isServerError(result: unknown): boolean;
}

/** Rolls back a transaction whose result is a server error. The route sends that result without recording it. */
export class RollbackError extends Error {
  constructor(readonly result: unknown) {
    super('the transaction was rolled back, because its response has a status from 500 on');
  }
}

export function resultFormatOf(options: object): ResultFormat | undefined {
  return Reflect.get(options, RESULT_FORMAT);
}

/** Encodes a result for its record. Never throws: the work is done even if its result cannot be kept. */
export function encodeResult(value: unknown, maxBytes: number): IntentResult {
  try {
    const encoded = toJson(value);
    const bytes = Buffer.byteLength(encoded.json ?? '');
    return bytes > maxBytes ? { missing: `it has ${bytes} bytes of JSON; at most ${maxBytes} are kept` } : encoded;
  } catch (error) {
    return {
      missing: storable(`it cannot be written as JSON: ${error instanceof Error ? error.message : String(error)}`),
    };
  }
}

/** Tells the first caller, whose own call succeeds, what its retries will lack. */
export function warnUnrecorded(key: string, what: 'result' | 'error data', why: string): void {
  const effect = what === 'result' ? 'ResultMissingError' : 'the FinalError without its data';
  process.emitWarning(`${what} not recorded: retries of ${key} will get ${effect}, because ${why}`, {
    code: 'HOLDFAST_RESULT_MISSING',
  });
}

export function encodeFailure(key: string, { data, message }: FinalError, maxBytes: number): IntentFailure {
  const encoded = encodeResult(data, maxBytes);
  if ('missing' in encoded) warnUnrecorded(key, 'error data', encoded.missing);
  return { message: storable(message.slice(0, maxBytes)), json: 'json' in encoded ? encoded.json : undefined };
}

/** Replaces the characters that PostgreSQL refuses in text. */
function storable(message: string): string {
  return message.replace(/[\0\p{Cs}]/gu, '\ufffd');
}

export function decodeJson(json: string | undefined): unknown {
  return json === undefined ? undefined : parseExactly(json);
}
