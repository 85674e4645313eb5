import { isDeepStrictEqual } from 'node:util';
import { checkWork } from '../arguments/validation.js';
import { LEGACY_FINGERPRINT } from '../once/intent.js';
import type { OnceOptions } from '../once/options.js';
import { decodeJson, RollbackError } from '../once/result.js';
import {
  encodeAnswer,
  encodeAnswerBeforeCommit,
  type HttpAnswer,
  JSON_TYPE,
  mistakeOf,
  type OutgoingResponse,
  responseOf,
  SentAnswer,
  unknownPropertyOf,
} from './http-answer.js';
import { checkCallbacks, IdempotentCalls, type KeyOptions, type Runner } from './idempotent-calls.js';
import { KEY_MALFORMED, KEY_MISSING, type Problem, problemOf } from './problem.js';
import { type HttpRequest, type RequestContent, requestMembers } from './request-fingerprint.js';

/** A `Client`, whose handlers receive an attempt, or `postgresOnce(pool)`, whose handlers receive a transaction. */
export interface OnceRunner<Scope> extends Runner<Scope, HttpAnswer> {}

/** The default body of a refusal, sent as `application/problem+json`. */
export interface HttpProblem {
  readonly type: string;
  readonly title: string;
  readonly status: number;
  readonly detail: string;
}

/** Options of an idempotent HTTP route. */
export interface IdempotentOptions<Request>
  extends KeyOptions<Request>,
    Omit<OnceOptions<HttpAnswer>, 'fingerprint' | 'under'> {
  /** The URL of your page on idempotency, used as the `type` of refusals. */
  readonly documentation?: string | undefined;
  /** Returns the JSON body of a refusal in your API's format. */
  readonly errorBody?: ((problem: HttpProblem, request: Request) => unknown) | undefined;
}

export type IdempotentHandler<Request, Scope> = (
  request: Request,
  scope: Scope,
) => HttpAnswer | PromiseLike<HttpAnswer>;

interface ResponseState {
  readonly status: number;
  readonly isSent: boolean | undefined;
}

/**
 * What the Express, Fastify and Hono adapters share: an HTTP route that honors `Idempotency-Key`. It runs the handler
 * through `once`, which records the response and replays it to retries. A fingerprint of the method, path and body
 * detects a key that is reused for another request. Errors of `once` become refusals, such as 409 or 422.
 */
export class IdempotentRoute<Request, Scope> {
  readonly #calls: IdempotentCalls<Request, Scope, HttpAnswer>;

  constructor(
    runner: OnceRunner<Scope>,
    private readonly options: IdempotentOptions<Request>,
    private readonly handler: IdempotentHandler<Request, Scope>,
    private readonly readContent: (request: Request) => Promise<RequestContent>,
  ) {
    checkCallbacks({ errorBody: options.errorBody });
    checkWork('handler', handler, 'a function that returns the response');
    // Tells `once` how to record a response. A completion is the write of that record in the handler's transaction.
    this.#calls = new IdempotentCalls(runner, options, ['documentation', 'errorBody'], {
      encodeBeforeCommit: encodeAnswerBeforeCommit,
      encode: encodeAnswer,
      isSuccess: (answer) => !(Object(answer).status >= 400),
      isServerError: (answer) => Object(answer).status >= 500,
    });
  }

  /**
   * Runs the handler once per caller and key. Rejects with the handler's own errors. `responseNow` reads the
   * framework's response, which the handler may be able to reach.
   */
  async answer(http: HttpRequest, request: Request, responseNow: () => ResponseState): Promise<OutgoingResponse> {
    const header = http.headers['idempotency-key'];
    const key = header === undefined ? undefined : (readIdempotencyKey(String(header)) ?? '');
    if (!this.#calls.accepts(key)) return this.#refuse(header === undefined ? KEY_MISSING : KEY_MALFORMED, request);
    try {
      const identify = (chosen: unknown): Promise<object> => this.#fingerprintOptions(http, request, chosen);
      const keyed = { request, key, headers: http.headers, identify };
      let returned: HttpAnswer | undefined;
      const { result, replayed } = await this.#calls.run(keyed, async (scope) => {
        const before = responseNow();
        returned = await this.handler(request, scope);
        // No result would be replayed as a success, and an error would let a retry repeat the work.
        if (deniesSuccess(before, responseNow())) returned ??= new SentAnswer(responseNow().status);
        return returned;
      });
      const mistake = mistakeOf(result);
      if (mistake !== undefined) {
        const text = `invalid response: the handler must return { status, headers, body }, but ${mistake}`;
        throw new TypeError(`${text}. Its key is recorded as done`);
      }
      if (unknownPropertyOf(returned) !== undefined) this.#calls.warn('HOLDFAST_PROPERTY_IGNORED');
      if (!replayed && differs(returned, result)) this.#calls.warn('HOLDFAST_RESPONSE_IGNORED');
      return responseOf(result as HttpAnswer | undefined, replayed);
    } catch (error) {
      if (error instanceof RollbackError) return responseOf(error.result as HttpAnswer, false);
      const problem = problemOf(error);
      if (problem === undefined) throw error;
      return this.#refuse(problem, request);
    }
  }

  async #fingerprintOptions(http: HttpRequest, request: Request, chosen: unknown): Promise<object> {
    const content =
      chosen === undefined ? await this.readContent(request) : { body: chosen, legacyBody: () => http.body };
    // `legacyBody` gives the body as version 0.2.0 fingerprinted it, so that older records still match retries.
    const { legacyBody } = content;
    return {
      fingerprint: requestMembers(http, content),
      [LEGACY_FINGERPRINT]: legacyBody && (() => requestMembers(http, { body: legacyBody() })),
    };
  }

  async #refuse({ detail, retryable, status, title }: Problem, request: Request): Promise<OutgoingResponse> {
    const { documentation: type = 'about:blank', errorBody } = this.options;
    const problem = { type, title, status, detail };
    const headers = {
      ...(retryable && { 'Retry-After': '1' }),
      'Content-Type': errorBody ? JSON_TYPE : 'application/problem+json',
    };
    return { status, headers, raw: JSON.stringify(errorBody ? await errorBody(problem, request) : problem) };
  }
}

/** Whether the handler has used the framework's response to say that the work failed or is not complete. */
function deniesSuccess(before: ResponseState, { isSent, status }: ResponseState): boolean {
  if (status >= 400) return status !== before.status;
  return isSent === true && !before.isSent && (status === 202 || status >= 300);
}

/** Whether the handler returned another response than the one that its transaction recorded. */
function differs(returned: HttpAnswer | undefined, recorded: unknown): boolean {
  if (returned === undefined || returned === recorded) return false;
  const encoded = encodeAnswer(returned);
  return 'missing' in encoded || !isDeepStrictEqual(decodeJson(encoded.json), recorded);
}

/**
 * Parses an `Idempotency-Key` header: a quoted string, or the equivalent bare word that many clients send. Returns
 * `undefined` for anything else, including several keys.
 */
export function readIdempotencyKey(header: string): string | undefined {
  const text = header.trim();
  // Ignore trailing parameters, which have no defined meaning.
  const quoted = /^"((?:[ !#-[\]-~]|\\["\\])+)"(?:\s*;[^,"]*)?$/.exec(text)?.[1];
  if (quoted !== undefined) return quoted.replaceAll(/\\(["\\])/g, '$1');
  // A bare word is visible ASCII without double quotes, commas and semicolons.
  return /^[!#-+\--:<-~]+$/.test(text) ? text : undefined;
}
