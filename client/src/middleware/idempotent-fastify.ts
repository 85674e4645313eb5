import type { Attempt } from '../once/attempt.js';
import {
  type IdempotentHandler,
  type IdempotentOptions,
  IdempotentRoute,
  type OnceRunner,
} from './idempotent-route.js';
import { type HttpRequest, parsedContent } from './request-fingerprint.js';

/** The part of a Fastify reply that the adapter uses. */
export interface FastifyReplyLike {
  statusCode: number;
  readonly raw?: { readonly headersSent?: boolean };
  header(name: string, value: string): unknown;
  send(body?: unknown): unknown;
}

/**
 * `idempotent` for Fastify. The route's response schema and hooks apply, and errors go to Fastify's error handler.
 *
 * ```ts
 * app.post('/payments', idempotentFastify(client, { caller }, async (request, attempt) => …));
 * ```
 */
export function idempotentFastify<Request extends HttpRequest, Scope = Attempt>(
  client: OnceRunner<Scope>,
  options: IdempotentOptions<Request>,
  handler: IdempotentHandler<Request, Scope>,
): <Reply extends FastifyReplyLike>(request: Request, reply: Reply) => Promise<Reply> {
  const route = new IdempotentRoute(client, options, handler, parsedContent);
  return async (request, reply) => {
    // While an async hook delays a response, nothing on the reply shows that the handler has sent it.
    const { send } = reply;
    let hasSent = false;
    reply.send = (body) => {
      hasSent = true;
      return send.call(reply, body);
    };
    const responseNow = () => ({ status: reply.statusCode, isSent: hasSent || reply.raw?.headersSent });
    const { headers, status, json, raw } = await route.answer(request, request, responseNow);
    reply.statusCode = status;
    for (const [name, value] of Object.entries(headers)) reply.header(name, value);
    reply.send(raw ?? json);
    return reply;
  };
}
