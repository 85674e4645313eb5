/** Calls the public HTTP API of the server that served this page. */
import type { Method, RequestOf, ResponseOf } from './wire.js';

const TOKEN_KEY = 'holdfast-token';
const CALL_TIMEOUT_MS = 30_000;
/** The flags and length that precede each message of a stream. */
const ENVELOPE_BYTES = 5;
const END_OF_STREAM = 2;
/** The `Date` header counts whole seconds, so smaller differences between the clocks cannot be measured. */
const MIN_CLOCK_OFFSET_MS = 3_000;

let clockOffsetMs = 0;

/** A failed call. `code` is the Connect code, or `disconnected` if no Holdfast server answered. */
export class ApiError extends Error {
  constructor(
    readonly code: string,
    message: string,
  ) {
    super(message);
  }

  get isDenied(): boolean {
    return this.code === 'unauthenticated' || this.code === 'permission_denied';
  }
}

export function toApiError(error: unknown): ApiError {
  return error instanceof ApiError ? error : new ApiError('disconnected', 'The server cannot be reached.');
}

/** The access token. It stays in this tab, and leaves it only in the `Authorization` header. */
export const accessToken = {
  get: (): string => sessionStorage.getItem(TOKEN_KEY) ?? '',
  set: (token: string): void => sessionStorage.setItem(TOKEN_KEY, token),
};

/** Returns the server's wall clock, so that ages are right on a machine whose clock is wrong. */
export function serverNowMs(): number {
  return Date.now() + clockOffsetMs;
}

export async function call<M extends Method>(
  method: M,
  request: RequestOf<M>,
  signal?: AbortSignal,
): Promise<ResponseOf<M>> {
  const limit = AbortSignal.any([AbortSignal.timeout(CALL_TIMEOUT_MS), ...(signal ? [signal] : [])]);
  // `randomUUID` is missing on pages without TLS.
  const nonce = crypto.getRandomValues(new Uint32Array(4)).join('-');
  const response = await post(method, 'application/json', JSON.stringify(request), limit, { 'holdfast-nonce': nonce });
  const { nonce: returned = nonce, ...answer } = await response.json();
  if (returned !== nonce) throw new ApiError('disconnected', 'A cache answered in place of the server.');
  return answer;
}

/** Yields the responses of `Watch` until the stream fails. */
export async function* watch(
  request: RequestOf<'LockService/Watch'>,
  signal: AbortSignal,
): AsyncGenerator<ResponseOf<'LockService/Watch'>> {
  const json = new TextEncoder().encode(JSON.stringify(request));
  const header = new DataView(new ArrayBuffer(ENVELOPE_BYTES));
  header.setUint32(1, json.length);
  const { body } = await post('LockService/Watch', 'application/connect+json', new Blob([header, json]), signal);
  const reader = body?.getReader();
  let buffer = new Uint8Array();
  const take = async (count: number): Promise<Uint8Array> => {
    while (buffer.length < count) {
      const chunk = (await reader?.read())?.value;
      if (chunk === undefined) throw new ApiError('disconnected', 'The connection was closed.');
      buffer = new Uint8Array([...buffer, ...chunk]);
    }
    const taken = buffer.slice(0, count);
    buffer = buffer.subarray(count);
    return taken;
  };
  for (;;) {
    const envelope = new DataView((await take(ENVELOPE_BYTES)).buffer);
    const message = JSON.parse(new TextDecoder().decode(await take(envelope.getUint32(1))));
    if (envelope.getUint8(0) & END_OF_STREAM) throw errorOf(message.error, 'The watch ended.');
    yield message;
  }
}

async function post(method: Method, type: string, body: BodyInit, signal: AbortSignal, more = {}): Promise<Response> {
  const token = accessToken.get();
  const headers = { 'content-type': type, ...more, ...(token && { authorization: `Bearer ${token}` }) };
  // The URL is relative, so that the console also works below a path of a reverse proxy.
  const response = await fetch(`holdfast.v1.${method}`, { method: 'POST', headers, body, cache: 'no-store', signal });
  if (!response.ok) throw errorOf(await response.json().catch(() => undefined), `HTTP ${response.status}`);
  const offsetMs = Date.parse(response.headers.get('date') ?? '') - Date.now();
  clockOffsetMs = Math.abs(offsetMs) > MIN_CLOCK_OFFSET_MS ? offsetMs : 0;
  return response;
}

function errorOf(body: { readonly code?: string; readonly message?: string } | undefined, otherwise: string): ApiError {
  return new ApiError(body?.code ?? 'disconnected', body?.message ?? otherwise);
}
