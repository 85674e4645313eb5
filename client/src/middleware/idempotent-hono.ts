import { isUtf8 } from 'node:buffer';
import type { Attempt } from '../once/attempt.js';
import {
  type IdempotentHandler,
  type IdempotentOptions,
  IdempotentRoute,
  type OnceRunner,
} from './idempotent-route.js';
import { boundaryOf, hashParts, type RequestContent } from './request-fingerprint.js';

/** The part of a Hono context that the adapter uses. */
export interface HonoContextLike {
  readonly req: {
    readonly method: string;
    readonly url: string;
    /** Hono caches the body, so the handler can read it again. */
    readonly bodyCache?: object;
    header(): Record<string, string>;
    text(): Promise<string>;
    arrayBuffer?(): Promise<ArrayBuffer>;
  };
  /** Whether `res` has been set. Reading it before would create a response. */
  readonly finalized?: boolean;
  readonly res?: { readonly status: number };
  newResponse?(body: unknown, status: unknown, headers: unknown): Response;
}

/**
 * `idempotent` for Hono. Headers set by middleware apply, and errors go to `onError`.
 *
 * ```ts
 * app.post('/payments', idempotentHono(client, { caller }, async (context, attempt) => …));
 * ```
 */
export function idempotentHono<Context extends HonoContextLike, Scope = Attempt>(
  client: OnceRunner<Scope>,
  options: IdempotentOptions<Context>,
  handler: IdempotentHandler<Context, Scope>,
): (context: Context) => Promise<Response> {
  const route = new IdempotentRoute(client, options, handler, readContent);
  return async (context) => {
    const { req } = context;
    const { pathname, search } = new URL(req.url);
    const http = { headers: req.header(), method: req.method, url: pathname + search };
    const responseNow = () => ({
      status: (context.finalized && context.res?.status) || 200,
      isSent: context.finalized,
    });
    const { headers, status, json, raw } = await route.answer(http, context, responseNow);
    const body = raw ?? JSON.stringify(json) ?? null;
    return context.newResponse?.(body, status, headers) ?? new Response(body, { status, headers });
  };
}

/** Reads the body for the request's fingerprint, which tells a retry from another request with the same key. */
async function readContent({ req }: HonoContextLike): Promise<RequestContent> {
  // If middleware consumed the body as a form, Hono encodes it again with a new boundary.
  const isReencoded = Object.keys(req.bodyCache ?? {})[0] === 'formData';
  const bytes = req.arrayBuffer ? Buffer.from(await req.arrayBuffer()) : Buffer.from(await req.text());
  const boundary = isReencoded
    ? /^--(.+?)(?:--)?$/m.exec(bytes.toString('latin1', 0, 100))?.[1]
    : boundaryOf({ headers: req.header() });
  // The body as version 0.2.0 fingerprinted it, so that retries still match the records of that version.
  const legacyBody = (): unknown => parseIfJson(new TextDecoder().decode(bytes));
  if (boundary !== undefined) return { body: hashParts(bytes, boundary), legacyBody };
  return isUtf8(bytes) ? { body: legacyBody() } : { body: new DataView(bytes.buffer), legacyBody };
}

function parseIfJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}
