import type { ServerResponse } from 'node:http';
import type { JsonObject } from '@bufbuild/protobuf';
import { Code, ConnectError } from '@connectrpc/connect';
import { codeToHttpStatus, errorToJson } from '@connectrpc/connect/protocol-connect';
import type { Failure } from '../../core/failure.js';
import { ERROR_DOMAIN, errorMetadata, wireStatus } from '../failure-status.js';

/**
 * Converts a failure to a Connect error with the same code and details as over gRPC. Each detail also has its JSON form
 * in `debug`, so that clients need no protobuf library.
 */
export function connectError(failure: Failure): ConnectError {
  const { reason, retryAfterMs = 0 } = failure;
  const { code, message, details } = wireStatus(failure);
  // In the order of `details`: the `ErrorInfo`, then the `RetryInfo`, which only a retryable failure has.
  const readable: readonly JsonObject[] = [
    { reason, domain: ERROR_DOMAIN, metadata: errorMetadata(failure) },
    { retryDelay: `${Math.ceil(retryAfterMs) / 1_000}s` },
  ];
  const error = new ConnectError(message, code as Code);
  error.details = details.map(({ typeUrl, value }, index) => ({
    type: typeUrl.slice(typeUrl.lastIndexOf('/') + 1),
    value,
    debug: readable[index] ?? {},
  }));
  // `ASK_AGAIN` tells a waiter to repeat its call. Without Retry-After, even of 0, clients such as curl back off, and
  // the waiter loses its place in the queue.
  if (retryAfterMs > 0 || reason === 'ASK_AGAIN')
    error.metadata.set('retry-after', String(Math.ceil(retryAfterMs / 1_000)));
  if (code === Code.Unauthenticated) error.metadata.set('www-authenticate', 'Bearer');
  return error;
}

/** A request that the HTTP layer refuses before any handler sees it. */
export interface HttpRefusal extends Failure {
  /** Default: the status that the Connect protocol assigns to the failure's code. */
  readonly status?: number;
}

export function refuse(response: ServerResponse, refusal: HttpRefusal): void {
  // When thousands of waiting callers disconnect at once, encoding their errors would delay extensions (L7).
  if (response.destroyed) return;
  // The rest of a stalled body may never come, so the connection cannot be reused.
  if (refusal.status === 408) response.setHeader('connection', 'close');
  sendError(response, connectError(refusal), refusal.status);
}

export function sendError(response: ServerResponse, error: ConnectError, status = codeToHttpStatus(error.code)): void {
  const body = JSON.stringify(errorToJson(error, undefined));
  const headers = { 'content-type': 'application/json', 'content-length': Buffer.byteLength(body) };
  response.writeHead(status, { ...Object.fromEntries(error.metadata), ...headers }).end(body);
}
