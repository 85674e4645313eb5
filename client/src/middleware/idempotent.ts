import type { Attempt } from '../once/attempt.js';
import {
  type IdempotentHandler,
  type IdempotentOptions,
  IdempotentRoute,
  type OnceRunner,
} from './idempotent-route.js';
import { type HttpRequest, parsedContent } from './request-fingerprint.js';

/** The part of an Express or `node:http` response that the adapter uses. */
export interface HttpResponse {
  statusCode: number;
  readonly headersSent?: boolean;
  setHeader(name: string, value: string): unknown;
  end(body?: string | Uint8Array): unknown;
  json?(body: unknown): unknown;
}

/**
 * Creates an Express or `node:http` handler that honors `Idempotency-Key`. `handler` runs once per caller and key, and
 * retries get its response with `Idempotent-Replayed: true`. A missing key gets 400, a key in progress 409 and a key
 * reused for another request 422. Errors of the handler go to `next`.
 *
 * ```ts
 * app.post('/payments', express.json(), idempotent(client, { caller }, async (request, attempt) => …));
 * ```
 */
export function idempotent<Request extends HttpRequest, Scope = Attempt>(
  client: OnceRunner<Scope>,
  options: IdempotentOptions<Request>,
  handler: IdempotentHandler<Request, Scope>,
): (request: Request, response: HttpResponse, next: (error?: unknown) => void) => Promise<void> {
  const route = new IdempotentRoute(client, options, handler, parsedContent);
  return async (request, response, next) => {
    try {
      const responseNow = () => ({ status: response.statusCode, isSent: response.headersSent });
      const { headers, status, json, raw } = await route.answer(request, request, responseNow);
      response.statusCode = status;
      for (const [name, value] of Object.entries(headers)) response.setHeader(name, value);
      if (json !== undefined && response.json !== undefined) response.json(json);
      else response.end(raw ?? JSON.stringify(json));
    } catch (error) {
      next(error);
    }
  };
}
