import { Metadata, type StatusObject, status } from '@grpc/grpc-js';
import { ErrorInfo, RetryInfo, Status } from '@holdfast/protocol';
import { type Failure, failureCode } from '../core/failure.js';

/** The `ErrorInfo.domain` of all Holdfast errors. */
export const ERROR_DOMAIN = 'holdfast';

/** What a caller is told about a bug. */
export const INTERNAL_ERROR: Failure = { reason: 'INTERNAL', message: 'internal server error; see the server log' };

const ERROR_INFO_TYPE = 'type.googleapis.com/google.rpc.ErrorInfo';
const RETRY_INFO_TYPE = 'type.googleapis.com/google.rpc.RetryInfo';
const DETAILS_KEY = 'grpc-status-details-bin';
/** A status travels in headers, for which nginx has a buffer of 4 KiB by default. */
const MAX_HEADER_BYTES = 3_500;
/** The percent-encoded sizes of the parts of a status that was too large. */
const MAX_MESSAGE_BYTES = 1_000;
const MAX_METADATA_BYTES = 200;

/** Encodes a failure as `google.rpc.Status`, with an `ErrorInfo` and, if it is retryable, a `RetryInfo`. */
export function wireStatus(failure: Failure): Status {
  const info = ErrorInfo.encode({ reason: failure.reason, domain: ERROR_DOMAIN, metadata: errorMetadata(failure) });
  const details = [{ typeUrl: ERROR_INFO_TYPE, value: Buffer.from(info.finish()) }];
  if (failure.retryAfterMs !== undefined) {
    const retry = RetryInfo.encode({ retryDelay: wireDuration(failure.retryAfterMs) });
    details.push({ typeUrl: RETRY_INFO_TYPE, value: Buffer.from(retry.finish()) });
  }
  return { code: status[failureCode(failure.reason)], message: wellFormed(failure.message), details };
}

/** Encodes a failure as a call's final status, with details in `grpc-status-details-bin`. */
export function grpcStatus(failure: Failure): StatusObject {
  const whole = wireStatus(failure);
  // The message is sent percent-encoded, and the details in base64, which takes 4 bytes for every 3.
  const headerBytes = encodeURI(whole.message).length + (Status.encode(whole).finish().length * 4) / 3;
  const wire = headerBytes <= MAX_HEADER_BYTES ? whole : wireStatus(shortened(failure));
  const metadata = new Metadata();
  metadata.set(DETAILS_KEY, Buffer.from(Status.encode(wire).finish()));
  return { code: wire.code, details: wire.message, metadata };
}

/** Returns the `ErrorInfo.metadata` of a failure. */
export function errorMetadata(failure: Failure): Record<string, string> {
  const metadata: Record<string, string> = {};
  if (failure.field !== undefined) metadata['field'] = failure.field;
  if (failure.value !== undefined) metadata['value'] = failure.value;
  if (failure.limit !== undefined) metadata['limit'] = failure.limit;
  if (failure.holder !== undefined) metadata['holder'] = failure.holder;
  if (failure.cycle !== undefined) metadata['cycle'] = failure.cycle;
  return metadata;
}

/** Shortens the texts of a failure. Drops its deadlock cycle, which clients could not parse if it were cut. */
function shortened({ cycle: _, ...failure }: Failure): Failure {
  const short = { ...failure, message: withoutMiddle(failure.message) };
  for (const key of ['field', 'value', 'limit'] as const) {
    if (short[key] !== undefined) short[key] = withoutMiddle(short[key], MAX_METADATA_BYTES);
  }
  return short;
}

/** Keeps both ends of a text: a message starts with its searchable phrase and ends with the remedy. */
export function withoutMiddle(text: string, maxBytes = MAX_MESSAGE_BYTES): string {
  const characters = [...wellFormed(text)];
  if (encodeURI(characters.join('')).length <= maxBytes) return text;
  const half = (from: readonly string[]): string[] => {
    let leftBytes = (maxBytes - '...'.length) / 2;
    const end = from.findIndex((character) => {
      leftBytes -= encodeURI(character).length;
      return leftBytes < 0;
    });
    return from.slice(0, end);
  };
  return [...half(characters), '...', ...half(characters.toReversed()).reverse()].join('');
}

function wireDuration(durationMs: number): { readonly seconds: bigint; readonly nanos: number } {
  const wholeMs = Math.max(0, Math.ceil(durationMs));
  return { seconds: BigInt(Math.floor(wholeMs / 1_000)), nanos: (wholeMs % 1_000) * 1_000_000 };
}

/** grpc-js percent-encodes the message of a status, which throws on half a surrogate pair. */
function wellFormed(text: string): string {
  return Buffer.from(text, 'utf8').toString('utf8');
}
