import type { IncomingHttpHeaders } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { createAsyncIterable, type UniversalServerResponse } from '@connectrpc/connect/protocol';

/**
 * Copies the request's `Holdfast-Nonce` into a successful JSON response, so that the client can recognise a replayed
 * one. The nonce goes into the body because caches and `fetch` adapters may drop response headers.
 */
export async function withNonce(
  response: UniversalServerResponse,
  { 'holdfast-nonce': nonce }: IncomingHttpHeaders,
): Promise<UniversalServerResponse> {
  const { body, header, status } = response;
  if (nonce === undefined || status !== 200 || !body || header?.get('content-type') !== 'application/json') {
    return response;
  }
  const fields = (await buffer(body)).subarray('{'.length);
  const start = `{"nonce":${JSON.stringify(nonce)}${fields.length > '}'.length ? ',' : ''}`;
  const whole = Buffer.concat([Buffer.from(start), fields]);
  header.set('content-length', String(whole.length));
  return { ...response, body: createAsyncIterable([whole]) };
}
