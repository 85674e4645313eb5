import { isDeepStrictEqual } from 'node:util';
import { checkBoolean, checkWork, invalid } from '../arguments/validation.js';
import { LEGACY_FINGERPRINT } from '../once/intent.js';
import { callerKey } from '../once/key.js';
import type { OnceOptions } from '../once/options.js';
import { decodeJson, RESULT_FORMAT, type ResultFormat } from '../once/result.js';
import { randomId } from '../runtime/system-random.js';
import {
  encodeAnswer,
  encodeAnswerBeforeCommit,
  type HttpAnswer,
  JSON_TYPE,
  mistakeOf,
  type OutgoingResponse,
  responseOf,
  unknownPropertyOf,
} from './http-answer.js';
import { KEY_MALFORMED, KEY_MISSING, type Problem, problemOf } from './problem.js';
import { type HttpRequest, type RequestContent, requestMembers } from './request-fingerprint.js';

/** A `Client`, whose handlers receive an attempt, or `postgresOnce(pool)`, whose handlers receive a transaction. */
export interface OnceRunner<Scope> {
  once(
    key: string,
    options: { readonly fingerprint?: unknown },
    work: (scope: Scope) => HttpAnswer | PromiseLike<HttpAnswer>,
  ): Promise<{ readonly result: unknown; readonly replayed: boolean }>;
}

/** The default body of a refusal, sent as `application/problem+json`. */
export interface HttpProblem {
  readonly type: string;
  readonly title: string;
  readonly status: number;
  readonly detail: string;
}

export interface IdempotentOptions<Request> extends Omit<OnceOptions<HttpAnswer>, 'fingerprint' | 'under'> {
  /** Returns the stable id of the authenticated user, never a credential. Each caller has its own keys. */
  readonly caller: (request: Request) => string;
  /** The URL of your page on idempotency, used as the `type` of refusals. */
  readonly documentation?: string | undefined;
  /** If false, a request without a key runs every time, under a random key. Default: true. */
  readonly keyRequired?: boolean | undefined;
  /** Returns, or resolves to, the value to compare instead of the body. Method and path are always compared. */
  readonly fingerprint?: ((request: Request) => unknown) | undefined;
  /** Returns the JSON body of a refusal in your API's format. */
  readonly errorBody?: ((problem: HttpProblem, request: Request) => unknown) | undefined;
}

export type IdempotentHandler<Request, Scope> = (
  request: Request,
  scope: Scope,
) => HttpAnswer | PromiseLike<HttpAnswer>;

const MAX_KEY_LENGTH = 255;
const CREDENTIAL = /^(?:bearer|basic|digest|dpop) \S|\beyJ[\w-]+\.[\w-]+\.|^[sr]k_(?:live|test)_/i;
const WARNINGS = {
  HOLDFAST_CALLER_CREDENTIAL:
    'caller looks like a credential: it is stored in records, and a retry with a refreshed one repeats the work. ' +
    'Return a stable user id, and move existing records with renameCallers()',
  HOLDFAST_COMPLETION_MISSING:
    'completion missing: a handler succeeded without attempt.transaction or attempt.complete, so a crash can repeat ' +
    'its work. Use one of them, or set `ifUnknown` for external work',
  HOLDFAST_PROPERTY_IGNORED: 'property ignored: a handler returned more than { status, headers, body }',
  HOLDFAST_RESPONSE_IGNORED:
    'response ignored: a handler changed its response after the commit, and the committed one was sent. ' +
    'Build the whole response inside the transaction',
};

/**
 * What the Express, Fastify and Hono adapters share: an HTTP route that honors `Idempotency-Key`. It runs the handler
 * through `once`, which records the response and replays it to retries. A fingerprint of the method, path and body
 * detects a key that is reused for another request. Errors of `once` become refusals, such as 409 or 422.
 */
export class IdempotentRoute<Request, Scope> {
  readonly #onceOptions: object;
  readonly #warned = new Set<string>();

  constructor(
    private readonly runner: OnceRunner<Scope>,
    private readonly options: IdempotentOptions<Request>,
    private readonly handler: IdempotentHandler<Request, Scope>,
    private readonly readContent: (request: Request) => Promise<RequestContent>,
  ) {
    const { caller, documentation: _, keyRequired = true, fingerprint, errorBody, waitMs = 0, ...rest } = options;
    for (const [name, value] of Object.entries({ caller, fingerprint, errorBody })) {
      if (typeof value !== 'function' && (value !== undefined || name === 'caller'))
        throw invalid(name, value, 'a function');
    }
    checkBoolean('keyRequired', keyRequired);
    checkWork('handler', handler, 'a function that returns the response');
    // Tells `once` how to record a response. A completion is the write of that record in the handler's transaction.
    const format: ResultFormat = {
      encodeBeforeCommit: encodeAnswerBeforeCommit,
      encode: encodeAnswer,
      onMissingCompletion: (answer) => {
        if (((answer as HttpAnswer | undefined)?.status ?? 200) < 400) this.#warn('HOLDFAST_COMPLETION_MISSING');
      },
    };
    this.#onceOptions = { ...rest, waitMs, [RESULT_FORMAT]: format };
  }

  /** Runs the handler once per caller and key. Rejects with the handler's own errors. */
  async answer(http: HttpRequest, request: Request): Promise<OutgoingResponse> {
    const header = http.headers['idempotency-key'];
    if (header === undefined && this.options.keyRequired !== false) return this.#refuse(KEY_MISSING, request);
    const key = header === undefined ? randomId() : readIdempotencyKey(String(header));
    if (key === undefined || key.length > MAX_KEY_LENGTH) return this.#refuse(KEY_MALFORMED, request);
    try {
      const caller = this.options.caller(request);
      const stored = callerKey(caller, key);
      if (isCredential(caller, http)) this.#warn('HOLDFAST_CALLER_CREDENTIAL');
      const fingerprint = header === undefined ? {} : await this.#fingerprintOptions(http, request);
      let returned: HttpAnswer | undefined;
      const { result, replayed } = await this.runner.once(
        stored,
        { ...this.#onceOptions, ...fingerprint },
        async (scope) => {
          returned = await this.handler(request, scope);
          return returned;
        },
      );
      const mistake = mistakeOf(result);
      if (mistake !== undefined) {
        const text = `invalid response: the handler must return { status, headers, body }, but ${mistake}`;
        throw new TypeError(`${text}. Its key is recorded as done`);
      }
      if (unknownPropertyOf(returned) !== undefined) this.#warn('HOLDFAST_PROPERTY_IGNORED');
      if (!replayed && differs(returned, result)) this.#warn('HOLDFAST_RESPONSE_IGNORED');
      return responseOf(result as HttpAnswer | undefined, replayed);
    } catch (error) {
      const problem = problemOf(error);
      if (problem === undefined) throw error;
      return this.#refuse(problem, request);
    }
  }

  async #fingerprintOptions(http: HttpRequest, request: Request): Promise<object> {
    const { fingerprint } = this.options;
    const content =
      fingerprint === undefined
        ? await this.readContent(request)
        : { body: await fingerprint(request), legacyBody: () => http.body };
    if (fingerprint !== undefined && content.body === undefined) {
      throw invalid('fingerprint', undefined, 'JSON or bytes', 'the result of fingerprint()');
    }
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

  #warn(code: keyof typeof WARNINGS): void {
    if (!this.#warned.has(code)) process.emitWarning(WARNINGS[code], { code });
    this.#warned.add(code);
  }
}

function isCredential(caller: string, { headers }: HttpRequest): boolean {
  const { authorization = '', cookie, 'x-api-key': apiKey } = headers;
  const secrets = [authorization, String(authorization).split(' ')[1], cookie, apiKey];
  return caller !== '' && (secrets.includes(caller) || CREDENTIAL.test(caller));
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
